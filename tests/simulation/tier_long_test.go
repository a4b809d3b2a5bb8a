//go:build long

package simulation_test

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// These scenarios are too expensive for the short tier. Each is in the file of its topic.

func TestLongAFleetTooLargeForItsLeaderKeepsIt(t *testing.T) {
	testLongAFleetTooLargeForItsLeaderKeepsIt(t)
}

func TestLongASurvivingVoterWaitsForALivingCluster(t *testing.T) {
	testLongASurvivingVoterWaitsForALivingCluster(t)
}

func TestLongAReformedClusterBeatsItsPredecessor(t *testing.T) {
	testLongAReformedClusterBeatsItsPredecessor(t)
}

func TestLongAddDirectoriesToPodsByKill(t *testing.T) { testLongAddDirectoriesToPodsByKill(t) }

func TestLongAnUnresponsiveStandbyIsPassedOver(t *testing.T) {
	testLongAnUnresponsiveStandbyIsPassedOver(t)
}

func TestLongFencesRiseAboveGrantsDuringTheGracePeriod(t *testing.T) {
	testLongFencesRiseAboveGrantsDuringTheGracePeriod(t)
}

func TestLongFirstStartManyCrashes(t *testing.T) { testLongFirstStartManyCrashes(t) }

func TestLongFleetNeedsOneHandshakeEach(t *testing.T) { testLongFleetNeedsOneHandshakeEach(t) }

func TestLongFleetOutlivesAllVoters(t *testing.T) { testLongFleetOutlivesAllVoters(t) }

func TestLongFleetOutlivesItsLeader(t *testing.T) { testLongFleetOutlivesItsLeader(t) }

func TestLongKilledWhileGivingUpACluster(t *testing.T) { testLongKilledWhileGivingUpACluster(t) }

func TestLongLogs(t *testing.T) { testLongLogs(t) }

func TestLongLogsOfLostDirectories(t *testing.T) { testLongLogsOfLostDirectories(t) }

func TestLongMajorityKilledRepeatedly(t *testing.T) { testLongMajorityKilledRepeatedly(t) }

func TestLongNoUDP(t *testing.T) { testLongNoUDP(t) }

func TestLongPartitionLongerThanGossipRemembers(t *testing.T) {
	testLongPartitionLongerThanGossipRemembers(t)
}

func TestLongReformAfterARestartRequiresTheStandbys(t *testing.T) {
	testLongReformAfterARestartRequiresTheStandbys(t)
}

func TestLongReformByAFileOfAClient(t *testing.T) { testLongReformByAFileOfAClient(t) }

func TestLongReformWithoutAnyVoter(t *testing.T) { testLongReformWithoutAnyVoter(t) }

func TestLongRestartsAreNoRollback(t *testing.T) { testLongRestartsAreNoRollback(t) }

func TestLongRestartsInMemory(t *testing.T) { testLongRestartsInMemory(t) }

func TestLongSessionTTLChangesTwice(t *testing.T) { testLongSessionTTLChangesTwice(t) }

func TestLongShardsInFleet(t *testing.T) { testLongShardsInFleet(t) }

func TestLongSilentClientHolds(t *testing.T) { testLongSilentClientHolds(t) }

func TestLongSilentStandbyIsNamed(t *testing.T) { testLongSilentStandbyIsNamed(t) }

func TestLongSlowPeers(t *testing.T) { testLongSlowPeers(t) }

func TestLongSlowScalingWithDirectories(t *testing.T) { testLongSlowScalingWithDirectories(t) }

func TestLongUnresponsiveCandidatesArePassedOver(t *testing.T) {
	testLongUnresponsiveCandidatesArePassedOver(t)
}

func TestLongUpdateDuringAPartition(t *testing.T) { testLongUpdateDuringAPartition(t) }

func TestLongUpdateWithoutOneVoter(t *testing.T) { testLongUpdateWithoutOneVoter(t) }

func TestLongVotesFollowTheList(t *testing.T) { testLongVotesFollowTheList(t) }

func TestLongVotersFindEachOtherByWhatIsStored(t *testing.T) {
	testLongVotersFindEachOtherByWhatIsStored(t)
}

// TestLongSweeps repeats tests of the short tier with all their seeds, at their full size.
func TestLongSweeps(t *testing.T) {
	t.Parallel()
	for _, test := range sweeps {
		t.Run(nameOf(test), test)
	}
}

func nameOf(test func(*testing.T)) string {
	name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
	return name[strings.LastIndex(name, ".")+1:]
}

// Without this check, a new test could declare seeds or a size that no tier runs.
func TestLongSweepsAreComplete(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	shortTest := regexp.MustCompile(`(?ms)^func (TestVirtual\w+)\(.*?^}`)
	scales := regexp.MustCompile(`virtual\(t, (\w\w+|[^1]),|withWitnessSeeds|testseed\.ByTier`)
	var want, listed []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, test := range shortTest.FindAllSubmatch(source, -1) {
			if scales.Match(test[0]) {
				want = append(want, string(test[1]))
			}
		}
	}
	for _, test := range sweeps {
		listed = append(listed, nameOf(test))
		if !slices.Contains(want, nameOf(test)) {
			t.Errorf("%s has one seed and one size; remove it from sweeps", nameOf(test))
		}
	}
	for _, name := range want {
		if !slices.Contains(listed, name) {
			t.Errorf("%s has several seeds or sizes; add it to sweeps", name)
		}
	}
}

var sweeps = []func(*testing.T){
	TestVirtualACancelledJoinGivesUpItsStoredVote,
	TestVirtualACancelledJoinWaitsForItsSuccessor,
	TestVirtualAClusterStartsAmongManyDeadPods,
	TestVirtualABusyLeaderIsReplaced,
	TestVirtualASlowLeaderHandsOver,
	TestVirtualACopyOfAServiceTakesNoLock,
	TestVirtualADeadStandbyIsNotPromoted,
	TestVirtualALatecomerAsksUnknownSuccessors,
	TestVirtualALeaderLeavesWhileItDials,
	TestVirtualALeaderThatMayNotVoteStepsAside,
	TestVirtualAListedProcessGetsItsVoteBack,
	TestVirtualALockedTableCostsNoDetachedLock,
	TestVirtualALostVoterIsReplaced,
	TestVirtualANewClusterEndsWhenItMeetsAnOlderOne,
	TestVirtualANewcomerThatDiesDelaysLeaveByItsSessionAtMost,
	TestVirtualAPanicAtEverySite,
	TestVirtualAReplacedVoterIsRemovedAtOnce,
	TestVirtualARestartInPlaceSavesTheWitnessTimeout,
	TestVirtualARollbackOfTheWitnessLosesNoLock,
	TestVirtualARolloutWithoutLeaveKeepsTheMajority,
	TestVirtualASingleSeedRestarts,
	TestVirtualASlowWitnessGoesUnnoticed,
	TestVirtualAStandbyThatTheLeaderCannotReach,
	TestVirtualASuccessorIsNoConflict,
	TestVirtualAVoterInMemoryWaitsUntilItCanGo,
	TestVirtualAddDirectories,
	TestVirtualAdviceForAnUnreachableAnnouncement,
	TestVirtualAdviceForMappedPorts,
	TestVirtualAdviceForUnaccountedAddresses,
	TestVirtualAdviceInABlockedGracePeriod,
	TestVirtualAllCutsOfThree,
	TestVirtualAllLeaveAtOnce,
	TestVirtualAllVotersMove,
	TestVirtualAnOutageOfTheWitnessGoesUnnoticed,
	TestVirtualAnUnlistedLeaderHandsOver,
	TestVirtualARecentPauseDelaysNoElection,
	TestVirtualARecentPauseDelaysNoSecondPreVote,
	TestVirtualAnUpdateToAnotherWitnessStops,
	TestVirtualBadDaysEndWithOneCluster,
	TestVirtualBadDaysUnderTheConditions,
	TestVirtualBadDaysWithAWitness,
	TestVirtualBusyProcessesKeepLeaderAndLocks,
	TestVirtualBusyProcessesKeepTheirLocksThroughAFailover,
	TestVirtualBusyProcessesReplaceASilentLeaderInOneTerm,
	TestVirtualBusyServersKeepTheirRoles,
	TestVirtualBusyVotersStopTogether,
	TestVirtualCancelAgainstGrant,
	TestVirtualCancelledJoinsLeave,
	TestVirtualChaos,
	TestVirtualDeadWaiterDoesNotStopTheKey,
	TestVirtualDeathDuringALongRestart,
	TestVirtualDeathDuringARestart,
	TestVirtualDirectoryDoesNotKeepAMemoryCluster,
	TestVirtualDoneClosesBeforeTheNextGrant,
	TestVirtualElectionAfterALongWait,
	TestVirtualElectionWithSlowAnswers,
	TestVirtualFarFromTheLeader,
	TestVirtualFencesAfterAMistake,
	TestVirtualFencesRiseAlsoWithTheSecondLeader,
	TestVirtualFirstLockOfANewCluster,
	TestVirtualFirstLockWithoutOne,
	TestVirtualFirstStart,
	TestVirtualFirstStartAmongManyAddresses,
	TestVirtualFirstStartCrashAtEveryStep,
	TestVirtualFirstStartLowerNameAtEveryStep,
	TestVirtualFirstStartOfMany,
	TestVirtualFirstStartPauseAtEveryStep,
	TestVirtualFleetRecovers,
	TestVirtualFleetStartsAtOnce,
	TestVirtualFollowerThatIsBackCounts,
	TestVirtualFounderDiesWhileTheThirdStarts,
	TestVirtualGracePeriodRestartsWithEachLeader,
	TestVirtualGracefulRestartOfAll,
	TestVirtualGrantsResumeSoonAfterAHeavyOverload,
	TestVirtualHolderBesideALeaderThatIsCutOff,
	TestVirtualHoldersAnswersManyConcurrentCalls,
	TestVirtualHoldersNeedsMajority,
	TestVirtualHoldersOfEachKindOfLock,
	TestVirtualHoldersWatchSurvivesLeaderCrash,
	TestVirtualJoinWithADamagedLog,
	TestVirtualKilledOften,
	TestVirtualJoinTimeoutFreesAPodFromALostCluster,
	TestVirtualLeaderCutOff,
	TestVirtualLeaderJoinedToClientsOnly,
	TestVirtualLeaderJoinedToNonvotersOnly,
	TestVirtualLeaderLostBetweenCommitAndAnswer,
	TestVirtualLeaderReachedThroughAnother,
	TestVirtualLeaderlessProcessJoinsAnotherCluster,
	TestVirtualLeadersVanishOneAfterTheOther,
	TestVirtualLeaveAfterADeath,
	TestVirtualLeaveDuringAPartition,
	TestVirtualLeaveDuringTheJoin,
	TestVirtualLeaveWhileALockIsGranted,
	TestVirtualJobsDelayNoLeaveWithoutAMajority,
	TestVirtualLeaveWithoutAMajority,
	TestVirtualLeavingDurableVotersStopVoting,
	TestVirtualLeavingHolderAndNewPods,
	TestVirtualLeavingVotersAreReplacedFirst,
	TestVirtualListsWithoutTheirOwnerMoveNoVote,
	TestVirtualLockNamesAWitnessThatIsDown,
	TestVirtualLogKeepsTheTimeOfAFailure,
	TestVirtualLogOfEmptyDirectoriesComesSoon,
	TestVirtualLoggersThatBlockOrAskBack,
	TestVirtualMajorityRestartedAgainAndAgain,
	TestVirtualMajorityRestartedInPlace,
	TestVirtualMemoryMemberMoves,
	TestVirtualMemoryProcessInADurableCluster,
	TestVirtualNameTakenDuringAPartition,
	TestVirtualNewProcessesWaitBesideSilentVoters,
	TestVirtualNobodyWaitsForALeaderThatIsGone,
	TestVirtualOldDirectoriesReturnWithSlowLookups,
	TestVirtualOldDirectoriesWaitForAListedHolder,
	TestVirtualOldDirectoriesLoseToALivingCluster,
	TestVirtualOneAfterTheOthers,
	TestVirtualOneWrongVoterEndsNoCluster,
	TestVirtualOnlyVoterRestoredFromABackup,
	TestVirtualOperators,
	TestVirtualOverviewOfALostMajority,
	TestVirtualPartitionHealsDuringBootstrap,
	TestVirtualPausedHolder,
	TestVirtualPermanentFailureAfterStart,
	TestVirtualPowerFailureOfAllVoters,
	TestVirtualPowerFailureWhileDirectoriesAreAdded,
	TestVirtualRaisedFencesHideNoRestoredDirectory,
	TestVirtualReadyMeansOneMoreMayStop,
	TestVirtualReadyMeansThatAnotherMayDie,
	TestVirtualReform,
	TestVirtualReformAfterADeathDuringBootstrap,
	TestVirtualReformAfterLostDirectories,
	TestVirtualReformAfterRestarts,
	TestVirtualReformAfterStart,
	TestVirtualReformByAFile,
	TestVirtualReformConfirmationEndsWithItsCluster,
	TestVirtualReformEverywhereBootstrapsOneCluster,
	TestVirtualReformIsInterrupted,
	TestVirtualReformOfADurableCluster,
	TestVirtualReformOnAClient,
	TestVirtualReformOnALatecomer,
	TestVirtualReformOnTheLastClient,
	TestVirtualReformWithAReplacement,
	TestVirtualReformWithoutEnoughProcesses,
	TestVirtualReplayedGossip,
	TestVirtualRepliesLostAtEveryStep,
	TestVirtualRestartAfterAWrongReform,
	TestVirtualRestartOfAllVoters,
	TestVirtualResumedClusterWaitsForTheLosersLocks,
	TestVirtualRoles,
	TestVirtualRollCallFindsTheOldCluster,
	TestVirtualScaleDownWithDirectories,
	TestVirtualSeedsRestartTogether,
	TestVirtualServersThatLeaveSaveTheWitnessTimeout,
	TestVirtualShardsSurviveRandomFaults,
	TestVirtualShorterSessionTTL,
	TestVirtualSingletonMovesAfterItsJobReturns,
	TestVirtualSingletonMovesAfterKill,
	TestVirtualSingletonWaitsOnlyForThePauseIfRestartProvesDeath,
	TestVirtualSingletonReleasesGrantThatMeetsLeave,
	TestVirtualSingletonSkipsLeavingWaiter,
	TestVirtualSingletonSurvivesRandomFaults,
	TestVirtualSlowDisksNeedOneElection,
	TestVirtualFleetPassesAStalledVoter,
	TestVirtualFleetWaitsForASlowLeader,
	TestVirtualRevokeWithLostRepliesSparesTheNextHolder,
	TestVirtualSlowStandbyDelaysNoElection,
	TestVirtualStallingVotersCostNoStandby,
	TestVirtualStartSaysWhatItWaitsFor,
	TestVirtualStartWaitsForItsName,
	TestVirtualStarvedVotersDoNotStopWithTheirVotes,
	TestVirtualStartupDoesNotDelayAnUpdate,
	TestVirtualSurvivingVoterHidesNoHolder,
	TestVirtualSurvivorLeaves,
	TestVirtualSurvivorWasCutOff,
	TestVirtualSwarm,
	TestVirtualTheLastRequestsOfAFleetGetTheirLocks,
	TestVirtualTheLeaderOutlastsDeadConnections,
	TestVirtualTheListedLosersOfAMeetingGetTheVotes,
	TestVirtualTheOnlyVoterHandsOverToANewcomer,
	TestVirtualTheOnlyVoterIsReplacedFirst,
	TestVirtualTheVotesGoBeforeTheRequestsHaveDrained,
	TestVirtualThrottledProcessesKeepTheirLocks,
	TestVirtualThrottlingBeginsDuringAnElection,
	TestVirtualTooFewProcessesNameTheMissing,
	TestVirtualTwoClustersMeet,
	TestVirtualTwoFoundersDie,
	TestVirtualUnlockOfDetachedWithoutLeader,
	TestVirtualVoterMoves,
	TestVirtualVoterRestoredFromABackup,
	TestVirtualVoterThatLagsVotesForOneItDoesNotKnow,
	TestVirtualVoterWithAnOldConfiguration,
	TestVirtualVotersExitWithinASecond,
	TestVirtualVotersLeaveInTurn,
	TestVirtualVotersThatCannotJoin,
	TestVirtualWaitReadyMeansLocks,
	TestVirtualWaiterForDetachedDies,
	TestVirtualWaiterReturns,
	TestVirtualWaitersComeAndGo,
	TestVirtualWaitersKeepTheirPlacesThroughAFailover,
	TestVirtualWaitingLockOutlivesItsSession,
	TestVirtualZoneDies,
}

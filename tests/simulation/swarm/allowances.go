//go:build long || slowbuild

package swarm

// An allowance is a reason for a checker to tolerate something that would otherwise fail the run. A
// sweep prints how many runs needed each one.
type allowance string

// Acceptable causes of a lost lock. See faultLedger.
const (
	holderWasHit     allowance = "lost lock: a fault has hit the holder's own process"
	majorityWasHit   allowance = "lost lock: most voters were dead, troubled or cut off from the holder"
	leaderWasHit     allowance = "lost lock: a fault has hit the leader, and SessionTTL is below its default"
	witnessWasHit    allowance = "lost lock: the witness was in trouble"
	dataDirsEndedIt  allowance = "lost lock: the cluster has ended, because only a DataDir could replace a voter"
	secondClusterRan allowance = "lost lock: a broken condition has allowed another cluster"
)

// Situations in which recovery may require an operator. See Swarm.needForOperator.
const (
	votersAreLost   allowance = "operator: most voters are gone, some without a goodbye or their DataDir"
	deadAreListed   allowance = "operator: dead machines are listed, so no roll call passes"
	reformWasCalled allowance = "operator: an earlier Reform has left processes behind"
)

// Reasons to extend the recovery deadline. See Swarm.awaitService and Swarm.awaitRecoveryLimit.
const (
	reformMustWait   allowance = "more time: Reform wants names, or all processes are still in Join"
	founderMayBeDead allowance = "more time: a first start with a witness waits for a dead founder"
	recordIsForeign  allowance = "more time: another service owns the record, and may be restarting"
)

// Cases in which a new cluster may lose a cron job's tick history. See tickChecker.
const (
	jobHadNoWitness allowance = "forgotten ticks: a cluster without a witness has ended"
	jobWasNew       allowance = "forgotten ticks: the cluster has ended before a beat could carry the new job"
	recordWasTaken  allowance = "forgotten ticks: another service has taken the record"
)

// Acceptable reasons for a retry not to run. The job must still report the failure.
const (
	retryHadNoKeeper allowance = "no retry: its process or its cluster has ended, and the last cluster has not stored it"
	retryMayHaveRun  allowance = "no retry: the cluster has recorded its start, and so cannot know that it has not run"
	retryWasPaused   allowance = "no retry: the job was paused"
)

// Allowances for the remaining checks.
const (
	diskHasFailed     allowance = "stopped Cluster: its disk has failed or hung"
	nameWasTaken      allowance = "stopped Cluster: two processes had its name"
	recordWasWrong    allowance = "stopped Cluster: it has seen another record"
	ownTimerMayRun    allowance = "refusal: during a fault, the call may have lost a grant with Cooldown"
	memoryClusterEnds allowance = "lost anchor: a cluster in memory has ended without a record"
	disksWereGivenUp  allowance = "lost anchor: Reform or the loss of directories has ended a durable cluster"
)

// allowance returns the allowance that applies to a run that violates c.
func (c condition) allowance() allowance { return "broken condition: " + allowance(c) }

// allow records that the run needed allowance a. It is safe for concurrent use.
func (s *Swarm) allow(a allowance) {
	if _, again := s.allowed.LoadOrStore(a, true); !again {
		s.World.Note("allowed: %s", a)
		s.World.Replay.Allow(string(a))
	}
}

package swarm

// An allowance is a reason for which a check of the swarm lets something pass. A sweep prints how
// many runs have needed each one.
type allowance string

// These explain a lost lock. See faultLedger.
const (
	holderWasHit     allowance = "lost lock: a fault has hit the holder's own process"
	majorityWasHit   allowance = "lost lock: most voters were dead, troubled or cut off from the holder"
	leaderWasHit     allowance = "lost lock: a fault has hit the leader, and SessionTTL is below its default"
	witnessWasHit    allowance = "lost lock: the witness was in trouble"
	secondClusterRan allowance = "lost lock: a broken condition has allowed another cluster"
)

// These call the operator. See Swarm.needForOperator.
const (
	votersAreLost   allowance = "operator: most voters are gone, some without a goodbye or their DataDir"
	deadAreListed   allowance = "operator: dead machines are listed, so no roll call passes"
	reformWasCalled allowance = "operator: an earlier Reform has left processes behind"
)

// These give a recovery more time. See Swarm.awaitService.
const (
	reformMustWait   allowance = "more time: Reform wants names, or all processes are still in Join"
	founderMayBeDead allowance = "more time: a first start with a witness waits for a dead founder"
)

// These let a new cluster forget the ticks of a cron job. See tickChecker.
const (
	jobHadNoWitness allowance = "forgotten ticks: a cluster without a witness has ended"
	jobWasNew       allowance = "forgotten ticks: the cluster has ended before a beat could carry the new job"
	recordWasTaken  allowance = "forgotten ticks: another service has taken the record"
)

// These explain a retry that does not run. Its job must still show the failure.
const (
	retryHadNoKeeper allowance = "no retry: its process or its cluster has ended, and the last cluster has not stored it"
	retryMayHaveRun  allowance = "no retry: the cluster has recorded its start, and so cannot know that it has not run"
	retryWasPaused   allowance = "no retry: the job was paused"
)

// These concern the other checks.
const (
	diskHasFailed     allowance = "stopped Cluster: its disk has failed or hung"
	nameWasTaken      allowance = "stopped Cluster: two processes had its name"
	recordWasWrong    allowance = "stopped Cluster: it has seen another record"
	ownTimerMayRun    allowance = "refusal: during a fault, the call may have lost a grant with Cooldown"
	memoryClusterEnds allowance = "lost anchor: a cluster in memory has ended"
	disksWereGivenUp  allowance = "lost anchor: Reform or the loss of directories has ended a durable cluster"
)

// allowance returns the excuse that a run has if it breaks c.
func (c condition) allowance() allowance { return "broken condition: " + allowance(c) }

// allow records that a has applied. All goroutines may call it.
func (s *Swarm) allow(a allowance) {
	if _, again := s.allowed.LoadOrStore(a, true); !again {
		s.World.Note("allowed: %s", a)
		s.World.Replay.Allow(string(a))
	}
}

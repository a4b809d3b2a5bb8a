// Package giveup lists every reason a process may abandon its cluster.
//
// Abandoning a cluster closes the process's session, so all its locks are lost. The process
// discards its Raft log, picks a new server ID, and joins or forms another cluster. This needs a
// good reason, because the new cluster could grant locks that the old one is still granting.
//
// Each Reason documents its condition and the pure function that evaluates it. For an open cluster,
// only bootstrap.Driver.giveUp acts on a Reason: it calls Check, then passes the Reason to
// protocol.Machine, which sequences the steps. This package has no side effects.
//
// A restart needs no Reason. An in-memory process loses its membership when it restarts, and so
// does a process that had not finished joining.
package giveup

// Reason says why a process gives up its cluster.
type Reason uint8

// The reasons to give up an open cluster. A founder whose cluster has not opened can have some of
// them too.
const (
	// None means that the process keeps its cluster.
	None Reason = iota

	// EndCommitted means that the local log holds the end of the cluster. A leader commits the end if
	// its cluster loses a meeting with another one (rules.Summary.Beats), if the last processes leave
	// (witness.Cluster.MayEndCleanly), or if only processes with a DataDir can replace the lost
	// voters of a memory cluster (membership/adddatadir.go). See rules.Member.State.
	EndCommitted

	// MajorityGone means that this process has proof that most voters of a memory cluster are gone
	// for good. All other processes that may vote have answered, and have given the cluster up. See
	// rules.Survey.Next.
	MajorityGone

	// EndFoundByProbe means that this process has no leader, no majority of the voters answers it,
	// and a process that it has probed says that the cluster has ended. A durable cluster must also
	// be unable to grant. See rules.Survey.Next and rules.VoterCount.MayStillGrant.
	EndFoundByProbe

	// EndReported means that another process has called to say that the cluster has ended, and no
	// majority of the voters answers this process either. A durable cluster that may still grant
	// believes only its own members. See rules.VoterCount.CheckReport.
	EndReported

	// EndedWhileStopped means that this process has just started with a DataDir, a known address says
	// that the stored cluster has ended, and no lock of that cluster may still be held. See
	// rules.EndedWhileStopped.
	EndedWhileStopped

	// OtherClusterLeads means that this process expects no voter to return with a log, it has had no
	// leader for a SessionTTL, and the leader of another cluster answers. See
	// rules.Member.MayJoinOtherCluster.
	OtherClusterLeads

	// Reformed means that an operator has called Reform in this process, to confirm that the silent
	// members have stopped. See rules.Survey.CheckReform.
	Reformed

	// ReplacedInWitness means that the record of the witness belongs to another cluster, and that this
	// process leads or has no leader. Unless it knows that its own cluster has committed the witness,
	// it must also have seen the other one beat, and a member of it. See witness.Facts.IsReplaced.
	ReplacedInWitness

	// TakesOver means that this process has written a new cluster into the record of the witness,
	// and now bootstraps that one. See witness.Facts.MayTakeOver.
	TakesOver

	// NeverRecorded means that a memory cluster has lost its leader before its first grant, and the
	// record of the witness does not name it a WitnessTimeout later. See witness.Facts.AfterRead.
	NeverRecorded

	// The remaining reasons apply only while this process does not know that its cluster has opened.
	// It has no session then, so it loses no locks. protocol.Machine decides them, in bound.go.

	// OtherClusterOpened means that gossip shows another open cluster, and not this one.
	OtherClusterOpened

	// MembersVanished means that this process has tried to join an open cluster, and has seen no
	// member of it for Timeouts.Joining.
	MembersVanished

	// EndedBeforeOpening means that the leader has committed the end, because it competes for
	// founders with a cluster that has a lower ID.
	EndedBeforeOpening

	// VotersRefuse means that so many of the first voters have refused the cluster for good that it
	// can never have a majority.
	VotersRefuse

	// Abandoned means that this process has no DataDir and has not confirmed the cluster, that it
	// has had no leader for twice Timeouts.GiveUp, and that it sees Expect processes but no member.
	Abandoned

	// NothingStored means that this process has not confirmed the cluster, has had no leader for
	// Timeouts.GiveUp, and has an empty log.
	NothingStored

	numReasons
)

// rule says how a process acts on a Reason.
type rule struct {
	// despiteLeader means that the process gives up its cluster even if it knows a leader of it. The
	// other reasons rest on silence or on a report, and a leader disproves both.
	despiteLeader bool
	// hasSuccessor means that the next cluster exists. The process looks for it before it founds one.
	hasSuccessor bool
	// tellsOthers means that the process then tells the members that gossip still lists.
	tellsOthers bool
	// text is for the debug log.
	text string
}

var table = [numReasons]rule{
	EndCommitted:      {despiteLeader: true, hasSuccessor: true, tellsOthers: true, text: "its log holds its end"},
	MajorityGone:      {tellsOthers: true, text: "most of its voters are permanently gone"},
	EndFoundByProbe:   {tellsOthers: true, text: "a probe has shown that it has ended"},
	EndReported:       {text: "another process has reported its end"},
	EndedWhileStopped: {despiteLeader: true, hasSuccessor: true, text: "it has ended while this process was stopped"},
	OtherClusterLeads: {hasSuccessor: true, text: "it has no leader, and another cluster has one"},
	Reformed:          {tellsOthers: true, text: "an operator has called Reform"},
	ReplacedInWitness: {despiteLeader: true, hasSuccessor: true, text: "the witness names another cluster"},
	TakesOver:         {despiteLeader: true, text: "this process takes over"},
	NeverRecorded:     {text: "it has lost its leader before the witness named it"},

	OtherClusterOpened: {text: "another cluster has opened"},
	MembersVanished:    {text: "no visible peer reports it as open"},
	EndedBeforeOpening: {text: "its end is committed"},
	VotersRefuse:       {text: "too many voters refuse it, so it can never have a majority"},
	Abandoned:          {text: "it lost its leader, and no visible peer belongs to it"},
	NothingStored:      {text: "it has no leader, and the local log is empty"},
}

// HasSuccessor reports whether r shows that the next cluster exists.
func (r Reason) HasSuccessor() bool { return table[r].hasSuccessor }

// TellsOthers reports whether a process that has acted on r passes the news on.
func (r Reason) TellsOthers() bool { return table[r].tellsOthers }

// LogText returns the words for r in the debug log.
func (r Reason) LogText() string { return table[r].text }

// Process is the state of a process at the moment at which it would give up a cluster.
type Process struct {
	Belongs   bool // the process is in the cluster that the Reason is about
	Open      bool // the process knows that its own cluster has opened
	HasLeader bool // the process knows a leader of its own cluster
}

// Verdict is the result of Check.
type Verdict uint8

// The verdicts.
const (
	// Proceed means that the process gives the cluster up. If it does not belong to the cluster, it
	// only remembers that the cluster has ended.
	Proceed Verdict = iota
	// HasLeader means that the process keeps its cluster, because a leader disproves the Reason.
	HasLeader
	// Outdated means that the Reason no longer applies, and nothing is to be done.
	Outdated
)

// Check is the last check before p acts on r. It is needed because the evidence for r comes from
// calls that take time, and p may have found a leader or another cluster meanwhile.
func (r Reason) Check(p Process) Verdict {
	switch {
	case r == None:
		return Outdated
	case r == ReplacedInWitness && !p.Belongs:
		return Outdated
	case r == NeverRecorded && (!p.Open || p.HasLeader):
		return Outdated
	case table[r].despiteLeader:
		return Proceed
	case p.Belongs && p.Open && p.HasLeader:
		return HasLeader
	}
	return Proceed
}

package witness

// A process that was cut off may find that the record names another cluster, and a new process may
// know no address except those in the record.
//
// This file says what a read of the record means for the process, apart from a takeover.

// IsReplaced reports whether the process must give up Seen.Before.Cluster, the cluster that it had
// when its last call began (giveup.ReplacedInWitness). gossipShowsOther says that gossip knows a
// member of the recorded cluster.
func (f Facts) IsReplaced(gossipShowsOther bool) bool {
	own := f.Seen.Before
	user := f.Seen.OwningCluster()
	belongsToOther := !own.Cluster.IsZero() && !user.IsZero() && user != own.Cluster
	switch {
	case !belongsToOther:
		return false
	case f.hasLeader() && !f.Leads: // its leader has a lease, so this is not the leader's record
		return false
	case own.Witnessed: // its cluster can never get a lease again
		return true
	}
	// A process that has restarted with a log may not know that its cluster needs a lease. But the
	// record may also be left from an earlier use, or belong to another service with another secret.
	return f.SeesForeignCluster() && !f.Leads && gossipShowsOther
}

// Step says what a process does after a read and a possible swap.
type Step uint8

// The steps.
const (
	Stay        Step = iota
	Bootstrap        // found the cluster of the Claim: giveup.TakesOver
	FindServers      // contact the servers in the record
	StartAgain       // give up the cluster: giveup.NeverRecorded
)

// AfterRead returns the next step of the process.
func (f Facts) AfterRead() Step {
	switch {
	case f.State() == Claiming:
		return Bootstrap
	case f.hasLeader():
		return Stay
	case f.neverReachedRecord() && f.Now.Sub(f.LeaderLost) >= f.Timeout():
		// No takeover frees this process, because the record does not name its cluster. Giving that
		// up is as safe as a restart, because the roll call or the record decides about the next one.
		return StartAgain
	case !f.Seen.Vacant():
		return FindServers
	}
	return Stay
}

// neverReachedRecord reports whether the process is in a first memory cluster that has neither
// granted a lock nor written the record.
func (f Facts) neverReachedRecord() bool {
	inMemoryCluster := f.Open && !f.ExpectsLogs
	return inMemoryCluster && !f.namesOwnCluster() && !f.HasGranted
}

// NeedsReform reports whether only Reform lets the process take over, and no cluster beats.
func (f Facts) NeedsReform() bool {
	return f.recordNeedsReform() && (f.Seen.State == Released || f.Seen.UnchangedFor() >= f.notice())
}

// Wait says what the witness has to do with the wait of a process for a leader.
type Wait uint8

// The waits.
const (
	NoWait           Wait = iota // the witness is not the cause
	ForRepair                    // the calls of the witness fail
	ForFirstRead                 // no call has ended yet
	ForVoter                     // the record is vacant, and this process has NoVote
	ForFounder                   // the record is vacant, and some process founds the next cluster
	ForRollCall                  // see NeedsRollCall
	ForReform                    // see NeedsReform
	ForOwnTakeover               // the beats have stopped, and this process will take over
	ForOtherTakeover             // the beats have stopped, and this process has a Veto
	ForOwner                     // the record is vacant, but a foreign cluster may return to it
	ForContact                   // the recorded cluster may run, and this process has not reached it
)

// Wait returns what the process waits for.
func (f Facts) Wait() Wait {
	s := f.Seen
	beatsStopped := s.UnchangedFor() >= 2*BeatEvery(f.Timeout()) // two beats are missing
	switch {
	case !f.Decides() || f.hasLeader():
		return NoWait
	case f.Failing:
		return ForRepair
	case f.State() == Unread:
		return ForFirstRead
	case s.Vacant() && !f.Settings.MayVote:
		return ForVoter
	case f.Cluster.IsZero() && f.NeedsReform():
		return ForReform
	case s.Vacant() && f.Cluster.IsZero() && f.SeesForeignCluster():
		return ForOwner
	case f.NeedsRollCall() && f.veto() == NoVeto:
		return ForRollCall
	case s.Vacant() && f.Cluster.IsZero():
		return ForFounder
	case s.Vacant(), f.namesOwnCluster() && (s.IsDurable() || !beatsStopped):
		return NoWait
	case f.NeedsReform():
		return ForReform
	case beatsStopped && f.veto() == NoVeto:
		return ForOwnTakeover
	case beatsStopped:
		return ForOtherTakeover
	}
	return ForContact
}

package witness

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// If the recorded cluster has died, a new one must take its place: a takeover. But the old one may
// only be cut off, and then grants until its lease ends. W, the WitnessTimeout, outlasts that.
//
// This file has the conditions of a takeover. A process swaps a new cluster into the record if
//
//  1. no Veto applies (Facts.veto),
//  2. the record has stayed unchanged for long enough (Facts.TakeoverAt), or each of its servers
//     has a proof of death, a mark or a termination report (inquiry.go),
//  3. no process of a running cluster answers (inquiry.go), and
//  4. the witness still has the version that the process has read. The witness checks that.
//
// The process then gives up its own cluster (giveup.TakesOver), and bootstraps the new one alone.
// That one grants after its grace period (rules.Wait), with fences above the ceiling.
//
// So grants resume within W + SessionTTL + 5 s. If all servers have a proof of death, W is saved,
// and they resume after the SessionTTL and about 2 s. With termination reports, that time counts
// from the second missing beat. A candidate that restarts begins its wait again.
//
// A leader may have missed its beats only because the witness took no writes. So a candidate first
// challenges it: it writes the same beat again, with a mark. If the leader stays silent for a few
// more beats, the fault is not that of the witness.
//
// Only one other write replaces the record of another cluster: that of a running cluster which adds
// the witness, if the other one has ended or expired. See adding.go.

// Veto says why a process must not take over, however long it waits.
type Veto uint8

// The vetoes.
const (
	NoVeto Veto = iota
	// MayNotVote means that the process has NoVote, so it cannot found a cluster.
	MayNotVote
	// Leaving means that the process would leave the new cluster at once.
	Leaving
	// HasLeader means that the process leads, or has a link to a leader.
	HasLeader
	// NotObserved means that the process has never read the record.
	NotObserved
	// RollCallDecides means that a cluster may run that uses no witness: the record is vacant and the
	// process has a cluster, or the record names no cluster and the process has Peers.
	RollCallDecides
	// NamesOtherCluster means that the process belongs to another cluster than the recorded one. The
	// record then says nothing about the cluster that the process would leave behind. A process that
	// is only joining leaves nothing behind.
	NamesOtherCluster
	// NeedsReform means that only an operator can know that the earlier cluster has stopped for good.
	// See Facts.recordNeedsReform.
	NeedsReform
)

func (f Facts) veto() Veto {
	isMember := !f.Cluster.IsZero()
	hasJoined := f.Open || f.MayLead
	switch {
	case !f.Settings.MayVote:
		return MayNotVote
	case f.Leaving:
		return Leaving
	case f.hasLeader() || f.Leads:
		return HasLeader
	case !f.Seen.IsRead():
		return NotObserved
	case f.Seen.HasEnded() && f.namesOwnCluster():
		return NoVeto
	case f.Seen.Vacant() && isMember, !f.Seen.namesCluster() && !f.Settings.Alone:
		return RollCallDecides
	case hasJoined && !f.namesOwnCluster():
		return NamesOtherCluster
	case f.recordNeedsReform():
		return NeedsReform
	}
	return NoVeto
}

// recordNeedsReform reports whether the record protects a cluster that needs no beats to keep its
// locks. A durable cluster can bring them back from its disks, and a cluster that has released the
// record grants without it.
func (f Facts) recordNeedsReform() bool {
	// Reform makes a process give up its cluster, so it allows nothing to a process in an open one.
	isConfirmed := f.ReformConfirmed && !f.Open
	// An operator removes the DataDir in this way, and means to lose the locks.
	dropsDataDir := f.Seen.State == Stopped && !f.Settings.HasDataDir && f.Cluster.IsZero()
	isProtected := f.Seen.State == Released || f.Seen.IsDurable() && !dropsDataDir
	return isProtected && !isConfirmed
}

// leaseEnd returns when no lease of the recorded cluster is left, if the record stays as it is. A
// lease lasts 0.8 W from a time before its beat, and the process has read the beat after that.
func (f Facts) leaseEnd() time.Time {
	s := f.Seen
	if s.NeverExisted() || s.HasEnded() {
		return s.UnchangedSince
	}
	return f.silentSince().Add(s.Timeout)
}

// silentSince returns when a wait for the next beat has begun. That is no sooner than the loss of
// the leader, because a process with a copy of the record has read an unchanged beat all along.
func (f Facts) silentSince() time.Time {
	return later(f.Seen.UnchangedSince, cmp.Or(f.LeaderSilent, f.LeaderLost))
}

// rollCallEnd returns when the process stops waiting for silent addresses, which would not stop it
// after a crash either. A long W does not count, because no lease is left. So after a clean end,
// silent addresses cost at most one more SessionTTL.
func (f Facts) rollCallEnd() time.Time {
	return f.silentSince().Add(min(f.Settings.Timeout, f.Settings.SessionTTL))
}

// needsChallenge reports whether the record may have a leader that only waits for the witness.
func (f Facts) needsChallenge() bool { return !f.Seen.Vacant() && f.Seen.Version != "" }

func (f Facts) notice() time.Duration { return noticeBeats * BeatEvery(f.Timeout()) }

// challengeTime returns when a challenge is due, so that it does not delay the takeover.
func (f Facts) challengeTime() time.Time {
	return f.leaseEnd().Add(f.foreignRecordDelay() - f.notice())
}

// TakeoverAt returns when the process may take over if the record stays as it is, or the Veto. A
// proof of death makes it earlier, and a challenge that is late makes it later.
func (f Facts) TakeoverAt() (time.Time, Veto) {
	if veto := f.veto(); veto != NoVeto {
		return time.Time{}, veto
	}
	at := f.leaseEnd().Add(f.foreignRecordDelay())
	if f.NeedsRollCall() && !f.RollPassed {
		at = later(at, f.rollCallEnd())
	}
	if s := f.Seen; f.needsChallenge() && s.Challenged {
		// After a failed call the leader gets its time again, because its calls may have failed too.
		at = later(at, later(s.ChallengedSince, s.WorksSince).Add(f.notice()))
	}
	return at, NoVeto
}

// isOverdue reports whether the process has waited for long enough.
func (f Facts) isOverdue() bool {
	at, veto := f.TakeoverAt()
	isChallenged := f.Seen.Challenged || !f.needsChallenge()
	return veto == NoVeto && isChallenged && !at.After(f.Now)
}

// MustChallenge reports whether the process writes the record again as Challenged. It has just read
// the record.
func (f Facts) MustChallenge() bool {
	isCandidate := f.veto() == NoVeto && f.State() != Claiming
	isDue := f.needsChallenge() && !f.Seen.Challenged && !f.challengeTime().After(f.Now)
	return isCandidate && isDue
}

// Challenge returns the change that challenges the leader of r.
func (r Record) Challenge() Change {
	r.Challenged = true
	return Change{Transition: Challenging, Record: r}
}

// Claim is the last attempt of a process to swap a new cluster in.
type Claim struct {
	Cluster      wire.UUID // zero before the first attempt
	Server       wire.UUID // the ID with which the process founds that cluster
	Over         string    // the version that it replaces
	Clean        bool      // that version allows no lock to be held
	Bootstrapped bool
}

// NewClaim returns an attempt to replace s with cluster. Both IDs must be new.
func NewClaim(cluster, server wire.UUID, s Seen) Claim {
	return Claim{Cluster: cluster, Server: server, Over: s.Version, Clean: s.HasEnded() || s.NeverExisted()}
}

func (c Claim) isOpen() bool { return !c.Cluster.IsZero() && !c.Bootstrapped }

// Fits reports whether the next attempt to replace s must use c again. The ID stays the same for
// one version, because an earlier swap over that version may still arrive. Each other version needs
// a new ID, because it may need another grace period.
func (c Claim) Fits(s Seen) bool { return c.isOpen() && c.Over == s.Version }

// Record returns the record with which c replaces was. It is complete, so a founder that dies at
// once costs no W either. It has the founder's W, because no earlier lease is left.
func (c Claim) Record(was Record, own Settings) Record {
	own.Server.ID = c.Server
	r := was.successor(own)
	r.State, r.Cluster = InMemory, c.Cluster
	r.Timeout = own.Timeout
	r.Complete = !own.HasDataDir
	if !c.Clean {
		r.Takeovers++
	}
	return r
}

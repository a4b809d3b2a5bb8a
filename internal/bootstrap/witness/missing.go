package witness

import "time"

// This file decides what a process does if the record is missing, or was restored to an earlier
// clean shutdown. A first start looks exactly like a deletion, after which a cluster may still have
// its lease and its holders their locks.
//
// The process therefore doesn't claim the record. It writes a notice, which is a blank record
// without an owner. A running leader of any release replaces that with its next heartbeat, and
// keeps its locks. If the notice stays for the witness timeout plus the SessionTTL, every earlier
// lease and lock has expired, and the clock has passed every earlier token. A new cluster may then
// start without a grace period.
//
// The notice carries the time of day, so that a restart doesn't begin the wait again. Otherwise a
// service with a short start deadline would never come up. That time only counts for a process that
// finds the notice at its first read. If its clock is ahead of the writer's by more than a fifth of
// the wait, it can miss a lock of a cluster whose leader can't reach the witness.
//
// With a seed list, a missing record needs no notice, because the roll call looks for the cluster.
// See rules.GraceInputs.UnknownLease.

// IsNotice reports whether r only says that the real record has gone missing.
func (r Record) IsNotice() bool { return r.State == Blank && r.Owner.IsZero() && !r.MissedAt.IsZero() }

// MayHideCluster reports whether a cluster could have a lease that the record doesn't show.
func (s ObservedRecord) MayHideCluster() bool {
	return s.Version == "" && s.Vacant() || s.IsNotice() || s.Restored
}

// MustWriteNotice reports whether the process has to write a notice instead of taking over. On
// loopback it trusts a missing record, because tests and demos begin with one every time.
func (f Facts) MustWriteNotice() bool {
	isMissing := f.Seen.Version == "" && f.Seen.Vacant() && !f.Settings.OnLoopback
	return f.blocker() == NoBlocker && (isMissing || f.Seen.Restored)
}

// Notice returns the change that replaces r with a notice, written at the given time of day.
func (r Record) Notice(own Settings, wall time.Time) Change {
	next := r.successor(own)
	next.Servers, next.MissedAt = nil, wall
	return Change{Transition: Noticing, Record: next}
}

// noticeEnd returns when everything that the notice may hide has expired.
func (s ObservedRecord) noticeEnd() time.Time {
	return s.UnchangedSince.Add(max(0, s.Timeout+s.SessionTTL-s.noticeAge))
}

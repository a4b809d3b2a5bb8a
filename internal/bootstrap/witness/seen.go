package witness

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Clocks of different machines need not agree, so the record has no time at which its lease ends.
// Each process instead measures with its own clock how long the record has stayed unchanged.

// Membership says which cluster a process belongs to.
type Membership struct {
	Cluster   wire.UUID // zero if the process has no cluster
	Witnessed bool      // the process knows that Cluster has committed the witness
}

// Result is what a call that has succeeded shows of the record.
type Result struct {
	Record  Record
	Version string     // "" if the witness has no record
	At      time.Time  // the end of the call
	Before  Membership // when the call began
}

// Seen is the record as a process has seen it last.
type Seen struct {
	// Record is zero if there has never been one. A record that was deleted stays here, so that the
	// process still respects its times and its ceiling.
	Record
	Version string // "" if the witness has no record
	// Outdated is a version that the witness has had before, or "".
	Outdated string
	// Before is the membership when the last call began. The record may be older than a cluster that
	// the process has joined since.
	Before Membership

	// Each time is the end of a call that has succeeded.
	At              time.Time // the last one; zero before the first
	UnchangedSince  time.Time // the first one that has shown this beat
	ChallengedSince time.Time // the first one that has shown this beat as Challenged, or zero
	WorksSince      time.Time // the first one after the last failure; zero until there is one

	// Advanced is the last cluster for which a call has shown another beat than the call before. That
	// cluster was running then, and it writes to this very record.
	Advanced wire.UUID
	// TookOver is the last cluster with which the count of takeovers has risen between two calls.
	TookOver wire.UUID
	// RanAfter is the end of the call before the last one, if the last one has shown a new beat.
	RanAfter time.Time
	// ForeignRanAfter is the last RanAfter at which both calls showed one cluster, and the process was
	// not its member.
	ForeignRanAfter time.Time
}

// IsRead reports whether a call has succeeded.
func (s Seen) IsRead() bool { return !s.At.IsZero() }

// NeverExisted reports whether the witness has had no record since the process started.
func (s Seen) NeverExisted() bool { return s.isZero() }

// ShowsCleanEnd reports whether the witness still has the record of a clean end.
func (s Seen) ShowsCleanEnd() bool { return s.HasEnded() && s.Version != "" }

// namesCluster reports whether a cluster has the record, or has ended in it.
func (s Seen) namesCluster() bool { return !s.Vacant() || s.ShowsCleanEnd() }

// namesAllServers reports whether the witness still has a Complete record.
func (s Seen) namesAllServers() bool { return s.Complete && s.Version != "" }

// UnchangedFor returns the time between the first and the last call that have shown this beat.
func (s Seen) UnchangedFor() time.Duration { return s.At.Sub(s.UnchangedSince) }

// Next returns s after one more call.
func (s Seen) Next(r Result) Seen {
	if r.Version == "" {
		r.Record = s.Record
	}
	next := s
	next.Record = r.Record
	next.Version = r.Version
	next.Before = r.Before
	next.At = r.At
	if s.Version != r.Version {
		next.Outdated = cmp.Or(s.Version, s.Outdated)
	}
	createdOrDeleted := (r.Version == "") != (s.Version == "")
	if !s.IsRead() || createdOrDeleted || !r.Record.SameBeat(s.Record) {
		next.UnchangedSince = r.At
		next.ChallengedSince = time.Time{}
	}
	if r.Record.Challenged && next.ChallengedSince.IsZero() {
		next.ChallengedSince = r.At
	}
	if s.WorksSince.IsZero() {
		next.WorksSince = r.At
	}
	next.RanAfter = time.Time{}
	if !s.showsBeat(r) {
		return next
	}
	next.Advanced = r.Record.Cluster
	next.RanAfter = s.At
	if r.Record.Takeovers > s.Takeovers {
		next.TookOver = r.Record.Cluster
	}
	if r.Record.Cluster == s.Cluster && r.Record.Cluster != r.Before.Cluster {
		next.ForeignRanAfter = s.At
	}
	return next
}

// AfterFailure returns s after a call that has failed.
func (s Seen) AfterFailure() Seen {
	s.WorksSince = time.Time{}
	return s
}

// showsBeat reports whether r proves that its cluster runs. The first record proves nothing,
// because it may be old, or come from a backup that is being restored.
func (s Seen) showsBeat(r Result) bool {
	return s.Version != "" && !r.Record.SameBeat(s.Record) && !r.Record.Vacant()
}

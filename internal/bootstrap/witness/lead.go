package witness

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Other processes take a record over when it stops changing. So the leader rewrites it
// periodically: each such heartbeat, a beat, renews its lease. A beat also has what a next cluster
// needs: a bound for the fences (the ceiling), the longest lock time, the servers that could lead,
// and the state of the jobs.
//
// The leader first reads the record, then commits an entry, and only then writes the beat. In this
// order, a deposed leader cannot write over its successor.
//
// This file says what a leader writes: its beats, and the clean end, which tells the next cluster
// that this one has shut down with no lock held.

// Cluster is the committed state of a cluster, as its leader sees it.
type Cluster struct {
	ID            wire.UUID // zero before the first entry
	Open, Ended   bool
	Witnessed     bool // the cluster has committed that its leaders need a lease
	InGracePeriod bool
	Durable       bool

	LastFence  uint64
	Sessions   int
	HoldsLocks bool // a session has a grant; it is gathered only for the end
}

// Duty is what a leader does with the record in one round.
type Duty uint8

// The duties.
const (
	NoDuty Duty = iota // the cluster has not begun, or has ended
	Add                // read the record, and add the witness if that is possible; see adding.go
	Beat
)

// Duty returns what the leader of c does next.
func (c Cluster) Duty() Duty {
	switch {
	case c.ID.IsZero() || c.Ended:
		return NoDuty
	case !c.Witnessed:
		return Add
	}
	return Beat
}

// successor returns the record that follows r, without a cluster. It keeps the ceiling. It lowers
// Timeout and SessionTTL only after a clean end, because until then a lease or a lock may rely on
// them.
func (r Record) successor(own Settings) Record {
	next := Record{
		Ceiling: r.Ceiling, Timeout: own.Timeout, SessionTTL: own.SessionTTL,
		Takeovers: r.Takeovers, Processes: r.Processes, Servers: []Server{own.Server},
		Jobs: r.Jobs, UnsavedJobs: r.UnsavedJobs, RecentJobs: r.RecentJobs, OmittedJobs: r.OmittedJobs,
	}
	if !r.HasEnded() {
		next.Timeout = max(next.Timeout, r.Timeout)
		next.SessionTTL = max(next.SessionTTL, r.SessionTTL)
	}
	return next
}

// MustRaiseFences reports whether the leader of c raises its fences before it beats in r. A blank
// record may have got its ceiling from another cluster since c last raised them.
func (c Cluster) MustRaiseFences(r Record) bool {
	return c.mayBeat(r) && r.Cluster.IsZero() && r.Ceiling > c.LastFence
}

// mayBeat reports whether the leader of c may replace r with a beat. It must not write over another
// cluster, because that one may be granting locks.
func (c Cluster) mayBeat(r Record) bool {
	isOwnOrUnused := r.OwningCluster() == c.ID || r.OwningCluster().IsZero()
	needsLease := c.Witnessed && !c.Ended
	return isOwnOrUnused && !r.HasEnded() && needsLease
}

// Leader is what a beat needs to know of the leader.
type Leader struct {
	Settings     Settings
	Clock        time.Time     // the clock that its fences follow
	SessionTTL   time.Duration // the longest that a session of its cluster may have
	OtherServers []Peer        // the Raft configuration, and a server that is about to enter it
	AboutToGrant bool          // the grace period is over, and the fences are above the ceiling
	Jobs         Jobs          // does not count in a grace period
	IsLast       bool          // the leader leaves, and no process stays that may vote

	WantedVoters int       // the cluster's Config.Voters
	ShrunkAt     time.Time // when this term took the vote of a silent voter, by Clock; or zero
	// YoungestVoterAge is the time for which the leader has known all voters, and itself, to be alive.
	YoungestVoterAge time.Duration

	// SteadyFor says for how long its term has wanted the same Times. It counts from the first
	// acknowledgement of such a beat.
	SteadyFor time.Duration
	// HasOldMember says that a member runs a release that may keep a lease with longer Times: v0.2.0
	// takes one from each read, and v0.3.0 never lowers its SessionTTL.
	HasOldMember bool
}

// Jobs is what a leader has read of the jobs of its cluster.
type Jobs struct {
	IsPending bool   // the leader still restores or reads them; the other fields are zero
	HasState  bool   // see Record.UnsavedJobs
	Data      []byte // see Record.RecentJobs
	Omitted   int    // see Record.OmittedJobs
}

// Peer is a server, as the leader knows it.
type Peer struct {
	Server
	Votes bool
	// SharesLease says that the server's version of the library gets the lease from the leader. As a
	// leader, such a version writes a new server into the record before it adds that server to Raft.
	SharesLease bool
}

// NextBeat returns the record with which l, the leader of c, replaces was.
func (c Cluster) NextBeat(was Record, l Leader) Record {
	r := was.successor(l.Settings)
	r.State, r.Cluster = InMemory, c.ID
	r.Processes = c.Sessions
	times := c.recordedTimes(was, l)
	r.Timeout, r.SessionTTL = times.Timeout, times.SessionTTL
	r.ShrunkAt = l.voterMissingSince(was)
	r.Servers, r.Complete = l.servers(was)
	r.Complete = r.Complete && !c.Durable // a server with a log can return in another process
	if c.InGracePeriod && !l.AboutToGrant {
		// Until the first grant, the record still describes the locks of the earlier clusters.
		if was.IsDurable() {
			r.State = Durable
		}
		return r
	}
	r.Ceiling = max(r.Ceiling, l.ceiling(c.LastFence, l.Times(was).Timeout))
	switch {
	case c.Durable && l.IsLast:
		r.State = Stopped
	case c.Durable:
		r.State = Durable
	}
	return c.withJobs(r, l.Jobs)
}

// withJobs returns the beat r of a cluster that grants or is about to, with the state of its jobs.
// The state of a clean end is deleted before any job runs, because a second restore could repeat a
// scheduled run.
func (c Cluster) withJobs(r Record, jobs Jobs) Record {
	switch {
	case c.InGracePeriod && r.Jobs != nil:
		// The restored state is not granted yet, and must survive if this cluster fails too.
		r.RecentJobs, r.OmittedJobs = r.Jobs, 0
		r.UnsavedJobs = true
	case c.InGracePeriod: // likewise, so RecentJobs stays
	case jobs.IsPending:
		r.UnsavedJobs = true
	default:
		r.RecentJobs, r.OmittedJobs = jobs.Data, jobs.Omitted
		r.UnsavedJobs = jobs.HasState
	}
	r.Jobs = nil
	return r
}

// ceiling returns a bound that the fences do not reach during the lease. Fences follow the clock,
// and no cluster grants one each µs.
//
// After a takeover the fences are ahead of the clock. They get less room then, about the time that
// a takeover needs. Otherwise each crash of a crash loop would put them further ahead by w, the
// WitnessTimeout.
func (l Leader) ceiling(lastFence uint64, w time.Duration) uint64 {
	clock := uint64(max(0, l.Clock.UnixMicro()))
	return max(clock+micros(w), lastFence+micros(max(l.SessionTTL, BeatEvery(w))))
}

func micros(d time.Duration) uint64 { return uint64(max(0, d.Microseconds())) }

// peers returns all servers, the leader first. It adds what was says of them, because gossip and
// the sessions may have dropped a server that is still in the configuration.
func (l Leader) peers(was Record) (all []Peer) {
	for _, p := range append([]Peer{{Server: l.Settings.Server, Votes: true, SharesLease: true}}, l.OtherServers...) {
		earlier, wasNamed := was.server(p.ID)
		p.Proof = cmp.Or(p.Proof, earlier.Proof)
		p.Platform = cmp.Or(p.Platform, earlier.Platform)
		p.Left = earlier.Left
		p.SharesLease = p.SharesLease || wasNamed
		all = append(all, p)
	}
	return all
}

// servers returns the servers of the beat that replaces was. The list is complete unless one of
// them could, as the next leader, add a server without naming it.
func (l Leader) servers(was Record) (servers []Server, complete bool) {
	complete = true
	for _, p := range l.peers(was) {
		if !p.SharesLease {
			p.Server = Server{Name: p.Name, Addr: p.Addr}
			complete = false
		}
		servers = append(servers, p.Server)
	}
	return servers, complete
}

// MayEndCleanly reports whether the last processes of c may record a clean end, once no lock is
// held. A durable cluster may not, because it resumes from its disks. A cluster in its grace period
// may not, because the locks of its predecessor may still be held.
func (c Cluster) MayEndCleanly() bool {
	grants := c.Open && !c.InGracePeriod
	return c.Witnessed && grants && !c.Durable
}

// MayRecordStop reports whether the last processes of c write a beat that says Stopped.
func (c Cluster) MayRecordStop() bool { return c.Witnessed && c.Durable && !c.InGracePeriod }

// hasEndedCleanly reports whether the end of c may go into the record. The end must be committed,
// because otherwise another leader could still grant. The locks count again, because one may have
// been granted just before that commit.
func (c Cluster) hasEndedCleanly() bool { return c.Ended && !c.HoldsLocks }

// EndRecord returns the record of the clean end of c.
func (c Cluster) EndRecord(was Record, own Settings) Record {
	r := was.successor(own)
	r.State, r.Cluster = Ended, c.ID
	r.Processes, r.Servers = 0, nil
	r.Ceiling = c.LastFence
	r.RecentJobs, r.OmittedJobs = nil, 0
	return r
}

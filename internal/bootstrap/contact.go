package bootstrap

import (
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
)

// Contact knows since when this process has had no leader.
type Contact struct {
	host     Host
	identity *Identity
	raft     *LocalRaft
	lease    *witnessio.Lease

	mu       sync.Mutex // guards the fields below
	lostAt   time.Time
	silentAt time.Time // raftSilentSince at lostAt; it outlasts the replica
}

// SetLeaderLost records when the session lost the leader, unless a loss is already recorded. The
// zero time means that the session is connected again.
func (c *Contact) SetLeaderLost(at time.Time) {
	silentAt := c.raftSilentSince()
	c.mu.Lock()
	defer c.mu.Unlock()
	if at.IsZero() || c.lostAt.IsZero() {
		c.lostAt, c.silentAt = at, silentAt
	}
}

// LeaderLostAt returns when the session lost the leader; zero while it is connected.
func (c *Contact) LeaderLostAt() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lostAt
}

// leaderSilentSince returns witness.Facts.LeaderSilent.
func (c *Contact) leaderSilentSince() time.Time {
	c.mu.Lock()
	lostAt, silentAt := c.lostAt, c.silentAt
	c.mu.Unlock()
	if lostAt.IsZero() {
		return c.raftSilentSince()
	}
	return silentAt
}

// raftSilentSince returns the last contact of the local Raft if that knows no leader, or zero.
func (c *Contact) raftSilentSince() time.Time {
	if rep := c.raft.Replica(); rep != nil && rep.Leader().IsZero() {
		return rep.Raft.LastContact()
	}
	return time.Time{}
}

// Leaderless reports whether neither the session nor the local Raft knows a leader.
func (c *Contact) Leaderless() bool { return c.leaderlessFor() > 0 }

// leaderlessFor returns for how long this process has known no leader; 0 if it knows one.
func (c *Contact) leaderlessFor() time.Duration {
	lost := c.LeaderLostAt()
	if lost.IsZero() || c.raftHasLeader() {
		return 0
	}
	return max(1, time.Since(lost))
}

// raftHasLeader reports whether the local Raft knows a leader that can serve. With a witness that
// needs a lease, because a cluster that was replaced may still elect leaders.
func (c *Contact) raftHasLeader() bool {
	rep := c.raft.Replica()
	isLed := c.host.Term() != nil || rep != nil && !rep.Leader().IsZero()
	return isLed && (!c.raft.Witnessed() || c.lease.Left(c.identity.ClusterID()) > 0)
}

package backend

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// A voter that answers Raft may still be one that nobody can dial. For example, it restarts before
// its private address is up, and announces its public one. The leader keeps dialing the old
// address, and gets through before gossip brings the new one. Those streams stay open, and the
// voter's own dials work, so all looks well. But after the death of the leader, only that voter can
// reach a majority. It wins the election, and no other process can renew its session there.
//
// Only a new dial shows that. So the leader dials each voter at the address that it announces, and
// each follower dials the leader. The result only informs the operator.
//
// Without a DataDir, such a voter restarts as a new server, and never gets its vote back. So while
// voters are missing, the leader also dials the processes that could replace them.

const (
	// dialCheckEvery is the least pause between two checks. It is longer than the time between two
	// renewals of a session, so a process that runs is heard in it.
	dialCheckEvery = 5 * time.Second
	// redialAfter is how long a successful dial counts. A new rule of a firewall can spare open
	// streams too, but each dial costs two idle processes a handshake.
	redialAfter = time.Minute
)

// dialCheck is the state of WatchDials. Its maps are by instance.
type dialCheck struct {
	*Backend

	ended     time.Time // when the last check ended
	reachedAt map[wire.UUID]time.Time
	failed    map[wire.UUID]bool // in the last check
	log       base.Repeats
}

// WatchDials looks for voters that run, but that this process cannot dial, and for processes of
// another cluster. It returns when the node stops.
func (b *Backend) WatchDials() {
	c := dialCheck{Backend: b, reachedAt: make(map[wire.UUID]time.Time)}
	for base.Sleep(b.ctx, dialCheckEvery+time.Until(base.NextTick(base.RefreshInterval)), nil) == nil {
		b.refreshConflicts()
		undialable := c.check()
		b.undialable.Store(&undialable)
		if len(undialable) > 0 && c.log.Due(time.Now()) {
			b.cfg.Logger.Warn("a voter runs but cannot be dialed: set its Advertise to an address that the others can reach, or check the network",
				"member", undialable[0].Name, "addr", undialable[0].Addr)
		}
	}
}

// check dials the voters that are due. It returns those for which two dials in a row have failed.
// They were heard between the two, so they are neither dead nor paused.
func (c *dialCheck) check() (undialable []diagnose.Undialable) {
	maps.DeleteFunc(c.reachedAt, func(_ wire.UUID, at time.Time) bool { return time.Since(at) >= redialAfter })
	due := slices.DeleteFunc(c.votersHeardSince(c.ended), func(m gossip.Member) bool {
		_, wasReached := c.reachedAt[m.Instance]
		return wasReached || m.Leaving
	})
	failed := make(map[wire.UUID]bool)
	for i, answer := range c.bootstrap.dial(c.ctx, base.CallTimeout, due) {
		m := due[i]
		if !answer.MissesTarget() {
			c.reachedAt[m.Instance] = time.Now()
			continue
		}
		failed[m.Instance] = true
		if c.failed[m.Instance] {
			undialable = append(undialable, diagnose.Undialable{Name: m.Name, Addr: m.Addr, From: c.cfg.Name})
		}
	}
	c.failed = failed
	c.ended = time.Now()
	return undialable
}

// votersHeardSince returns the other voters from which this process has heard after since, with a
// candidate for each missing one. A follower hears only from its leader, and a client from nobody.
func (b *Backend) votersHeardSince(since time.Time) []gossip.Member {
	if term := b.host.Term(); term != nil {
		voters := b.bootstrap.latestInstances(slices.Collect(maps.Keys(b.bootstrap.voters())))
		voters = slices.DeleteFunc(voters, func(m gossip.Member) bool { return !term.LastHeard(m.Server, m.Name).After(since) })
		return append(voters, b.candidatesHeardSince(term, since, term.View().Voters()-1-len(voters))...)
	}
	rep := b.bootstrap.replica()
	if rep == nil {
		return nil
	}
	if server := rep.Leader(); !server.IsZero() && rep.Raft.LastContact().After(since) {
		return b.bootstrap.latestInstances([]wire.UUID{server})
	}
	return nil
}

// candidatesHeardSince returns up to n processes that may vote but do not, and that the leader of
// term has heard after since. Their state in gossip does not count, because it needs dials too.
func (b *Backend) candidatesHeardSince(term *leader.Term, since time.Time, n int) (candidates []gossip.Member) {
	if n <= 0 { // the list of members is expensive in a large fleet
		return nil
	}
	for _, m := range b.membership.Members() {
		if len(candidates) < n && m.MayVote && !m.Voter && !m.Self && term.LastHeard(m.Server, m.Name).After(since) {
			candidates = append(candidates, m.Member)
		}
	}
	return candidates
}

// undialableVoters returns the last result of WatchDials. The caller must not modify it.
func (b *Backend) undialableVoters() []diagnose.Undialable {
	if last := b.undialable.Load(); last != nil {
		return *last
	}
	return nil
}

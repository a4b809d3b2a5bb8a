package peers

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// searchSchedule decides which member a search for the leader queries next, and when. It holds all
// of the search's retry state, and only the goroutine that runs search uses it.
type searchSchedule struct {
	ps         *Peers
	lastChance time.Time // the last moment at which a new link could save the session, or zero

	known  LeaderState   // the latest state that the search has seen
	named  wire.UUID     // the leader according to another member, or zero
	lost   wire.UUID     // the previous link's leader, which is probably paused or gone
	delay  time.Duration // the average time from starting one call to starting the next
	probes map[wire.UUID]*leaderProbe
}

func newSearchSchedule(ps *Peers, lastChance time.Time) *searchSchedule {
	s := &searchSchedule{ps: ps, lastChance: lastChance, probes: map[wire.UUID]*leaderProbe{}}
	s.known = ps.LeaderState()
	s.delay = nextRetry + ps.askInterval()
	ps.mu.Lock()
	s.lost = ps.last
	ps.mu.Unlock()
	s.named = ps.currentHandover().next
	// If the announced successor is the leader that we last connected to, we led in between and are
	// handing leadership back. Don't treat that server as lost.
	if s.lost == s.named {
		s.lost = wire.UUID{}
	}
	return s
}

// leaderChanged resets the backoffs after this process has learned of a leader change.
func (s *searchSchedule) leaderChanged(now LeaderState) {
	if q := s.probes[now.leader]; q != nil {
		q.elected()
	}
	s.known = now
	s.delay = nextRetry + s.ps.askInterval()
}

// pick returns the member most likely to be the leader, among those that may be queried now. If
// there is none, it returns zero and how long to wait before calling pick again.
func (s *searchSchedule) pick() (best wire.UUID, wait time.Duration) {
	hedgeAt := s.hedgeTime()
	wait = max(sameRetry, time.Until(hedgeAt)) // cut short by a reply or a leader change
	for _, server := range append([]wire.UUID{s.named}, s.ps.leaderCandidates()...) {
		if server.IsZero() || server == s.ps.host.ServerID() {
			continue
		}
		if s.probes[server] == nil {
			s.probes[server] = &leaderProbe{}
		}
		switch due := s.untilDue(server, hedgeAt); {
		case due > 0:
			wait = min(wait, due)
		case best.IsZero(), s.probes[server].pending == 0 && s.probes[best].pending > 0:
			best = server // members that haven't responded to an earlier call come last
		}
	}
	return best, wait
}

// hedgeTime returns when the search stops waiting for a handover and for its pending calls, and
// queries other members too.
func (s *searchSchedule) hedgeTime() time.Time {
	latest := s.ps.currentHandover().waitEnds(s.lastChance)
	for server, q := range s.probes {
		if until := q.began.Add(s.ps.hedgeDelay(q, s.lastChance)); q.pending > 0 && server != s.lost && until.After(latest) {
			latest = until
		}
	}
	return latest
}

// untilDue returns how long to wait before querying server. This includes waiting until the given
// hedge time (see hedgeTime), unless the server is a newly presumed leader with no call pending.
func (s *searchSchedule) untilDue(server wire.UUID, hedgeAt time.Time) time.Duration {
	q := s.probes[server]
	due := time.Until(q.again)
	if q.isQueued() {
		due = max(due, s.ps.queueTime()+s.ps.Backoff()-time.Since(q.began))
	}
	if s.isPresumedLeader(server) && server != s.lost && q.pending == 0 {
		return due
	}
	return max(due, time.Until(hedgeAt))
}

func (s *searchSchedule) isPresumedLeader(server wire.UUID) bool {
	return server == s.named || server == s.known.leader
}

// begin records the start of a call to server, which pick must have returned.
func (s *searchSchedule) begin(server wire.UUID) *attempt {
	q := s.probes[server]
	q.begin(s.isPresumedLeader(server))
	q.last.named.Store(server == s.named)
	return q.last
}

// backOff returns the time to wait after starting a call, and doubles the next such wait.
func (s *searchSchedule) backOff() time.Duration {
	wait := s.delay/2 + base.Jitter(s.delay)
	s.delay = min(2*s.delay, maxRetry+s.ps.askInterval())
	return wait
}

// end records that a call to server returned without ending the search. If the server reported a
// leader, that one becomes the first candidate to query.
func (s *searchSchedule) end(server, leader wire.UUID) {
	s.probes[server].end()
	if !leader.IsZero() {
		s.named = leader
	}
	if q := s.probes[s.named]; q != nil && q.pending > 0 {
		q.last.named.Store(true)
	}
}

// leaderProbe tracks one search's calls to one member.
type leaderProbe struct {
	times, pending int       // total calls, and calls still in flight
	began          time.Time // when the last call began
	again          time.Time // when the member may be queried again
	last           *attempt  // nil before the first call
}

// isQueued reports whether the last call is waiting in the member's accept queue.
func (q *leaderProbe) isQueued() bool { return q.pending > 0 && q.last.accepted.Load() }

// hedgeDelay returns how long a search waits for its last call to a member before it also queries
// other members. A call in the member's accept queue gets longer, but the member may be paused. If
// the call began before lastChance, the last moment at which another member could still save the
// session, we therefore wait no later than that.
func (ps *Peers) hedgeDelay(q *leaderProbe, lastChance time.Time) time.Duration {
	switch {
	case q.isQueued() && q.began.Before(lastChance):
		return min(ps.queueTime(), lastChance.Sub(q.began))
	case q.isQueued():
		return ps.queueTime()
	// Don't wait for a server that is gone. Gossip may list many such servers after a rolling update.
	case q.pending > 0 && q.last.gone.Load():
		return 0
	}
	return ps.timeToServeAll()
}

// begin records the start of a call, and sets when the member may be queried again. The presumed
// leader may be queried sooner than other members.
func (q *leaderProbe) begin(leader bool) {
	pause := replyTimeout
	if leader {
		pause = leaderRetry << min(q.times, maxDoublings-1)
	}
	q.times++
	q.pending++
	q.last = &attempt{}
	q.began = time.Now()
	q.again = time.Now().Add(pause)
}

// end records that a call returned without ending the search.
func (q *leaderProbe) end() {
	q.pending--
	if q.pending == 0 {
		pause := sameRetry << min(q.times-1, maxDoublings)
		q.again = time.Now().Add(pause/2 + base.Jitter(pause))
	}
}

// elected resets the backoff when the member becomes the presumed leader, because its last reply is
// now stale. If a call is pending, the next one is delayed to give the pending call a chance to
// return.
func (q *leaderProbe) elected() {
	q.times = 1
	q.again = time.Now()
	if q.pending > 0 {
		q.again = q.again.Add(leaderRetry)
	}
}

package replica

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Fault (hazard 36): Raft's timeouts are fixed, and ours are short, so that a silent leader is
// replaced soon. On a machine without free processors an answer can take longer. Then no candidate
// gets its votes in time, and each new leader steps down at once.
//
// Repair: the timeouts follow the measured time of votes and heartbeats, as TCP's retransmission
// timeout follows the round-trip time (RFC 6298). A test of this must also take locks: a leader
// that steps down at once still wins its election.

const (
	timeoutFactor  = 3               // a timeout is so many times as long as a slow answer
	longestTimeout = 3 * time.Second // bounds the result
	maxLeaderWait  = time.Second     // bounds how long a follower waits for its leader
	latencyKept    = 5 * time.Second // a slow answer counts for so long
)

// latency measures how long one server takes to answer votes and heartbeats.
type latency struct {
	answered time.Time     // when the last measured answer arrived
	last     time.Duration // how long that answer took
	peak     time.Duration // the longest recent time that two answers in a row took
	peakAt   time.Time
}

// add records an answer. A pause of either process delays all requests that are under way, and says
// nothing about later ones. So only two slow answers count, one after the other.
func (l *latency) add(sent, now time.Time) {
	if sent.Before(l.answered) {
		return
	}
	took := now.Sub(sent)
	inARow := sent.Sub(l.answered) < 2*l.timeout(now) // a candidate asks again within that time
	if both := min(took, l.last); inARow && (both >= l.peak || now.Sub(l.peakAt) >= latencyKept/2) {
		l.peak, l.peakAt = both, now
	}
	l.answered, l.last = now, took
}

// timeout returns how long to wait for the server. It is ElectionTimeout unless the server is slow.
func (l *latency) timeout(now time.Time) time.Duration {
	if now.Sub(l.peakAt) >= latencyKept {
		return ElectionTimeout
	}
	return min(max(ElectionTimeout, timeoutFactor*l.peak), longestTimeout)
}

// slowButAlive reports whether the server is slow, and has answered within its timeout.
func (l *latency) slowButAlive(now time.Time) bool {
	timeout := l.timeout(now)
	return timeout > ElectionTimeout && now.Sub(l.answered) < timeout
}

// AdaptTimeouts sets Raft's timeouts so that a majority can answer.
//
// A leader uses the timeouts only for its heartbeats: the pause is at most a fifth of
// HeartbeatTimeout. With slow followers the pause is shorter, because it adds to the round trip.
// transport.heartbeat then extends the leader's lease.
func (r *Replica) AdaptTimeouts() error {
	timeout := r.transport.timeout(r.Raft.GetConfiguration().Configuration())
	switch {
	case r.Raft.State() != raft.Leader:
	case timeout > ElectionTimeout:
		timeout = HeartbeatTimeout
	default:
		timeout = 5 * heartbeatGap
	}
	if r.Raft.ReloadableConfig().ElectionTimeout == timeout {
		return nil
	}
	return r.reload(func(conf *raft.ReloadableConfig) {
		conf.ElectionTimeout, conf.HeartbeatTimeout = timeout, min(timeout, maxLeaderWait)
	})
}

// reload changes Raft's configuration.
func (r *Replica) reload(change func(*raft.ReloadableConfig)) error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	running := r.running.Load()
	conf := running.ReloadableConfig()
	change(&conf)
	return running.ReloadConfig(conf)
}

// heartbeat sends a heartbeat. A leader steps down if its heartbeats take longer than leaderLease,
// and Raft cannot change that value while it runs. So for a server that is slow but alive,
// heartbeat returns before the answer. No grant relies on that lease: only a commit proves
// leadership.
//
// Only votes can show that a server has become slow. If heartbeats become slow later, the lease
// stays short: faster voters may be able to elect another leader.
func (t *transport) heartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c := t.contact(id)
	c.mu.Lock()
	slow := c.latency.slowButAlive(time.Now())
	c.mu.Unlock()
	if !slow {
		return t.sendHeartbeat(id, addr, req, resp)
	}
	if !c.beating.Swap(true) {
		own := *req
		t.heartbeats.Go(func() { // ends with the timeout of the call
			defer c.beating.Store(false)
			// Without answers, slowButAlive ends.
			_ = t.measure(id, func() error { return t.sendHeartbeat(id, addr, &own, &raft.AppendEntriesResponse{}) })
		})
	}
	resp.Success = false // the server has confirmed nothing
	return nil
}

func (t *transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.measure(id, func() error { return t.raftTransport.RequestPreVote(id, addr, req, resp) })
}

func (t *transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.measure(id, func() error { return t.raftTransport.RequestVote(id, addr, req, resp) })
}

// measure makes a call to a server, and records how long the answer took.
func (t *transport) measure(id raft.ServerID, call func() error) error {
	sent := time.Now()
	if err := call(); err != nil {
		return err
	}
	c := t.contact(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latency.add(sent, time.Now())
	return nil
}

// timeout returns the timeout in which a majority of the voters in conf answers. Voters without a
// recent answer do not count.
func (t *transport) timeout(conf raft.Configuration) time.Duration {
	// The first is this server's.
	timeouts, voters, now := []time.Duration{ElectionTimeout}, 0, time.Now()
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		c := t.contact(s.ID)
		c.mu.Lock()
		if now.Sub(c.latency.answered) < latencyKept {
			timeouts = append(timeouts, c.latency.timeout(now))
		}
		c.mu.Unlock()
	}
	slices.Sort(timeouts)
	return timeouts[min(voters/2, len(timeouts)-1)]
}

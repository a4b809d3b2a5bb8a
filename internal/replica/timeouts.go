package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft's timeouts are short, so that a silent leader is replaced soon. On a machine without free
// processors an answer can take longer than they are. Then no candidate would get its votes in
// time, and each new leader would step down at once. So the timeouts follow the measured time of
// votes and heartbeats, as TCP's retransmission timeout follows the round-trip time (RFC 6298).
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

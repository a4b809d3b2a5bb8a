package replica

import (
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// Bug (hazard 36): Raft's timeouts need to be short, so that an unresponsive leader is replaced
// quickly. They also need to be long, or an overloaded process mistakes its own delays for failures
// of its peers, and every leader steps down immediately. Raft's leader lease can't be changed on a
// running server, and all the other timeouts are tied to it.
//
// Workaround: Raft's timeouts are long and serve only as a fallback. The replica sends its own
// heartbeats and decides when a server is unresponsive, using timeouts that grow with this
// process's scheduling lag (base.Lag). A leader steps down when it loses contact with a majority of
// voters, and a follower campaigns when it loses contact with its leader (campaign.go).
//
// Raft's safety doesn't depend on either decision, because both only feed Raft messages that
// another server could have sent. Raft's long lease is harmless, because no grant relies on it:
// only a commit proves leadership.

const (
	// HeartbeatInterval is the time between Raft heartbeats. During an update, followers still use
	// the previous release's SuspectAfter, so it must stay well below that too.
	HeartbeatInterval = 200 * time.Millisecond
	// SuspectAfter is how long a follower with no scheduling lag waits for a heartbeat before it
	// suspects that its leader has failed. A leader waits twice as long for its followers. The timeout
	// doesn't scale with SessionTTL, and is short because several elections must fit into two seconds,
	// the minimum SessionTTL.
	SuspectAfter = 5 * HeartbeatInterval / 2
	// raftTimeout is the value of Raft's own leader lease, heartbeat timeout and election timeout. It
	// is long, because Raft's timers are only a fallback for the ones in Replica.watch.
	raftTimeout = base.MaxExtension

	// callHops is the number of scheduling delays (hops) to allow for in an RPC: one for the request
	// and one for the response, doubled because the other process's lag may differ from ours.
	callHops = 4
	// heartbeatHops is the number of scheduling delays to allow for between consecutive heartbeats.
	// The leader waits for the response to one heartbeat (callHops), and yields once to its other
	// goroutines before it sends the next.
	heartbeatHops = callHops + 1
)

// watch runs the leader's or the follower's timers, depending on Raft's state. It returns when the
// replica shuts down.
func (r *Replica) watch() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var l leaderState
	f := followerState{began: time.Now()}
	for due := time.Now(); ; timer.Reset(time.Until(due)) {
		select {
		case <-timer.C:
			r.cfg.Lag.Note(due)
		case <-r.wake:
		case <-r.stateChanges:
		case <-r.transport.closed:
			return
		}
		if term, leads := r.ledTerm(); leads {
			due = r.lead(&l, term)
			f = followerState{}
		} else {
			due = r.follow(&f)
		}
		// A deadline in the past means "now". Clamp it, so that scheduling lag is measured only from the
		// start of the wait.
		if now := time.Now(); due.Before(now) {
			due = now
		}
	}
}

// ledTerm returns Raft's current term and whether this server is the leader in that term. It reads
// the term both before and after Raft's state, because the term could change in between.
func (r *Replica) ledTerm() (uint64, bool) {
	term := r.Raft.CurrentTerm()
	return term, r.Raft.State() == raft.Leader && r.Raft.CurrentTerm() == term
}

// leaderState is the state that the timer loop, Replica.watch, keeps while this server is the
// leader.
type leaderState struct {
	term  uint64
	began time.Time
}

// lead runs a leader's timers: it sends heartbeats, and steps down if this server has lost contact
// with a majority of voters. It returns the time at which lead should be called again.
func (r *Replica) lead(l *leaderState, term uint64) time.Time {
	if l.term != term {
		*l = leaderState{term, time.Now()}
	}
	servers := r.Raft.GetConfiguration().Configuration().Servers
	for _, s := range servers {
		if s.ID != r.id() {
			r.startUnlessRunning(&r.transport.contact(s.ID).heartbeatPending, func() { r.sendHeartbeat(s, term) })
		}
	}
	if !r.hasQuorumContact(l, servers) {
		// We seem to have lost contact with a majority. Yield to the other goroutines and then check
		// again, because they may be about to deliver responses.
		r.cfg.Lag.Measure(time.Now())
		if !r.hasQuorumContact(l, servers) {
			r.Resign(term)
		}
	}
	return base.NextTick(HeartbeatInterval)
}

// startUnlessRunning runs f in the background, unless an earlier call with the same flag is still
// running.
func (r *Replica) startUnlessRunning(running *atomic.Bool, f func()) {
	if !running.Swap(true) {
		// This goroutine can't leak, because every task that is started here returns once its RPCs time
		// out or the transport closes.
		r.cfg.Spawner.GoIn(&r.watching, func() {
			defer running.Store(false)
			f()
		})
	}
}

// sendHeartbeat sends one heartbeat for the given term and waits for the response. It first yields
// to the other goroutines, so that an overloaded leader's heartbeats are as late as the rest of its
// work. Healthy followers can then notice the overload and elect another leader.
func (r *Replica) sendHeartbeat(to raft.Server, term uint64) {
	r.cfg.Lag.Measure(time.Now())
	req := &raft.AppendEntriesRequest{RPCHeader: r.header(), Term: term}
	var resp raft.AppendEntriesResponse
	err := r.transport.heartbeat(to.ID, to.Address, req, &resp)
	if err == nil && resp.Term > term {
		r.enterTerm(resp.Term)
	}
}

// hasQuorumContact reports whether a majority of voters have responded to this leader recently.
func (r *Replica) hasQuorumContact(l *leaderState, servers []raft.Server) bool {
	voters, answering := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		heard, _ := r.transport.contactWith(s.ID, l.term)
		silence := min(time.Since(heard), time.Since(l.began))
		if s.ID == r.id() || silence < r.responseTimeout(s.ID) {
			answering++
		}
	}
	return answering > voters/2
}

// HasRefused reports whether a heartbeat to the given server failed with "connection refused"
// during the given term, and the server hasn't responded since.
func (r *Replica) HasRefused(server wire.UUID, term uint64) bool {
	return r.transport.contact(raft.ServerID(server.String())).refusedIn.Load() == term
}

// ResponseTimeout returns how long a leader waits for a response from server before considering it
// unresponsive.
func (r *Replica) ResponseTimeout(server wire.UUID) time.Duration {
	return r.responseTimeout(raft.ServerID(server.String()))
}

func (r *Replica) responseTimeout(id raft.ServerID) time.Duration {
	roundTrip := time.Duration(r.transport.contact(id).roundTrip.Load())
	return 2*SuspectAfter + r.cfg.Lag.Extension(2*callHops) + 2*roundTrip
}

// Resign makes this server step down if it is still the leader in the given term. It does not
// block.
func (r *Replica) Resign(term uint64) {
	if now, leads := r.ledTerm(); leads && now == term {
		r.cfg.Logger.Debug("most voters are silent, or no successor took over: this server resigns", "term", term)
		r.startUnlessRunning(&r.resigning, func() { r.enterTerm(term + 1) })
	}
}

// enterTerm makes this server a follower in the given term, unless it has already reached that
// term. Raft has no method for this, but a vote request with a higher term has the same effect, so
// the server sends one to itself.
func (r *Replica) enterTerm(term uint64) {
	_ = r.validator.deliver(r.unwinnableVoteRequest(term)) // fails only if Raft stops
}

// unwinnableVoteRequest returns a request that makes Raft advance to term and then deny the vote,
// because the request claims an empty log. With term 0, it has no effect.
func (r *Replica) unwinnableVoteRequest(term uint64) *raft.RequestVoteRequest {
	return &raft.RequestVoteRequest{RPCHeader: r.header(), Term: term, LeadershipTransfer: true}
}

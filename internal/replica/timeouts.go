package replica

import (
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// Fault (hazard 36): Raft's timeouts must be short, so that a silent leader is replaced soon. They
// must also be long, or a busy process takes its own delay for the silence of the others, and each
// leader steps down at once. A running server cannot change Raft's lease, and all timeouts are tied
// to it.
//
// Repair: Raft's timeouts are long and only a fallback. The replica itself sends the heartbeats and
// decides when a server is silent, and this process's base.Lag extends those timeouts. A leader
// resigns when most voters are silent. A follower campaigns when its leader is silent
// (campaign.go).
//
// Raft's safety does not depend on either decision, because both only give Raft messages that
// another server could have sent. The long lease of Raft does no harm, because no grant relies on
// it: only a commit proves leadership.

const (
	// HeartbeatInterval is the time between two heartbeats. It must stay well below 300 ms, because a
	// follower of release v0.1.0 waits only that long.
	HeartbeatInterval = 200 * time.Millisecond
	// SuspectAfter is the silence after which a follower without lag suspects its leader. A leader
	// waits twice as long for its followers. It does not grow with SessionTTL, and is short because an
	// election must fit several times into the shortest SessionTTL (2 s).
	SuspectAfter = 5 * HeartbeatInterval / 2
	// raftTimeout is Raft's own lease, heartbeat timeout and election timeout.
	raftTimeout = base.MaxExtension

	// callHops is the lag that a call to another server may cost: one hop for the request and one for
	// the answer, and as much again because the processes differ.
	callHops = 4
	// heartbeatHops is the lag between two heartbeats. The leader waits for the answer to the first,
	// and then for its other goroutines.
	heartbeatHops = callHops + 1
)

// watch leads or follows, as Raft's state demands. It returns when the replica stops.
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
		// A time that has passed means "at once". The lag counts only from the start of the wait.
		if now := time.Now(); due.Before(now) {
			due = now
		}
	}
}

// ledTerm returns Raft's term, and whether this server is its leader. It reads the term twice,
// because Raft may enter another term between the reads of the term and the state.
func (r *Replica) ledTerm() (uint64, bool) {
	term := r.Raft.CurrentTerm()
	return term, r.Raft.State() == raft.Leader && r.Raft.CurrentTerm() == term
}

// leaderState is what watch remembers about the term that this server leads.
type leaderState struct {
	term  uint64
	began time.Time
}

// lead sends the heartbeats that are due, or resigns. It returns when to call it again.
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
	if !r.hearsMajority(l, servers) {
		// Look again after the other goroutines have run, because they may hold the answers.
		r.cfg.Lag.Measure(time.Now())
		if !r.hearsMajority(l, servers) {
			r.Resign(term)
		}
	}
	return base.NextTick(HeartbeatInterval)
}

// startUnlessRunning runs f in the background, unless an earlier call with the same flag still
// runs.
func (r *Replica) startUnlessRunning(running *atomic.Bool, f func()) {
	if !running.Swap(true) {
		// Each f ends with the timeout of a call, or with the transport.
		r.cfg.Spawner.GoIn(&r.watching, func() {
			defer running.Store(false)
			f()
		})
	}
}

// sendHeartbeat sends one heartbeat of term, and waits for the answer. It first lets the other
// goroutines run, so that the heartbeats of a busy leader are as late as its other work. Followers
// that are not busy then replace that leader.
func (r *Replica) sendHeartbeat(to raft.Server, term uint64) {
	r.cfg.Lag.Measure(time.Now())
	req := &raft.AppendEntriesRequest{RPCHeader: r.header(), Term: term}
	var resp raft.AppendEntriesResponse
	err := r.transport.heartbeat(to.ID, to.Address, req, &resp)
	if err == nil && resp.Term > term {
		r.enterTerm(resp.Term)
	}
}

// hearsMajority reports whether most voters have answered this leader lately.
func (r *Replica) hearsMajority(l *leaderState, servers []raft.Server) bool {
	voters, answering := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		heard, _ := r.transport.contactWith(s.ID, l.term)
		silence := min(time.Since(heard), time.Since(l.began))
		if s.ID == r.id() || silence < r.patience(s.ID) {
			answering++
		}
	}
	return answering > voters/2
}

// HasRefused reports whether the port of server was closed at a heartbeat of term, and the server
// has not answered since.
func (r *Replica) HasRefused(server wire.UUID, term uint64) bool {
	return r.transport.contact(raft.ServerID(server.String())).refusedIn.Load() == term
}

// Patience returns how long a leader waits for an answer of server before it counts it as silent.
func (r *Replica) Patience(server wire.UUID) time.Duration {
	return r.patience(raft.ServerID(server.String()))
}

func (r *Replica) patience(id raft.ServerID) time.Duration {
	roundTrip := time.Duration(r.transport.contact(id).roundTrip.Load())
	return 2*SuspectAfter + r.cfg.Lag.Extension(2*callHops) + 2*roundTrip
}

// Resign makes this server a follower if it still leads term. It does not block.
func (r *Replica) Resign(term uint64) {
	if now, leads := r.ledTerm(); leads && now == term {
		r.cfg.Logger.Debug("most voters are silent, or no successor took over: this server resigns", "term", term)
		r.startUnlessRunning(&r.resigning, func() { r.enterTerm(term + 1) })
	}
}

// enterTerm makes this server a follower in term, unless it has reached that term. Raft has no
// method for that, so enterTerm asks it for a vote in that term.
func (r *Replica) enterTerm(term uint64) {
	_ = r.validator.deliver(r.hopelessRequest(term)) // fails only if Raft stops
}

// hopelessRequest returns a request that makes Raft enter term, and then refuse its vote, because
// the request describes an empty log. The term 0 changes nothing.
func (r *Replica) hopelessRequest(term uint64) *raft.RequestVoteRequest {
	return &raft.RequestVoteRequest{RPCHeader: r.header(), Term: term, LeadershipTransfer: true}
}

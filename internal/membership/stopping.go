package membership

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// A process that starts shutting down has only its termination grace period left, and draining its
// requests may use most of that. It therefore notifies the leader immediately, and the planner
// moves its vote to a process that is staying.
//
// The notification uses the session's connection rather than gossip. Many processes often stop at
// the same time, and the leader needs to know about all of them before it chooses the next voters.

// stoppingFor is the minimum time the leader remembers that a process is stopping. It outlasts any
// normal shutdown.
const stoppingFor = 10 * time.Minute

// findLeaderWithin is how long a healthy process may need to connect to a new leader. Its first
// call can take over 3 s to time out.
const findLeaderWithin = 4 * time.Second

// BeginStop marks this process as stopping, and reports whether this is the first call. The node
// then runs AnnounceStop.
func (mg *Manager) BeginStop() (first bool) { return !mg.stopping.Swap(true) }

// Stopping reports whether BeginStop was called.
func (mg *Manager) Stopping() bool { return mg.stopping.Load() }

// AnnounceStop notifies the current leader, and each later one, that this process is shutting down.
// It returns when ctx is done.
func (mg *Manager) AnnounceStop(ctx context.Context) {
	var told *rpc.Conn
	for {
		changed := mg.host.Changed()
		if conn := mg.peers.LeaderConn(); conn != nil && conn != told {
			told = conn
			// Ignore errors. If the connection closed, we resend on the next one. If the leader's release
			// doesn't support the call, the vote moves later, during Leave.
			_, _ = conn.Call(ctx, wire.CallStopping, wire.EncodeUUID(mg.cfg.Instance))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// NoteStopping handles wire.CallStopping.
func (mg *Manager) NoteStopping(term *leader.Term, instance wire.UUID) {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.stopping.note(instance, stoppingFor)
}

// mayHaveUnreportedStop reports whether server could be stopping without this leader's knowledge. A
// new leader only finds that out once the server has connected to it, so until then the lack of a
// notification means nothing. The previous leader is the typical case, because it has usually
// stepped down in order to stop.
//
// A server that never connects must not block a handover, so the doubt ends when the server has had
// time for one failed attempt and one that succeeds.
func (mg *Manager) mayHaveUnreportedStop(term *leader.Term, server wire.UUID) bool {
	backoff := mg.peers.Backoff()
	if time.Since(term.Began) >= findLeaderWithin+2*backoff {
		return false
	}
	m, _ := gossip.LatestInstance(server, mg.peers.Gossip.Members())
	since, isConnected := mg.host.ConnectedSince(term, m.Instance)
	return !isConnected || time.Since(since) < base.RoundTrip+backoff
}

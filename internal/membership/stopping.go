package membership

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// A process that begins to stop has only its grace period left, and its requests may use most of
// that. So it tells the leader at once, and the planner gives its vote to a process that stays.
//
// The news goes over the session's connection, and not by gossip. Many processes often stop at the
// same moment, and the leader must know them all before it chooses the next voters.

// stoppingFor is how long the leader remembers such news, at least. It outlasts any usual stop.
const stoppingFor = 10 * time.Minute

// BeginStop marks this process as stopping, and reports whether this is the first call. The node
// then runs AnnounceStop.
func (mg *Manager) BeginStop() (first bool) { return !mg.stopping.Swap(true) }

// Stopping reports whether BeginStop was called.
func (mg *Manager) Stopping() bool { return mg.stopping.Load() }

// AnnounceStop tells each leader to which the session connects that this process stops. It returns
// when ctx ends.
func (mg *Manager) AnnounceStop(ctx context.Context) {
	var told *rpc.Conn
	for {
		changed := mg.host.Changed()
		if conn := mg.peers.LeaderConn(); conn != nil && conn != told {
			told = conn
			// The call fails if the connection ends, and the next one repeats it. It also fails if the
			// leader's release does not know it, and the vote then moves at Leave.
			_, _ = conn.Call(ctx, wire.CallStopping, wire.EncodeUUID(mg.cfg.Instance))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// NoteStopping answers wire.CallStopping.
func (mg *Manager) NoteStopping(term *leader.Term, instance wire.UUID) {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.stopping.note(instance, stoppingFor)
}

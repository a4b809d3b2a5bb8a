package peers

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// When a leader dies, all processes connect to the next one at once, and wait in its queue. A
// process that gives up there, or also tries a relay or a probe, adds handshakes to the same queue.
// Then more processes give up, and the queue never empties.
//
// So a process whose connection a server's machine has accepted waits for its turn, and dials
// nothing else meanwhile. The wait has a limit, because the machine of a paused process accepts
// connections too. News of another leader is followed at once.

// queueTimePerMember is what one member may cost a leader that gets a tenth of a core.
const queueTimePerMember = 20 * time.Millisecond

// queueTime returns how long a call waits for its turn. It does not fall while a call waits,
// because the estimate dips when a client becomes a standby, and the queue stays as long.
func (ps *Peers) queueTime() time.Duration {
	wait := ps.estimateQueueTime()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, atItsStart := range ps.attempts {
		wait = max(wait, atItsStart)
	}
	return wait
}

// estimateQueueTime follows the size of the fleet. It leaves the session time for another call.
func (ps *Peers) estimateQueueTime() time.Duration {
	size := ps.Gossip.Size()
	if ps.Gossip.Partial() { // the fleet may have grown since this client has heard its size
		size = max(size, assumedClusterSize)
	}
	// A few processes can also swamp a starved leader, if each dials it again and again.
	wait := max(time.Duration(size)*queueTimePerMember, base.CallTimeout)
	return min(wait, mux.HandshakeTimeout, ps.cfg.SessionTTL/2)
}

// lastChance returns when the session of sink has just enough time left to ask two more members and
// to renew. The result is zero or past if there is no session.
func (ps *Peers) lastChance(sink wire.Sink) time.Time {
	session, ok := sink.(wire.DeadlineSink)
	if !ok {
		return time.Time{}
	}
	return time.Now().Add(session.TimeLeft() - ps.cfg.SessionTTL/6)
}

// QueueDelay returns the time by which to delay other dials for a missing leader. It is zero unless
// a search waits in the queue of a server, or for a handover.
func (ps *Peers) QueueDelay() time.Duration {
	ps.mu.Lock()
	isQueued := false
	for a := range ps.attempts {
		isQueued = isQueued || a.accepted.Load()
	}
	ps.mu.Unlock()
	if !isQueued {
		return ps.HandoverDelay()
	}
	return max(ps.queueTime(), ps.HandoverDelay())
}

// attempt is the state of one call that its caller and its dial share through the context.
type attempt struct {
	accepted atomic.Bool   // the server's machine has accepted the direct connection
	named    atomic.Bool   // another member has named the server as the leader
	gone     atomic.Bool   // the server is not at its address, so only a relay could still reach it
	onGone   chan struct{} // is woken when gone is set; may be nil
}

// trackAttempt makes a count for queueTime and QueueDelay until end is called.
func (ps *Peers) trackAttempt(a *attempt) (end func()) {
	wait := ps.estimateQueueTime()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.attempts[a] = wait
	return func() {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		delete(ps.attempts, a)
	}
}

type attemptKey struct{}

func withAttempt(ctx context.Context, a *attempt) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// attemptOf returns the attempt of ctx, or else a new one.
func attemptOf(ctx context.Context) *attempt {
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok {
		return a
	}
	return &attempt{}
}

// TrackConnects wraps the dial function of the mux. Peers can then tell a busy server, whose
// machine accepts the connection, from an unreachable one.
func TrackConnects(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		nc, err := dial(ctx, addr)
		if err == nil {
			attemptOf(ctx).accepted.Store(true)
		}
		return nc, err
	}
}

// WatchConnect returns a context for one dial. connected reports whether the machine has accepted
// the connection, also if the handshake has then failed.
func WatchConnect(ctx context.Context) (_ context.Context, connected func() bool) {
	var a attempt
	return withAttempt(ctx, &a), a.accepted.Load
}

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

// When a leader dies, every process connects to the next one simultaneously and waits in its accept
// queue. A process that times out and redials, or that also tries a relay or a probe, adds more
// handshakes to the same queue. That makes more processes time out, and the queue never drains.
//
// To avoid this, once a server's kernel has accepted a connection, the process waits for its turn
// and dials nothing else. The wait is bounded, because the kernel also accepts connections for a
// paused process. If the process hears of a different leader, it dials that one immediately.

// queueTimePerMember estimates how long a leader that has only a tenth of a CPU core needs to
// handle one member's new connection.
const queueTimePerMember = 20 * time.Millisecond

// queueTime returns how long a call should wait for a busy server to start serving a connection
// that the server's kernel has already accepted.
//
// It returns the largest of the current estimate and the estimates that pending calls started with.
// The current estimate alone can dip when this process turns from a client into a standby, even
// though the server is just as busy.
func (ps *Peers) queueTime() time.Duration {
	wait := ps.estimateQueueTime()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, atItsStart := range ps.attempts {
		wait = max(wait, atItsStart)
	}
	return wait
}

// estimateQueueTime estimates how long a server needs to work through its new connections if every
// process dials it at the same time. The result is capped so that the session has time left for
// another call.
func (ps *Peers) estimateQueueTime() time.Duration {
	size := ps.Gossip.Size()
	if ps.Gossip.Partial() { // a client's estimate of the cluster size may be outdated and too low
		size = max(size, assumedClusterSize)
	}
	// Wait at least CallTimeout. Even a few processes can swamp a CPU-starved leader if they keep
	// redialing.
	wait := max(time.Duration(size)*queueTimePerMember, base.CallTimeout)
	return min(wait, mux.HandshakeTimeout, ps.cfg.SessionTTL/2)
}

// lastChance returns the time at which the session will have just enough time left to ask two more
// members who the leader is, and then renew. If there is no session, the result is zero or in the
// past.
func (ps *Peers) lastChance(sink wire.Sink) time.Time {
	session, ok := sink.(wire.DeadlineSink)
	if !ok {
		return time.Time{}
	}
	return time.Now().Add(session.TimeLeft() - ps.cfg.SessionTTL/6)
}

// QueueDelay returns how long to postpone any additional dials that look for a missing leader, so
// that they don't add to a busy server's load. It is zero unless the search for the leader is
// already waiting, either for a server whose kernel has accepted the connection or for an announced
// leadership transfer.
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

// attempt records the progress of one attempt to call a server. The caller and the dialer share it
// through the context.
type attempt struct {
	accepted atomic.Bool   // the server's kernel accepted the direct connection
	named    atomic.Bool   // another member reported this server as the leader
	gone     atomic.Bool   // the server isn't at its address, so only a relay could reach it
	onGone   chan struct{} // signalled when the gone flag is set; may be nil
}

// trackAttempt registers the attempt as a pending call, which queueTime and QueueDelay take into
// account until the returned function is called.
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

// attemptOf returns the attempt stored in ctx, or a new one if there is none.
func attemptOf(ctx context.Context) *attempt {
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok {
		return a
	}
	return &attempt{}
}

// TrackConnects wraps the mux's dial function to record when the connection is accepted. This lets
// Peers distinguish a busy server, whose kernel still accepts connections, from an unreachable one.
func TrackConnects(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		nc, err := dial(ctx, addr)
		if err == nil {
			attemptOf(ctx).accepted.Store(true)
		}
		return nc, err
	}
}

// WatchConnect returns a context for one dial, and a function that reports whether the remote
// kernel accepted the connection, even if the handshake then failed.
func WatchConnect(ctx context.Context) (_ context.Context, connected func() bool) {
	var a attempt
	return withAttempt(ctx, &a), a.accepted.Load
}

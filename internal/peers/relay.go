package peers

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// maxRelayed is how many connections a process will relay concurrently.
	maxRelayed = 256
	// relayDialTimeout bounds a relay's dial to the target server. Most processes that request a relay
	// give up before this timeout.
	relayDialTimeout = time.Second
)

var (
	errRelayBusy  = &rpc.RemoteError{Text: fmt.Sprintf("this process already relays %d connections", maxRelayed), Code: wire.CallErrLimit}
	errRelayEnded = errors.New("this process has stopped relaying")
)

// Relay dials server and then forwards all of c's traffic to it. The caller's name is only used for
// logging. Relaying stops as soon as the leaving channel signals that this process is leaving the
// cluster, so that the remote caller has time to find another route.
func (ps *Peers) Relay(ctx context.Context, c *rpc.Conn, server wire.UUID, caller string, leaving <-chan struct{}) error {
	if !ps.tryAcquireRelay() {
		return errRelayBusy
	}
	ctx, cancel := context.WithTimeout(ctx, relayDialTimeout)
	w := ps.dialServer(ctx, server)
	cancel()
	if w.err != nil {
		ps.releaseRelay()
		if provesGone(w.err) {
			return &rpc.RemoteError{Text: w.err.Error(), Code: wire.CallErrServerGone}
		}
		return w.err
	}
	far := c.Splice(w.stream)
	started := ps.host.Go(func() { ps.watchRelay(c, far, leaving) }) // exits when the relay stops
	if !started {
		far.Close()
		ps.releaseRelay()
		return errRelayEnded
	}
	ps.logger.Debug("relaying a connection", "for", caller, "server", server)
	return nil
}

// watchRelay closes both connections when either one closes, or when this process leaves or stops.
func (ps *Peers) watchRelay(near, far *rpc.Conn, leaving <-chan struct{}) {
	defer ps.releaseRelay()
	select {
	case <-near.Done():
	case <-far.Done():
	case <-leaving:
	case <-ps.ctx.Done():
	}
	near.Fail(errRelayEnded)
	far.Close()
}

// tryAcquireRelay reserves one of the maxRelayed slots, and reports whether one was free.
func (ps *Peers) tryAcquireRelay() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.relayed >= maxRelayed {
		return false
	}
	ps.relayed++
	return true
}

// releaseRelay frees a slot reserved by tryAcquireRelay.
func (ps *Peers) releaseRelay() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.relayed--
}

// Relayed returns how many connections this process is currently relaying.
func (ps *Peers) Relayed() int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.relayed
}

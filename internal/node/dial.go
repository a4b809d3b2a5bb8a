package node

import (
	"context"
	"net"
	"net/http/httptrace"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// A process may advertise a host name. After a leader change, its peers need new connections before
// their sessions expire, and a few slow lookups would use up that time. So if a lookup is slow or
// fails, we also dial the IP address that gossip has for the process.
//
// The name takes precedence, because gossip's address is only what the name meant to its owner at
// startup. The name may have moved since, have several addresses, or lead through a proxy.

// slowLookupAfter is how long a lookup may take before we also dial gossip's address. It leaves
// most of base.ProbeTimeout for the connection.
const slowLookupAfter = 100 * time.Millisecond

// dialer opens raw connections, and doesn't depend on DNS to reach a process that gossip knows.
type dialer struct {
	// connect dials a host:port. Like a net.Dialer, it reports its lookup to the context's trace.
	connect func(ctx context.Context, addr string) (net.Conn, error)
	// gossipAddr returns the IP:port of the process that advertises addr.
	gossipAddr func(addr string) (_ string, ok bool)
	slowAfter  time.Duration // slowLookupAfter, except in tests
	spawner    *base.Spawner
}

// dial connects to addr. If that fails, it returns the error from dialing addr itself, even if
// gossip's address refused the connection: callers take a refusal to mean that no process is
// running at addr.
func (d dialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr) // connect reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || !peers.AllowsFallback(ctx) {
		return d.connect(ctx, addr)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var resolved atomic.Bool
	trace := &httptrace.ClientTrace{DNSDone: func(lookup httptrace.DNSDoneInfo) { resolved.Store(lookup.Err == nil) }}
	nameDialed := make(chan struct{})

	var fallback net.Conn
	var fallbackErr error
	var wg base.WaitGroup
	d.spawner.GoIn(&wg, func() { // exits when ctx is done, at the latest
		select {
		case <-time.After(d.slowAfter):
		case <-nameDialed:
		}
		if resolved.Load() || ctx.Err() != nil {
			return
		}
		if ip, ok := d.gossipAddr(addr); ok {
			fallback, fallbackErr = d.connect(ctx, ip)
		}
		if fallback != nil {
			cancel()
		}
	})
	conn, err := d.connect(httptrace.WithClientTrace(ctx, trace), addr)
	if err == nil || resolved.Load() {
		cancel()
	}
	close(nameDialed)
	wg.Wait()

	switch {
	case err == nil && fallback != nil:
		fallback.Close()
	case fallback != nil:
		return fallback, nil
	case err != nil && mux.OutOfFiles(fallbackErr):
		return nil, fallbackErr // a lookup's error hides this cause, which the mux can remedy
	}
	return conn, err
}

package discovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// MaxLookup is the longest time for a lookup of the seeds. It outlasts the five seconds after which
// most resolvers try their second name server.
const MaxLookup = 6 * time.Second

// Seeds returns a function that collects gossip addresses from configured and discover
// concurrently. After a partial failure, the function returns both the addresses that it found and
// an error.
// A call of discover may outlive its caller, until MaxLookup has passed or lifetime ends.
func Seeds(lifetime context.Context, configured []string, discover func(context.Context) ([]string, error), names Resolver) func(context.Context) ([]string, error) {
	peers := func(ctx context.Context) ([]string, error) { return Resolve(ctx, configured, names) }
	if addrs, ok := literalAddrs(configured); ok {
		peers = func(context.Context) ([]string, error) { return addrs, nil }
	}
	if discover == nil {
		return peers
	}
	d := &discoverer{lifetime: lifetime, discover: discover}
	return func(ctx context.Context) ([]string, error) {
		var static []string
		var err error
		looked := make(chan struct{})
		go func() { // ends with the lookups; awaited below
			defer close(looked)
			static, err = peers(ctx)
		}()
		found, derr := d.found(ctx)
		more, rerr := Resolve(ctx, found, names)
		if derr = errors.Join(derr, rerr); derr != nil {
			derr = fmt.Errorf("Config.Discover: %w", derr)
		}
		<-looked
		return slices.Concat(static, more), errors.Join(err, derr)
	}
}

// discoverer runs at most one call of Config.Discover at a time, because the user's function may
// ignore its context and never return.
type discoverer struct {
	lifetime context.Context
	discover func(context.Context) ([]string, error)

	mu      sync.Mutex  // guards pending
	pending *discovered // nil if no call is pending
}

// discovered is the result of one call. All waiting callers share it.
type discovered struct {
	done  chan struct{} // closed when the other fields are set
	peers []string
	err   error
}

// found waits for the result of Discover until ctx ends. If Discover has not returned by then, the
// next call of found waits for the same result.
func (d *discoverer) found(ctx context.Context) ([]string, error) {
	d.mu.Lock()
	a := d.pending
	if a == nil {
		a = &discovered{done: make(chan struct{})}
		d.pending = a
		go func() { // ends when the user's function returns, which the Cluster cannot force
			defer close(a.done)
			// Later callers share this call, so the deadline of the first one must not end it.
			ctx, cancel := context.WithTimeout(d.lifetime, MaxLookup)
			defer cancel()
			a.peers, a.err = d.discover(ctx)
		}()
	}
	d.mu.Unlock()
	select {
	case <-a.done:
		d.mu.Lock()
		if d.pending == a {
			d.pending = nil
		}
		d.mu.Unlock()
		return a.peers, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("it has not come back: %w", ctx.Err())
	}
}

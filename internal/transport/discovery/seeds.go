package discovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// MaxLookup is the longest time for a lookup of the seeds. It outlasts the five seconds after which
// most resolvers try their second name server. If a lookup takes longer, its last result counts.
// Without one, the roll call fails.
const MaxLookup = 6 * time.Second

// Listing says where other processes may run. Its users must not modify it.
type Listing struct {
	Addrs []string // the addresses of Peers, and then those of Discover
	// Fixed has the addresses that are the only IPv4 or the only IPv6 result of an entry of Peers,
	// other than an SRV name. Such an entry is taken to name one machine, whether or not its process
	// runs.
	Fixed map[string]bool
	// Literal has the addresses that Peers gives without a lookup, so that no cache can outdate them.
	Literal map[string]bool
	// FromFailedLookup has the addresses that only the cached result of a failed lookup lists.
	FromFailedLookup map[string]bool
	// Unknown has the error of each lookup that has failed and has no earlier result.
	Unknown []string
}

// Seeds returns a function that looks up configured and calls discover, concurrently. A name that
// does not exist lists nothing. Any other lookup that fails without a result keeps its last result,
// and so does an SRV name if the lookup of one of its targets fails in this way.
// The function returns the Listing together with all errors, and is safe for concurrent use.
// A call of discover may outlive its caller, until MaxLookup has passed or lifetime ends.
func Seeds(lifetime context.Context, spawner *base.Spawner, configured []string, discover func(context.Context) ([]string, error), names Resolver) func(context.Context) (Listing, error) {
	static := &source{spawner: spawner, names: names}
	dynamic := &source{spawner: spawner, names: names}
	peers := func(ctx context.Context) (l Listing, err error) {
		r, err := static.resolve(ctx, configured)
		l = Listing{Addrs: flatten(r.found), Fixed: fixedAmong(configured, r.found), FromFailedLookup: setOf(r.kept), Unknown: r.unknown}
		l.Literal = make(map[string]bool)
		for i, addrs := range r.found {
			if !isName(configured[i]) && len(addrs) > 0 {
				l.Literal[addrs[0].String()] = true
			}
		}
		return l, err
	}
	if !slices.ContainsFunc(configured, isName) { // the result cannot change
		l, err := peers(lifetime)
		peers = func(context.Context) (Listing, error) { return l, err }
	}
	if discover == nil {
		return peers
	}
	d := &discoverer{spawner: spawner, lifetime: lifetime, discover: discover}
	return func(ctx context.Context) (l Listing, err error) {
		var looked base.WaitGroup
		spawner.GoIn(&looked, func() {
			defer spawner.Catch(&err)
			l, err = peers(ctx)
		})
		given, age, derr := d.latest(ctx)
		r, rerr := dynamic.resolve(ctx, given)
		switch age {
		case noResult:
			r.unknown = []string{"Config.Discover: " + derr.Error()}
		case keptResult:
			r.kept = r.found
		}
		derr = errors.Join(derr, rerr)
		if derr != nil {
			derr = fmt.Errorf("Config.Discover: %w", derr)
		}
		looked.Wait()
		l.Addrs = slices.Concat(l.Addrs, flatten(r.found))
		l.Unknown = slices.Concat(l.Unknown, r.unknown)
		kept := setOf(r.kept) // a new map, because that of l may be shared
		maps.Copy(kept, l.FromFailedLookup)
		l.FromFailedLookup = kept
		return l, errors.Join(err, derr)
	}
}

func setOf(found [][]netip.AddrPort) map[string]bool {
	set := make(map[string]bool)
	for _, addr := range flatten(found) {
		set[addr] = true
	}
	return set
}

func isName(peer string) bool {
	_, err := netip.ParseAddrPort(peer)
	return err != nil
}

// fixedAmong returns Listing.Fixed. found has the addresses of each of peers.
func fixedAmong(peers []string, found [][]netip.AddrPort) map[string]bool {
	fixed := make(map[string]bool)
	for i, addrs := range found {
		perFamily := make(map[bool]int, 2)
		for _, ap := range addrs {
			perFamily[ap.Addr().Is4()]++
		}
		for _, ap := range addrs {
			if perFamily[ap.Addr().Is4()] == 1 && !isService(peers[i]) {
				fixed[ap.String()] = true
			}
		}
	}
	return fixed
}

// source resolves one list of peers again and again, and remembers the last result of each name.
type source struct {
	spawner *base.Spawner
	names   Resolver

	mu   sync.Mutex // guards last
	last map[string][]netip.AddrPort
}

// resolved is the result of source.resolve.
type resolved struct {
	found   [][]netip.AddrPort // the addresses of each peer
	kept    [][]netip.AddrPort // see Listing.FromFailedLookup
	unknown []string           // see Listing.Unknown
}

// resolve looks peers up. A malformed peer lists nothing.
func (s *source) resolve(ctx context.Context, peers []string) (resolved, error) {
	found, failed, err := resolveEach(ctx, s.spawner, peers, s.names)
	r := resolved{found: found}
	s.mu.Lock()
	defer s.mu.Unlock()
	last := make(map[string][]netip.AddrPort)
	for i, peer := range peers[:len(found)] {
		if !isName(peer) || CheckPeer(peer) != nil {
			continue
		}
		hasAllAddrs := len(found[i]) > 0 && !errors.As(failed[i], new(incompleteError))
		if hasAllAddrs || isAbsent(failed[i]) {
			last[peer] = found[i]
		} else if earlier, known := s.last[peer]; known {
			last[peer] = earlier
			found[i] = slices.Concat(earlier, found[i])
			r.kept = append(r.kept, earlier)
		} else {
			r.unknown = append(r.unknown, fmt.Sprintf("peer %q: %v", peer, failed[i]))
		}
	}
	s.last = last
	return r, err
}

// discoverer runs at most one call of Config.Discover at a time, because the user's function may
// ignore its context and never return.
type discoverer struct {
	spawner  *base.Spawner
	lifetime context.Context
	discover func(context.Context) ([]string, error)

	mu      sync.Mutex  // guards the fields below
	pending *discovered // nil if no call is pending
	last    []string    // the latest result
	known   bool        // a call has had a result
}

// resultAge says which call of Discover a list comes from.
type resultAge uint8

const (
	noResult   resultAge = iota // no call has worked
	keptResult                  // an earlier one
	newResult
)

// latest calls Discover. If that fails without a result, it returns the last result and the error.
func (d *discoverer) latest(ctx context.Context) ([]string, resultAge, error) {
	peers, err := d.found(ctx)
	peers = SplitLists(peers)
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil, len(peers) > 0, isAbsent(err):
		d.last, d.known = peers, true
		return peers, newResult, err
	case d.known:
		return d.last, keptResult, err
	}
	return nil, noResult, err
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
	a := d.call()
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

// call returns the pending call of Discover. If there is none, it begins one.
func (d *discoverer) call() *discovered {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pending != nil {
		return d.pending
	}
	a := &discovered{done: make(chan struct{})}
	d.pending = a
	d.spawner.Go(func() { // ends when the user's function returns, which the Cluster cannot force
		defer close(a.done)
		defer d.spawner.Catch(&a.err)
		// Later callers share this call, so the deadline of the first one must not end it.
		ctx, cancel := context.WithTimeout(d.lifetime, MaxLookup)
		defer cancel()
		a.peers, a.err = d.discover(ctx)
	})
	return a
}

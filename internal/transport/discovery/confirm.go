package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// Go's resolver tries a name with each search domain, but reports the error of only one attempt. If
// the domain that has the name answers SERVFAIL, the result is usually "no such host", which Seeds
// takes for an empty list. With StrictErrors, the resolver reports the failure instead. It also
// stops there, so a strict lookup can't replace the ordinary one: a single broken search domain
// would hide the names in all later ones.
//
// StrictErrors covers SERVFAIL, timeouts and socket errors, but not REFUSED. The C resolver ignores
// it. We don't switch to Go's resolver, because it may not know the system's name servers.

// confirmAfter is how long the ordinary lookup may run before the strict one starts beside it. If
// the first name server is down, each takes five seconds, and both must fit into MaxLookup.
const confirmAfter = 500 * time.Millisecond

// ConfirmAbsence returns a resolver that is like r, but only reports "not found" if a strict lookup
// agrees. A nil r means the system resolver. A simulated resolver offers strict lookups through a
// method Strict() Resolver. Any other kind is returned unchanged.
func ConfirmAbsence(spawner *base.Spawner, r Resolver) Resolver {
	switch r := r.(type) {
	case nil:
		// The application may replace net.DefaultResolver, so read it for each lookup.
		return confirming{spawner, func() (_, _ Resolver) { return net.DefaultResolver, strictCopy(net.DefaultResolver) }}
	case *net.Resolver:
		return confirming{spawner, func() (_, _ Resolver) { return r, strictCopy(r) }}
	case interface {
		Resolver
		Strict() Resolver
	}:
		return confirming{spawner, func() (_, _ Resolver) { return r, r.Strict() }}
	}
	return r
}

// strictCopy returns a resolver with StrictErrors that asks the same name servers as r.
func strictCopy(r *net.Resolver) *net.Resolver {
	if r == nil { // equivalent to a zero Resolver
		return &net.Resolver{StrictErrors: true}
	}
	//nolint:forbidigo // only passes on how the application reaches DNS
	return &net.Resolver{StrictErrors: true, PreferGo: r.PreferGo, Dial: r.Dial}
}

// confirming is the Resolver that ConfirmAbsence returns.
type confirming struct {
	spawner   *base.Spawner
	resolvers func() (ordinary, strict Resolver)
}

func (c confirming) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return confirm(ctx, c, host, func(ctx context.Context, r Resolver) ([]netip.Addr, error) {
		return r.LookupNetIP(ctx, network, host)
	})
}

func (c confirming) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	type records struct {
		cname   string
		targets []*net.SRV
	}
	found, err := confirm(ctx, c, name, func(ctx context.Context, r Resolver) (records, error) {
		cname, targets, err := r.LookupSRV(ctx, service, proto, name)
		return records{cname, targets}, err
	})
	return found.cname, found.targets, err
}

// confirm returns the result of the ordinary lookup of name, or that of the strict lookup if the
// ordinary one reports "not found".
func confirm[T any](ctx context.Context, c confirming, name string, lookUp func(context.Context, Resolver) (T, error)) (T, error) {
	ordinary, strict := c.resolvers()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// An answer doesn't wait for the strict lookup to end, because LookupSRV ignores a cancellation
	// until its query times out.
	var wg base.WaitGroup
	var confirmed T
	var strictErr error
	missed := make(chan struct{})
	c.spawner.GoIn(&wg, func() { // exits when its lookup returns or ctx is done
		defer c.spawner.Catch(&strictErr)
		select {
		case <-missed:
		case <-time.After(confirmAfter):
		case <-ctx.Done():
			strictErr = ctx.Err()
			return
		}
		confirmed, strictErr = lookUp(ctx, strict)
	})
	if found, err := lookUp(ctx, ordinary); !isAbsent(err) {
		return found, err
	}
	close(missed)
	wg.Wait()
	switch {
	case strictErr == nil, isAbsent(strictErr):
		return confirmed, strictErr
	case strings.HasSuffix(name, "."):
		return confirmed, fmt.Errorf("%w (fix DNS, or remove the name if it is unused)", strictErr)
	}
	return confirmed, fmt.Errorf("%w (a search domain may be broken: remove the name if it is unused, or write it in full with a final dot)", strictErr)
}

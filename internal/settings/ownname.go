package settings

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// Gossip needs an IP address, so a process that advertises a host name must resolve that name. A
// platform may only publish it a few seconds after it starts the process.

// unresolvedName returns the host name in Advertise, unless gossip's address is known without it.
func (s *Settings) unresolvedName() (host string, ok bool) {
	host, _, err := discovery.SplitAddr(s.Advertise)
	_, notIP := netip.ParseAddr(host)
	return host, err == nil && notIP != nil && !s.ip.IsValid()
}

// awaitName resolves host into s.ipOfName. It retries until ctx is done.
func (s *Settings) awaitName(ctx context.Context, m discovery.Machine, host string) error {
	var repeats base.LogLimiter
	var cause error
	for {
		ip, err := lookUpOwnName(ctx, m, host)
		if err == nil {
			s.ipOfName = ip
			return nil
		}
		if cause == nil || ctx.Err() == nil { // an interrupted lookup says less than an earlier one
			cause = err
		}
		if repeats.Allow(time.Now()) {
			s.Logger.Info("waiting for the name in Advertise to resolve", "reason", err.Error())
		}
		select {
		case <-time.After(addressRetry):
		case <-ctx.Done():
			return fmt.Errorf("%w Config.Advertise %q: %w; correct the name, publish it in DNS, or use an IP address: %w",
				base.ErrInvalid, s.Advertise, cause, ctx.Err())
		}
	}
}

// lookUpOwnName returns the address of host that other machines are most likely to reach.
func lookUpOwnName(ctx context.Context, m discovery.Machine, host string) (netip.Addr, error) {
	ips, err := m.Lookup(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	if len(ips) == 0 {
		return netip.Addr{}, errors.New("the name has no addresses")
	}
	return slices.MinFunc(ips, func(a, b netip.Addr) int { return rank(a) - rank(b) }).Unmap(), nil
}

// rank orders a host's addresses by how likely they are to be reachable from other machines. Lower
// is better. The hosts file often maps a machine's own name to a loopback address.
func rank(a netip.Addr) int {
	a = a.Unmap()
	switch {
	case a.IsLoopback():
		return 2
	case a.Is6():
		return 1
	}
	return 0
}

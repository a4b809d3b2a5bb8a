package gossip

import (
	"context"
	"slices"

	"github.com/godistlock/distlock/internal/transport/discovery"
)

// A process may advertise a host name in Meta.Addr, but gossip only works with IP addresses. Never
// pass a name to memberlist: it would query the name server itself, bypassing Go's resolver, the
// hosts file and our timeouts.

// PacketAddrOf returns the IP:port of the latest process that advertises addr, unless that process
// has left. A Failed process counts, because it may only have been partitioned.
func (g *Gossip) PacketAddrOf(addr string) (_ string, ok bool) {
	if addr == g.cfg.Self.Addr {
		return g.Advertised().String(), true
	}
	return g.members.packetAddrOf(addr)
}

func (t *table) packetAddrOf(addr string) (_ string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var latest *row
	for _, r := range t.sorted {
		if r.Addr == addr && !r.superseded && (latest == nil || IsLaterInstance(r.Member, latest.Member)) {
			latest = r
		}
	}
	if latest == nil || latest.State == Left {
		return "", false
	}
	return latest.addr.String(), true
}

// resolve returns the IP:port addresses of the processes that advertise addrs. If a lookup fails,
// it adds the addresses from the member list, and also returns the error.
func (g *Gossip) resolve(ctx context.Context, addrs []string) ([]string, error) {
	found, err := discovery.Resolve(ctx, g.cfg.Spawner, addrs, g.cfg.Resolver)
	if err == nil {
		return found, nil
	}
	for _, addr := range addrs {
		if ip, ok := g.PacketAddrOf(addr); ok && !slices.Contains(found, ip) {
			found = append(found, ip)
		}
	}
	return found, err
}

package discovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// A process that listens on all addresses must tell the others one of them, and keeps that one for
// as long as it runs. The default route is a poor guide: it may lead into another network, and
// while a machine boots there is none. So the route to the peers decides.

// Surroundings is what a process has learned of the other processes before it opens its port.
type Surroundings struct {
	Listing
	LookupError error // why the lookup of Listing has failed, or nil
	// Answered says that the lookup or the witness has worked. So the network that the process needs
	// is up, even if the machine has no default route.
	Answered bool
}

// SoleAddr returns the address of a machine that has a default route and no other address. Its
// peers cannot change the choice, so they need no lookup.
func (m Machine) SoleAddr(bound netip.Addr) (_ netip.Addr, ok bool) {
	own, hasDefault := m.defaultSource(bound)
	all, err := m.Interfaces()
	hasOther := slices.ContainsFunc(all, func(ip netip.Addr) bool { return usable(ip, bound.Is6()) && ip.Unmap() != own })
	return own, hasDefault && err == nil && !hasOther
}

// AddrToward returns the address at which the peers in s reach a listener on the wildcard bound. An
// error says why the network may not be up yet. The address is then only a guess, or is invalid.
func (m Machine) AddrToward(bound netip.Addr, s Surroundings) (netip.Addr, error) {
	remote := beyondLoopback(s.Addrs)
	if ip, ok := m.sourceToward(bound, remote); ok {
		return ip, nil
	}
	byDefault, hasDefault := m.defaultSource(bound)
	switch {
	case len(remote) > 0:
		return byDefault, fmt.Errorf("the machine has no route to its peers, such as %s", remote[0])
	case hasDefault:
		return byDefault, nil
	}
	ip, err := m.Advertised(bound)
	switch {
	case err != nil:
		return netip.Addr{}, err
	case Loopback(ip) && (!s.Answered || s.LookupError != nil):
		return netip.Addr{}, errOnlyLoopback
	case Loopback(ip) && !slices.ContainsFunc(s.Addrs, isLocalhost):
		return ip, errOnlyLoopback
	case !s.Answered:
		return ip, errors.New("the machine has no default route, and knows no peer")
	}
	return ip, nil
}

var errOnlyLoopback = errors.New("the machine has no address but loopback")

// isLocalhost reports whether addr shows that the processes are meant to share this machine. Other
// loopback addresses do not, because Debian and Ubuntu resolve a machine's own name to 127.0.1.1.
func isLocalhost(addr string) bool {
	return strings.HasPrefix(addr, "127.0.0.1:") || strings.HasPrefix(addr, "[::1]:")
}

// defaultSource returns the source address of the default route, if peers can dial it.
func (m Machine) defaultSource(bound netip.Addr) (_ netip.Addr, ok bool) {
	ip, err := m.Outgoing()
	if err != nil || !usable(ip, bound.Is6()) {
		return netip.Addr{}, false
	}
	return ip.Unmap(), true
}

// maxRoutes bounds the routes that are looked up for one choice.
const maxRoutes = 256

// beyondLoopback returns up to maxRoutes hosts of addrs that other machines can have.
func beyondLoopback(addrs []string) (hosts []netip.Addr) {
	for _, addr := range addrs {
		ap, err := netip.ParseAddrPort(addr)
		if err == nil && !Loopback(ap.Addr()) && len(hosts) < maxRoutes {
			hosts = append(hosts, ap.Addr())
		}
	}
	return hosts
}

// sourceToward returns the source address of the most routes to peers. IPv4 comes first, so that
// all machines with both families choose the same one. Then comes an address that is listed itself,
// because the others dial it.
func (m Machine) sourceToward(bound netip.Addr, peers []netip.Addr) (_ netip.Addr, ok bool) {
	weights := make(map[netip.Addr]int)
	for _, peer := range peers {
		if source, err := m.Route(peer); err == nil && usable(source, bound.Is6()) {
			weights[source.Unmap()]++
		}
	}
	if len(weights) == 0 {
		return netip.Addr{}, false
	}
	for source, routes := range weights {
		// The route to itself is not enough, because that address may float between machines.
		if slices.Contains(peers, source) && routes > 1 {
			weights[source] += maxRoutes
		}
	}
	return slices.MinFunc(slices.Collect(maps.Keys(weights)), func(a, b netip.Addr) int {
		return cmp.Or(a.BitLen()-b.BitLen(), weights[b]-weights[a], a.Compare(b))
	}), true
}

// route queries the routing table: connecting a UDP socket chooses its local address and sends
// nothing.
func route(to netip.Addr) (netip.Addr, error) {
	const discardPort = 9
	//nolint:forbidigo // this only queries the routing table, and sends nothing
	c, err := net.Dial("udp", netip.AddrPortFrom(to, discardPort).String())
	if err != nil {
		return netip.Addr{}, err
	}
	defer func() { _ = c.Close() }()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr(), nil
}

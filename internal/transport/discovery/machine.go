package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Machine gives access to the machine's network configuration. Tests replace its functions.
type Machine struct {
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error) // resolves a host name
	// Outgoing returns the source address of the default route.
	Outgoing func() (netip.Addr, error)
	// Route returns the source address of the route to the given destination.
	Route func(to netip.Addr) (netip.Addr, error)
	// Interfaces returns the addresses of all interfaces that are up.
	Interfaces func() ([]netip.Addr, error)
}

// BindAddr returns the address to bind to for host. Like net.Listen, it uses a name's first
// address, preferring IPv4. An empty host means [::], the wildcard address.
func (m Machine) BindAddr(ctx context.Context, host string) (netip.Addr, error) {
	if host == "" {
		return netip.IPv6Unspecified(), nil
	}
	if strings.EqualFold(host, "localhost") { // RFC 6761; this works without a resolver
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip, nil
	}
	all, err := m.Lookup(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	if len(all) == 0 {
		return netip.Addr{}, fmt.Errorf("host name %q has no address", host)
	}
	for _, ip := range all {
		if ip.Unmap().Is4() {
			return ip.Unmap(), nil
		}
	}
	return all[0], nil
}

// AddrIn returns the machine's address in network. If the machine has several addresses there,
// AddrIn returns an error, unless the prefix names one of them, as 10.0.0.7/24 names 10.0.0.7.
func (m Machine) AddrIn(network netip.Prefix) (netip.Addr, error) {
	all, err := m.Interfaces()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("the machine's addresses cannot be listed (%w)", err)
	}
	var own, found []netip.Addr
	for _, ip := range all {
		ip = ip.Unmap()
		isDuplicate := slices.Contains(own, ip) // two interfaces may have one address
		needsZone := ip.Is6() && ip.IsLinkLocalUnicast()
		if isDuplicate || needsZone {
			continue
		}
		own = append(own, ip)
		if network.Contains(ip) {
			found = append(found, ip)
		}
	}
	switch {
	case len(found) == 0:
		return netip.Addr{}, fmt.Errorf("the machine has no address in that network, only %v", own)
	case len(found) == 1:
		return found[0], nil
	case slices.Contains(found, network.Addr()):
		return network.Addr(), nil
	}
	return netip.Addr{}, fmt.Errorf("the machine has several addresses in that network: %v", found)
}

// Loopback reports whether only processes on this machine can reach ip.
func Loopback(ip netip.Addr) bool { return ip.Unmap().IsLoopback() }

// Advertised returns the address at which peers can reach a listener bound to the given address. A
// specific address is returned unchanged. For a wildcard, the result is the default route's source
// address or, failing that, the machine's only usable address. If the machine has no usable
// address, Advertised returns the loopback address.
func (m Machine) Advertised(bound netip.Addr) (netip.Addr, error) {
	if !bound.IsUnspecified() {
		return bound, nil
	}
	v6 := bound.Is6()
	if ip, err := m.Outgoing(); err == nil && usable(ip, v6) {
		return ip.Unmap(), nil
	}
	all, err := m.Interfaces()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("the machine's addresses cannot be listed (%w)", err)
	}
	var found []netip.Addr
	for _, ip := range all {
		if usable(ip, v6) {
			found = append(found, ip.Unmap())
		}
	}
	switch len(found) {
	case 0:
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	case 1:
		return found[0], nil
	}
	return netip.Addr{}, fmt.Errorf("the machine has several addresses (%v) and the routing table does not show which one peers can reach", found)
}

// usable reports whether a peer that dials ip can reach this machine's wildcard listener, which is
// bound to [::] if v6 is true and to 0.0.0.0 otherwise.
func usable(ip netip.Addr, v6 bool) bool {
	ip = ip.Unmap()
	return ip.IsGlobalUnicast() && (ip.Is4() || v6)
}

// ThisMachine returns the machine that the process runs on.
func ThisMachine() Machine {
	return Machine{
		Lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		},
		Outgoing:   outgoing,
		Route:      route,
		Interfaces: interfaces,
	}
}

// outgoing returns the default route's source address, by looking up the route to an address
// reserved for documentation.
func outgoing() (netip.Addr, error) {
	if ip, err := route(netip.MustParseAddr("192.0.2.1")); err == nil {
		return ip, nil
	}
	return route(netip.MustParseAddr("2001:db8::1"))
}

func interfaces() ([]netip.Addr, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var found []netip.Addr
	for _, i := range all {
		if i.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok {
				if ip, ok := netip.AddrFromSlice(n.IP); ok {
					found = append(found, ip)
				}
			}
		}
	}
	return found, nil
}

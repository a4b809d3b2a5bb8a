// Package address checks host:port strings: whether they are well formed, whether another process
// can dial them, and whether they are local to this machine. It also chooses the address that peers
// should use. It opens no connection.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// MaxHost is the longest host name of the DNS, in bytes.
const MaxHost = 253

// SplitAddr parses hostport. The host may be empty (all addresses), and the port may be 0 (any free
// port).
func SplitAddr(hostport string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(hostport)
	if err != nil {
		return "", 0, errors.New("it is not host:port, as in 10.0.0.7:7950, shop-1.internal:7950 or [fd00::7]:7950")
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port %q is not a number from 0 to 65535", text)
	}
	if len(host) > MaxHost {
		return "", 0, fmt.Errorf("its host is longer than %d bytes", MaxHost)
	}
	for _, r := range host {
		if r == unicode.ReplacementChar || unicode.IsSpace(r) || !unicode.IsPrint(r) || strings.ContainsRune(`/\@?#"'`, r) {
			return "", 0, fmt.Errorf("%q cannot be part of a host", r)
		}
	}
	return host, int(n), nil
}

// Dialable returns an error if no other process could dial hostport. It resolves nothing.
func Dialable(hostport string) error {
	host, port, err := SplitAddr(hostport)
	if err != nil {
		return err
	}
	ip, _ := netip.ParseAddr(host)
	switch {
	case host == "" || ip.IsUnspecified():
		return errors.New("it stands for every address of a machine, so no peer can dial it")
	case ip.IsMulticast():
		return errors.New("it is a multicast address")
	case port == 0:
		return errors.New("port 0 means any free port, so no peer can dial it")
	}
	return nil
}

// Machine gives access to the machine's network configuration. Tests replace its functions.
type Machine struct {
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error) // resolves a host name
	// Outgoing returns the source address of the default route.
	Outgoing func() (netip.Addr, error)
	// Interfaces returns the addresses of all interfaces that are up.
	Interfaces func() ([]netip.Addr, error)
}

// Resolve returns the address to bind to for host. Like net.Listen, it takes the first address of a
// name and prefers IPv4. An empty host means [::], all addresses.
func (m Machine) Resolve(ctx context.Context, host string) (netip.Addr, error) {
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

// Loopback reports whether only processes on this machine can reach ip.
func Loopback(ip netip.Addr) bool { return ip.Unmap().IsLoopback() }

// Advertised returns the address at which peers can reach a listener on bound. That is bound
// itself, unless it is unspecified. Then it is the source address of the default route, or else the
// machine's only usable address. A machine without a usable address gets the loopback address.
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
	return netip.Addr{}, fmt.Errorf("the machine has several addresses (%v) and no route tells which one peers can reach", found)
}

// usable reports whether a peer can dial ip and reach a listener on 0.0.0.0 (on [::] if v6 is
// true).
func usable(ip netip.Addr, v6 bool) bool {
	ip = ip.Unmap()
	return ip.IsGlobalUnicast() && (ip.Is4() || v6)
}

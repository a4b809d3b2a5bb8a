package settings

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/godistlock/distlock/internal/transport/discovery"
)

// lookupTimeout is the timeout for resolving the host in Bind, which may take several DNS queries.
const lookupTimeout = 5 * time.Second

// splitOwn parses a Bind or Advertise address. If the address has a CIDR block in place of a host
// name, splitOwn returns the block and an empty host.
func splitOwn(addr string) (host string, network netip.Prefix, port int, err error) {
	if discovery.IsNetwork(addr) {
		network, port, err = discovery.SplitNetwork(addr)
	} else {
		host, port, err = discovery.SplitAddr(addr)
	}
	return host, network, port, err
}

func (s *Settings) resolveBind(ctx context.Context, errs *Errors, m discovery.Machine) {
	given := strconv.Quote(s.Bind)
	host, network, port, err := splitOwn(s.Bind)
	if err != nil {
		return // Settings.check has already reported this error
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var ip netip.Addr
	if network.IsValid() {
		ip, err = m.AddrIn(network)
	} else {
		ip, err = m.BindAddr(ctx, host)
	}
	if err != nil {
		errs.Invalid("Config.Bind", given, "%w; use one of this machine's IP addresses, or a CIDR block containing one", err)
		return
	}
	if host != "" || network.IsValid() { // leave ":port" alone, to listen on every IP version
		s.Bind = netip.AddrPortFrom(ip, uint16(port)).String()
	}
	s.protectPort(errs, ip)
	if s.Advertise != "" && (discovery.Loopback(ip) || !s.isLoopbackHere(ctx, m)) {
		return
	}
	if s.seeksOthers() {
		s.ip = ip
		return
	}
	s.ip, err = m.Advertised(ip)
	if err != nil && s.Advertise == "" {
		errs.Invalid("Config.Bind", given, "%w; set Advertise", err)
	}
}

// resolveAdvertise replaces a CIDR block in Advertise with this machine's address in that block.
func (s *Settings) resolveAdvertise(errs *Errors, m discovery.Machine) {
	_, network, port, err := splitOwn(s.Advertise)
	if err != nil || !network.IsValid() {
		return
	}
	ip, err := m.AddrIn(network)
	if err != nil {
		errs.Invalid("Config.Advertise", strconv.Quote(s.Advertise), "%w; use the address that other processes dial, or a CIDR block that matches only that address", err)
		return
	}
	s.Advertise = netip.AddrPortFrom(ip, uint16(port)).String()
}

func (s *Settings) hasList() bool { return len(s.Peers) > 0 || s.Discover != nil }

// seeksOthers reports whether the process has a way to find peers: a seed list or a witness.
func (s *Settings) seeksOthers() bool { return s.hasList() || s.Witness != nil }

// checkNotAlone rejects a process that has no way to find the others, unless it was meant to run
// alone. Replicas that have lost their settings would each start a cluster. given is the Config
// before tidying and defaults.
func (s *Settings) checkNotAlone(errs *Errors, given Config) {
	switch {
	case s.seeksOthers(), s.Setup.MeantAlone:
	case len(given.Peers) > 0 && given.Expect == 0:
		errs.Invalid("Config.Peers[0]", strconv.Quote(given.Peers[0]), "all entries are empty, possibly from an unset variable, so each process "+
			"would form its own cluster; list the peers, or set Expect to 1 to run alone")
	default:
		errs.Invalid("Config.Peers", "[]", "with no peers and no witness, every replica could grant the same locks; "+
			"set Peers (DISTLOCK_PEERS), Discover or Witness, or set Expect to 1 (DISTLOCK_EXPECT=1) if only one process ever runs")
	}
}

// isLoopbackHere reports whether the host in Advertise is a name that resolves only to loopback on
// this machine. Debian and Ubuntu map a machine's own hostname to 127.0.1.1.
func (s *Settings) isLoopbackHere(ctx context.Context, m discovery.Machine) bool {
	host, _, err := discovery.SplitAddr(s.Advertise)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "localhost" {
		return false
	}
	ips, err := m.Lookup(ctx, host)
	return err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !discovery.Loopback(ip) })
}

// PacketAddr returns the IP:port to which peers should send gossip, or "" if it isn't known yet.
func (s *Settings) PacketAddr() string {
	host, port, err := discovery.SplitAddr(s.Advertise)
	given, _ := netip.ParseAddr(host) // unlike gossip, Advertise accepts an IPv4 address in brackets
	ip := cmp.Or(s.ip, s.ipOfName, given)
	if err != nil || !ip.IsValid() {
		return ""
	}
	return netip.AddrPortFrom(ip, uint16(port)).String()
}

// OnlyLocal reports whether Peers names other machines even though this process advertises a
// loopback address, which they can't reach.
func (s *Settings) OnlyLocal() bool {
	if own, err := netip.ParseAddrPort(s.Advertise); err != nil || !discovery.Loopback(own.Addr()) {
		return false
	}
	return slices.ContainsFunc(s.Peers, func(peer string) bool {
		host, _, err := net.SplitHostPort(peer)
		if err != nil {
			return false
		}
		ip, err := netip.ParseAddr(host)
		isLoopback := host == "localhost" || err == nil && discovery.Loopback(ip)
		return !isLoopback
	})
}

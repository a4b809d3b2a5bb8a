package distlock

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// This file finds the address of a process that listens on all addresses of its machine, and waits
// for a network that comes up late. discovery/route.go chooses.

const (
	// maxAddressWait limits the wait of Start. The documentation of Config.Advertise promises it.
	maxAddressWait = 30 * time.Second
	// guessAddressAfter is how long a process waits that has a likely address. It outlasts a repeated
	// request of DHCP.
	guessAddressAfter = 10 * time.Second
	// addressRetry is the pause between two attempts. Each may ask a name server and the witness.
	addressRetry = 500 * time.Millisecond
)

func (s *settings) hasList() bool { return len(s.Peers) > 0 || s.Discover != nil }

// seeksOthers reports whether the process looks for other processes.
func (s *settings) seeksOthers() bool { return s.hasList() || s.Witness != nil }

// isLoopbackHere reports whether the host in Advertise is a name that this machine resolves only to
// loopback. Debian and Ubuntu give a machine's own name the address 127.0.1.1.
func (s *settings) isLoopbackHere(ctx context.Context, m discovery.Machine) bool {
	host, _, err := discovery.SplitAddr(s.Advertise)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "localhost" {
		return false
	}
	ips, err := m.Lookup(ctx, host)
	return err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !discovery.Loopback(ip) })
}

// packetAddr returns the IP:port to which the others send gossip, or "" if Advertise gives it.
func (s *settings) packetAddr() string {
	_, port, err := discovery.SplitAddr(s.Advertise)
	if err != nil || !s.ip.IsValid() {
		return ""
	}
	return netip.AddrPortFrom(s.ip, uint16(port)).String()
}

// awaitAddress replaces a wildcard in s.ip with the address at which peers reach this machine. It
// waits until the machine has one, or ctx ends. joining says that the caller is Join.
func (s *settings) awaitAddress(ctx context.Context, m discovery.Machine, joining bool) error {
	if !s.ip.IsUnspecified() {
		return nil
	}
	limit := maxAddressWait
	if joining {
		limit = s.JoinTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	deadline, _ := ctx.Deadline() // the caller's may come first
	guessAt := time.Now().Add(min(guessAddressAfter, time.Until(deadline)/3))
	var repeats base.Repeats
	for {
		ip, doubt := s.findAddress(ctx, m)
		mustGuess := ip.IsValid() && time.Now().After(guessAt)
		if doubt == nil || mustGuess {
			s.ip = ip
			return nil
		}
		if repeats.Due(time.Now()) {
			s.Logger.Info("waiting for the network", "reason", doubt.Error())
		}
		select {
		case <-time.After(min(addressRetry, max(time.Until(deadline)/2, base.RoundTrip))):
		case <-ctx.Done():
			return fmt.Errorf("%w Config.Bind %q: %v; bring the network up, set Advertise, or bind to 127.0.0.1 if all processes run here: %w",
				ErrInvalid, s.Bind, doubt, ctx.Err())
		}
	}
}

// findAddress makes one attempt. Its results are those of discovery.Machine.AddrToward.
func (s *settings) findAddress(ctx context.Context, m discovery.Machine) (netip.Addr, error) {
	if ip, ok := m.SoleAddr(s.ip); ok {
		return ip, nil
	}
	ctx, cancel := context.WithTimeout(ctx, discovery.MaxLookup)
	defer cancel()
	var known discovery.Surroundings
	if s.hasList() {
		known.Listing, known.LookupError = s.seeds(ctx)
		known.Answered = len(known.Unknown) == 0
		return m.AddrToward(s.ip, known)
	}
	if ip, doubt := m.AddrToward(s.ip, known); doubt == nil {
		return ip, nil
	}
	known.Answered = s.Witness == nil || s.witnessAnswers(ctx)
	return m.AddrToward(s.ip, known)
}

// witnessAnswers reports whether the witness can be read before ctx ends.
func (s *settings) witnessAnswers(ctx context.Context) bool {
	client := &witnessio.Client{Store: s.Witness, Group: s.Group, Spawner: s.spawner}
	answered := make(chan bool, 1)
	client.Load(ctx, discovery.MaxLookup, func(r witnessio.Reply) { answered <- r.Err == nil })
	select {
	case ok := <-answered:
		return ok
	case <-ctx.Done():
		return false
	}
}

// Package simhost simulates a cluster's machines, including clocks, logs, and process pauses and
// crashes. Package distlocktest and the simulations build on it.
package simhost

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/sim/simdns"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// IP returns the address of host i. Host 0 has 10.0.0.1.
func IP(i int) string { return fmt.Sprintf("10.0.%d.%d", i/250, i%250+1) }

// Host is a machine that runs at most one process at a time. None of its methods blocks.
type Host struct {
	Net   *simnet.Net
	IP    string
	Clock *Clock             // survives restarts of the process
	Names discovery.Resolver // nil if the host has no DNS
}

// Proof identifies the machine, so that a restarted process can prove that its previous instance is
// dead.
func (h Host) Proof() wire.Proof { return wire.Proof{Boot: "boot of " + h.IP, NetNS: "net:[1]"} }

// Machine returns the host's network configuration: a single address, and its DNS.
func (h Host) Machine() discovery.Machine {
	ip := netip.MustParseAddr(h.IP)
	return discovery.Machine{
		Lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			if h.Names == nil {
				return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
			}
			return h.Names.LookupNetIP(ctx, "ip", host)
		},
		Outgoing:   func() (netip.Addr, error) { return ip, nil },
		Route:      func(netip.Addr) (netip.Addr, error) { return ip, nil },
		Interfaces: func() ([]netip.Addr, error) { return []netip.Addr{ip}, nil },
	}
}

// Pause freezes the host's clock and sockets. Goroutines and Go timers keep running.
func (h Host) Pause() {
	h.Clock.Stop()
	h.Net.Freeze(h.IP)
}

// Resume undoes Pause. The clock jumps forward before the first message arrives.
func (h Host) Resume() {
	h.Clock.Resume()
	h.Net.Thaw(h.IP)
}

// NewInstance returns the network for the next run of the process.
func (h Host) NewInstance() *Instance {
	network := h.Net.Host(h.IP)
	if h.Names != nil {
		network = simdns.Network{Network: network, Names: h.Names}
	}
	return &Instance{Network: network}
}

// Kill simulates the part of a crash that peers can observe. The caller must then close the
// process's Cluster.
func (h Host) Kill(in *Instance) {
	in.Stop()
	h.Net.CloseHost(h.IP)
}

// Instance is the network as seen by one run of a process.
type Instance struct {
	mux.Network
	stopped            atomic.Bool
	dials, connections atomic.Int64
}

// Stop makes all later dials fail, so that goroutines that are still shutting down can't reach a
// peer.
func (in *Instance) Stop() { in.stopped.Store(true) }

// Stopped reports whether Stop was called.
func (in *Instance) Stopped() bool { return in.stopped.Load() }

// Dials returns the number of dial attempts.
func (in *Instance) Dials() int64 { return in.dials.Load() }

// Connections returns the number of successful dials, each of which starts a handshake.
func (in *Instance) Connections() int64 { return in.connections.Load() }

// Dial implements mux.Network.
func (in *Instance) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if in.Stopped() {
		return nil, net.ErrClosed
	}
	in.dials.Add(1)
	c, err := in.Network.Dial(ctx, addr)
	if err == nil {
		in.connections.Add(1)
	}
	return c, err
}

// Logger returns a logger that writes to l until Stop. It returns nil if l is nil.
func (in *Instance) Logger(l *slog.Logger) *slog.Logger {
	if l == nil {
		return nil
	}
	return slog.New(instanceHandler{l.Handler(), in})
}

type instanceHandler struct {
	slog.Handler
	instance *Instance
}

func (h instanceHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.instance.Stopped() {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h instanceHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return instanceHandler{h.Handler.WithAttrs(attrs), h.instance}
}

package distlock

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

func TestProofsCompareTheAdvertisedAddress(t *testing.T) {
	const a, b, wildcard = "10.0.0.1:7950", "10.0.0.2:7950", "[::]:7950"
	plain := func(bound, dir string) wire.Proof { // as v0.1.0 sends it
		return wire.Proof{Boot: "boot", NetNS: "net", Bound: bound, Dir: dir}
	}
	at := func(addr, bound, dir string) wire.Proof { return provenAt(plain(bound, dir), addr) }
	noNamespace := provenAt(wire.Proof{Boot: "boot", Bound: wildcard}, a)
	for name, c := range map[string]struct {
		old, next wire.Proof
		dead      bool
	}{
		"a restart":                       {at(a, wildcard, ""), at(a, wildcard, ""), true},
		"a restart with another Bind":     {at(a, wildcard, "8:1"), at(a, a, "8:1"), true},
		"a restart on another local port": {at("127.0.0.1:1", "127.0.0.1:1", "8:1"), at("127.0.0.1:2", "127.0.0.1:2", "8:1"), true},
		"an update":                       {plain(a, "8:1"), at(a, a, "8:1"), true},
		"a rollback":                      {at(a, a, ""), plain(a, ""), true},
		"a clone":                         {at(a, wildcard, ""), at(b, wildcard, ""), false},
		"a clone with a DataDir":          {at(a, a, "8:1"), at(b, b, "8:1"), false},
		"a clone behind a NAT":            {at(a, a, "8:1"), at("10.0.0.1:7951", a, "8:1"), false},
		"a clone of the earlier release":  {plain(wildcard, "8:1"), at(b, wildcard, "8:1"), false},
		"an unknown namespace":            {noNamespace, noNamespace, false},
	} {
		if got := c.next.ProvesDead(c.old); got != c.dead {
			t.Errorf("%s: proves death = %v", name, got)
		}
	}
	long := at(strings.Repeat("h", wire.MaxAddr-2)+":1", wildcard, "8:1")
	if n := max(len(long.NetNS), len(long.Dir)); n > wire.MaxID {
		t.Errorf("a long address makes an identifier of %d bytes", n)
	}
}

// Two machines from one memory snapshot have the same boot ID, namespace and host name.
func TestVirtualCloneProvesNoDeath(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network, clock := simnet.New(1), simhost.NewClock()
		network.SetDelays(time.Millisecond, 0)
		start := func(i int, name string) (*Cluster, error) {
			ip := simhost.IP(i)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c, err := join(ctx, Config{
				Name: name, Bind: ":7950", Advertise: ip + ":7950", Insecure: true,
				Peers: []string{simhost.IP(0) + ":7950"}, Expect: 1, NoVote: i > 0,
			}, environment{Network: wildcardNetwork{network.Host(ip)}, Clock: clock, Proof: wire.Proof{Boot: "boot", NetNS: "net"}})
			if err == nil {
				t.Cleanup(func() { c.Close() })
			}
			return c, err
		}
		if _, err := start(0, "voter"); err != nil {
			t.Fatal(err)
		}
		first, err := start(1, "worker")
		if err != nil {
			t.Fatal(err)
		}
		held, err := first.Lock(t.Context(), "key")
		if err != nil {
			t.Fatal(err)
		}
		// The clone asks for a session before the first process can tell it that the name is taken.
		network.SetDelay(simhost.IP(1), simhost.IP(2), time.Hour, 0)
		if _, err := start(2, "worker"); !errors.Is(err, ErrNameTaken) || held.Err() != nil {
			t.Fatalf("the clone's Join: %v; the lock of the first: %v", err, held.Err())
		}

		first.Close()
		began := time.Now()
		again, err := start(1, "worker")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := again.TryLock(t.Context(), "key"); err != nil || time.Since(began) > 3*time.Second {
			t.Errorf("%s after a restart at the same address: %v", time.Since(began), err)
		}
	})
}

// wildcardNetwork has listeners that report their address as a real one does for Bind ":7950".
type wildcardNetwork struct{ mux.Network }

func (w wildcardNetwork) Listen(addr string) (net.Listener, net.PacketConn, error) {
	l, p, err := w.Network.Listen(addr)
	return wildcardListener{l}, p, err
}

type wildcardListener struct{ net.Listener }

func (wildcardListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv6unspecified, Port: 7950} }

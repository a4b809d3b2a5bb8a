package gossip

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

const sharedName = "shop.test:7950"

// startNamed starts a process that advertises sharedName, and finds process 0.
func (w *world) startNamed(i int) *proc {
	return w.startAt(i, 1, func(c *Config) {
		c.Advertise, c.Self.Addr = c.Self.Addr, sharedName
		c.Seeds = func(context.Context) ([]string, error) { return w.seeds[:1], nil }
	})
}

func TestVirtualPacketAddrFollowsAName(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		defer w.end()
		observer := w.startWith(0, 1, nil)
		want := func(when, want string) {
			t.Helper()
			if got, _ := observer.PacketAddrOf(sharedName); got != want {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
		want("before the start", "")
		w.startNamed(1)
		time.Sleep(time.Second)
		want("after the start", w.seeds[1])
		w.crash(1)
		w.after(20*time.Second, states(2, map[int]State{1: Failed}), 0)
		want("after a failure", w.seeds[1])
		successor := w.startNamed(2)
		time.Sleep(time.Second)
		want("after a move", w.seeds[2])
		if err := successor.Leave(time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		want("after Leave", "")
	})
}

func TestVirtualSyncWithUsesTheConfiguredResolver(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		defer w.end()
		names := &struct{ discovery.Resolver }{nowhere{}}
		p := w.startAt(0, 1, func(c *Config) { c.Resolver = names })
		w.startAt(1, 1, func(c *Config) { c.Advertise, c.Self.Addr = c.Self.Addr, sharedName })
		if err := p.SyncWith(t.Context(), sharedName); err == nil {
			t.Error("an unknown name: got no error, want one")
		}
		names.Resolver = &oneName{ip: w.ip(1)}
		if err := p.SyncWith(t.Context(), sharedName); err != nil {
			t.Errorf("a published name: got %v, want nil", err)
		}
		names.Resolver = nowhere{}
		if err := p.SyncWith(t.Context(), sharedName); err != nil {
			t.Errorf("the deleted name of a member: got %v, want nil", err)
		}
	})
}

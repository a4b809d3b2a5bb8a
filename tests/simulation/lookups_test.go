package simulation_test

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// slowNames is a name server that answers late.
type slowNames struct {
	fixture.Resolver
	delay time.Duration
}

func (s *slowNames) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	select {
	case <-time.After(s.delay):
		return s.Resolver.LookupNetIP(ctx, network, host)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// publish makes the service's name resolve to members.
func (s *slowNames) publish(members ...*member) {
	var ips []string
	for _, m := range members {
		ips = append(ips, m.ip)
	}
	s.Set("shop.test", ips...)
}

// useSlowNames makes all members find each other by one name.
func (w *world) useSlowNames(delay time.Duration) *slowNames {
	names := &slowNames{delay: delay}
	w.names = names
	for _, m := range w.members {
		m.cfg.Peers, m.cfg.Expect, m.cfg.SessionTTL = []string{"shop.test:7950"}, 2, fixture.DefaultSessionTTL
	}
	return names
}

// joinAll starts members and waits until they have joined.
func (w *world) joinAll(members ...*member) {
	for _, m := range members {
		m.begin()
	}
	for _, m := range members {
		<-m.joining.done
		if m.joining.err != nil {
			w.fatalf("%s: got join error %v, want nil", m.cfg.Name, m.joining.err)
		}
	}
}

// Old directories return beside a living cluster, which they find only by a slow lookup. Their
// cluster has granted nothing, so it ends, and the lock of the living one stays held.
func TestVirtualOldDirectoriesReturnWithSlowLookups(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, restarts, onDisk)
		w.add(3, restarts)
		old, next := w.members[:3], w.members[3:]
		names := w.useSlowNames(3 * time.Second)
		names.publish(old...)
		w.joinAll(old...)
		time.Sleep(6 * time.Second) // the voters store each other's addresses
		for _, m := range old {
			m.crash()
		}
		names.publish(next...)
		w.joinAll(next...)
		held := next[0].lock("k")
		names.publish(w.members...)
		for _, m := range old {
			if w.seed%2 == 1 {
				m.cfg.Peers, m.cfg.Discover = nil, func(ctx context.Context) ([]string, error) {
					return discovery.Resolve(ctx, nil, []string{"shop.test:7950"}, names)
				}
			}
		}
		startAll(old)
		if _, err := old[0].cluster().Lock(w.until(12*time.Second), "k"); err == nil {
			w.errorf("the key has two holders")
		}
		w.succeeds(held.Err())
	})
}

// A resolver whose first name server is dead needs five seconds for each lookup.
func TestVirtualMovedVotersMeetDespiteADeadNameServer(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, restarts, onDisk)
		w.startVoters(3)
		for i, m := range w.members {
			m.crash()
			m.moveTo(fmt.Sprint("10.0.9.", i+1))
		}
		w.useSlowNames(5100 * time.Millisecond).publish(w.members...)
		for _, m := range w.members {
			m.cfg.Peers = append(m.cfg.Peers, w.peers[0]) // a stale address
		}
		w.start()
		w.recovers(10 * time.Second)
	})
}

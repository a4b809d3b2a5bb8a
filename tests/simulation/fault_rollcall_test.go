package simulation_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// In these tests the lookups fail, are incomplete or change, or the caller is not in its list.

// staysTheOnlyHolder checks that m does not get the key of held within d, unless held has ended.
func (w *world) staysTheOnlyHolder(held *distlock.Lock, m *member, d time.Duration) {
	w.t.Helper()
	if l, err := m.cluster().Lock(w.until(d), held.Key()); err == nil && held.Err() == nil {
		w.errorf("%s gets fence %d while another process holds fence %d", m.cfg.Name, l.Fence(), held.Fence())
	}
}

// A fleet grows. Each lookup gives two more addresses, at which no process listens yet.
func TestVirtualNewAddressesDoNotRestartTheGracePeriod(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		for _, m := range w.members {
			m.cfg.Peers, m.cfg.Discover = nil, func(context.Context) ([]string, error) {
				addrs := slices.Clone(w.peers)
				for i := range 2 * int(time.Since(w.began)/time.Second) {
					addrs = append(addrs, fmt.Sprint(w.members[0].ip, ":", 8000+i))
				}
				return addrs, nil
			}
		}
		startAll(w.members)
		w.grantsAfterGrace(w.members[0], 3*time.Second)
	})
}

// service is a name with one SRV record for each member.
type service struct {
	members  []*member
	timesOut atomic.Int64 // the addresses of so many first targets cannot be looked up
}

func (s *service) LookupSRV(context.Context, string, string, string) (_ string, records []*net.SRV, _ error) {
	for _, m := range s.members {
		records = append(records, &net.SRV{Target: m.cfg.Name + ".test.", Port: 7950})
	}
	return "", records, nil
}

func (s *service) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	for _, m := range s.members[s.timesOut.Load():] {
		if host == m.cfg.Name+".test." {
			return []netip.Addr{netip.MustParseAddr(m.ip)}, nil
		}
	}
	return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
}

// The SRV records name the voters. A partition hides them and the name server of their addresses.
func TestVirtualUnresolvedTargetsOfAServiceAreUnaccountedFor(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(6, func(m *member) { m.cfg.Expect = 3 })
		old, next, names := w.members[:3], w.members[3:], &service{members: w.members}
		w.names = names
		for _, m := range w.members {
			m.cfg.Peers = []string{"_distlock._tcp.shop.test"}
		}
		w.joinAll(old...)
		held := old[0].lock("k")
		w.net.Partition([]string{old[0].ip, old[1].ip, old[2].ip})
		names.timesOut.Store(3)
		startAll(next)
		w.staysTheOnlyHolder(held, next[0], 7*time.Second)
	})
}

// Of three fixed addresses, two vote and are cut off. The third has a client, which restarts. An
// unlisted process must not count itself as the second of Expect listed ones.
func TestVirtualAnUnlistedFounderDoesNotCountAsListed(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, func(m *member) { m.cfg.Expect, m.cfg.NoVote = 2, m.i == 2 })
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		w.joinAll(w.members[:3]...)
		held := w.members[0].lock("k")
		w.net.Partition([]string{w.members[0].ip, w.members[1].ip})
		w.members[2].crash()
		startAll(w.members[2:])
		w.staysTheOnlyHolder(held, w.members[3], 9*time.Second)
	})
}

// With Expect 1, a process whose first lookup fails must not found a cluster beside a running one.
func TestVirtualAFailedLookupBlocksASingleFounder(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4)
		late := w.members[3]
		discover(w.members[:3])
		discover(w.members[3:]).fail()
		late.cfg.Expect = 1
		w.joinAll(w.members[:3]...)
		held := w.members[0].lock("k")
		late.callStart()
		w.staysTheOnlyHolder(held, late, 9*time.Second)
	})
}

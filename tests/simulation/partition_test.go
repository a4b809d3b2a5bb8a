package simulation_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// synNetwork dials like TCP during a partition: a lost SYN is resent after 1, 3 and 7 s. In plain
// simnet, a pending dial succeeds as soon as the partition heals.
type synNetwork struct{ mux.Network }

func (s synNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	for wait := time.Second; ; wait *= 2 {
		syn, cancel := context.WithTimeout(ctx, 2*time.Millisecond)
		c, err := s.Network.Dial(syn, addr)
		lost := syn.Err() != nil
		cancel()
		if err == nil || !lost {
			return c, err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// joinBySYN is join with a synNetwork.
func (m *member) joinBySYN() error {
	m.instance = &instance{Network: synNetwork{m.w.net.Host(m.ip)}}
	return m.joinAs(m.w.until(2*time.Minute), m.instance)
}

func (w *world) startBySYN(some []*member) {
	w.t.Helper()
	var wg sync.WaitGroup
	for _, m := range some {
		wg.Go(func() {
			if err := m.joinBySYN(); err != nil {
				w.errorf("join: %v", err)
			}
		})
	}
	wg.Wait()
	if w.t.Failed() {
		w.t.FailNow()
	}
}

// clusters returns the open clusters of all running members.
func (w *world) clusters() map[wire.UUID][]string {
	found := make(map[wire.UUID][]string)
	for _, m := range w.members {
		c := m.cluster() // asked once, because the member may be restarting
		if c == nil {
			continue
		}
		if id, open := openCluster(testhook.Inspect(c).Node); open {
			found[id] = append(found[id], m.cfg.Name)
		}
	}
	return found
}

// awaitThreeVoters waits until three of the given members are voters.
func (w *world) awaitThreeVoters(some []*member) {
	w.t.Helper()
	w.within(time.Minute, "the cluster has all its voters", func() bool {
		n := 0
		for _, v := range some {
			if c := v.cluster(); c != nil && c.Status().Role == distlock.Voter {
				n++
			}
		}
		return n == 3
	})
}

func (w *world) restartBySYN(m *member) {
	w.t.Helper()
	if err := m.leave(w.until(20 * time.Second)); err != nil {
		w.note("%s: %v", m.cfg.Name, err)
	}
	if err := m.joinBySYN(); err != nil {
		w.fatalf("join: %v", err)
	}
}

// A partition splits seven machines, with all three voters on one side. A rolling update restarts
// those voters in place. When the partition heals, the other side finds new servers at the
// addresses of all voters that it knows. It must not bootstrap a second cluster.
func TestLongUpdateDuringAPartition(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 1, func(w *world) {
		w.add(7, restarts)
		w.startBySYN(w.members)
		w.within(20*time.Second, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
		var side, others []*member
		var ips []string
		for _, m := range w.members {
			if m.cluster().Status().Role == distlock.Voter {
				side = append(side, m)
			} else {
				others, ips = append(others, m), append(ips, m.ip)
			}
		}
		w.net.Partition(ips)
		time.Sleep(30 * time.Second)
		for _, m := range slices.Clone(side) {
			w.restartBySYN(m)
			w.awaitThreeVoters(side)
		}
		time.Sleep(time.Minute + time.Duration(w.rng.IntN(60000))*time.Millisecond)
		held := side[0].lock("k")
		w.note("the partition ends")
		w.net.HealAll()
		time.Sleep(20 * time.Second)
		if c := w.clusters(); len(c) != 1 {
			w.errorf("%d clusters: %v", len(c), c)
			if l, err := others[0].cluster().Lock(w.until(5*time.Minute), "k"); err == nil && held.Err() == nil {
				w.errorf("a key has two holders: %s with fence %d, %s with fence %d", side[0].cfg.Name, held.Fence(), others[0].cfg.Name, l.Fence())
			}
			return
		}
		for _, m := range w.members {
			if _, open := openCluster(testhook.Inspect(m.cluster()).Node); !open {
				w.errorf("%s is in no cluster 20 s after the partition: %s", m.cfg.Name, testhook.Inspect(m.cluster()).Node.Dashboard.Waiting())
			}
		}
		if err := held.Err(); err != nil {
			w.errorf("the lock of the cluster that went on is lost: %v", err)
		}
	})
}

// One voter of four machines is isolated and replaced. Then the others restart in place. When the
// partition heals, the isolated process joins them at once.
func TestLongUpdateWithoutOneVoter(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(4, restarts)
		w.startBySYN(w.members)
		w.awaitRoles(30*time.Second, 3, 1, 0)
		leader := w.leader()
		var cut *member
		for _, m := range w.others(leader) {
			if m.cluster().Status().Role == distlock.Voter {
				cut = m
			}
		}
		rest := w.others(cut)
		w.net.Isolate(cut.ip)
		w.awaitThreeVoters(rest)
		time.Sleep(5 * time.Second)
		for _, m := range rest {
			w.restartBySYN(m)
			w.awaitThreeVoters(rest)
		}
		time.Sleep(time.Minute + time.Duration(w.rng.IntN(60000))*time.Millisecond)
		held := rest[0].lock("k")
		w.note("the partition ends")
		w.net.HealAll()
		began := time.Now()
		l, err := cut.cluster().Lock(w.until(2*time.Minute), "other")
		if err != nil {
			w.fatalf("no lock after the partition: %v", err)
		}
		w.unlock(l)
		if took := time.Since(began); took > 15*time.Second {
			w.errorf("the process is served only %s after the end of the partition", took)
		}
		if err := held.Err(); err != nil {
			w.errorf("a lock of the cluster that went on is lost: %v", err)
		}
	})
}

// A voter leaves while it cannot reach the other live voter, so only a client receives its leave
// message. Later the third voter restarts in place. The survivor learns from the client that the
// quorum is lost.
func TestVirtualLeaveDuringAPartition(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, restarts)
		survivor, restarted, left, client := w.members[0], w.members[1], w.members[2], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		client.cfg.NoVote = true
		w.startVoters(3)
		restarted.crash()
		w.net.Cut(survivor.ip, left.ip)
		if err := left.leave(w.until(time.Minute)); err != nil {
			w.note("leave: %v", err)
		}
		w.net.HealAll()
		restarted.begin()
		began := time.Now()
		survivor.lock("k")
		if took := time.Since(began); took > 10*time.Second {
			w.errorf("the first lock came after %s", took)
		}
	})
}

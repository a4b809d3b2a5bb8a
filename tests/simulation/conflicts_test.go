package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// A partition separates two voters from the other three processes. Those three restart in memory
// and bootstrap a second cluster, because Expect is too small for the fixed list. The partition
// heals during its grace period. The second cluster has granted nothing yet, so it ends.
func TestVirtualANewClusterEndsWhenItMeetsAnOlderOne(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(5, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		var voters, rest []*member
		for _, m := range w.members {
			if m.cluster().Status().Role == distlock.Voter && len(voters) < 2 {
				voters = append(voters, m)
			} else {
				rest = append(rest, m)
			}
		}
		cluster, _ := openCluster(testhook.Inspect(voters[0].cluster()).Node)
		w.net.Partition([]string{voters[0].ip, voters[1].ip})
		time.Sleep(3 * time.Second)
		held := voters[0].lock("k")
		for _, m := range rest {
			m.crash()
		}
		for _, m := range rest {
			m.begin()
		}
		time.Sleep(2*time.Second + time.Duration(w.rng.IntN(7000))*time.Millisecond)
		w.net.HealAll()
		for _, m := range rest {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.within(time.Minute, "all belong to the first cluster", func() bool {
			for _, m := range rest {
				if now, open := openCluster(testhook.Inspect(m.cluster()).Node); !open || now != cluster {
					return false
				}
			}
			return true
		})
		if err := held.Err(); err != nil {
			w.errorf("a lock of the first cluster is lost: %v", err)
		}
		w.unlock(held)
		w.recovers(20 * time.Second)
	})
}

// All voters are on one side of the partition, so their cluster misses no voter. The new cluster on
// the other side repeats its roll call, and finds the old one before the grace period ends.
func TestVirtualRollCallFindsTheOldCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(6, restarts, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = fixture.DefaultSessionTTL, 3 })
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 2, 1)
		held := w.leader().lock("k")
		rest := append(w.withRole(distlock.Standby), w.withRole(distlock.Client)...)
		w.net.Partition([]string{rest[0].ip, rest[1].ip, rest[2].ip})
		for _, m := range rest {
			m.crash()
		}
		for _, m := range rest {
			m.begin()
		}
		time.Sleep(2*time.Second + randomDuration(w.rng, 7*time.Second))
		w.net.HealAll()
		w.within(time.Minute, "all have joined", func() bool { return len(w.running()) == 6 })
		if _, err := rest[0].cluster().Lock(w.until(20*time.Second), "k"); err == nil {
			w.fatalf("the key has two holders")
		}
		w.unlock(held)
		w.recovers(20 * time.Second)
	})
}

// A partition heals while three new processes bootstrap a cluster behind it. All their peers have
// then replied, but some belong to a cluster that holds locks.
func TestVirtualPartitionHealsDuringBootstrap(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(6, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = 4*time.Second, 3 })
		old, rest := w.members[:3], w.members[3:]
		for _, m := range old {
			m.begin()
		}
		w.within(time.Minute, "the first cluster runs", func() bool { return len(w.running()) == 3 })
		held := old[0].lock("k")
		w.net.SetDelays(time.Millisecond, 0)
		w.setRTT(old, rest, 30*time.Millisecond)
		w.net.Partition([]string{rest[0].ip, rest[1].ip, rest[2].ip})
		for _, m := range rest {
			m.begin()
		}
		time.Sleep(time.Second + randomDuration(w.rng, 300*time.Millisecond))
		w.net.HealAll()
		w.within(time.Minute, "all have joined", func() bool { return len(w.running()) == 6 })
		if _, err := rest[0].cluster().Lock(w.until(5*time.Second), "k"); err == nil {
			w.fatalf("the key has two holders")
		}
		w.unlock(held)
	})
}

// A cluster is scaled up while its ports take seconds to reply, as under a flood. The new processes
// bootstrap no cluster of their own. They join when the ports reply in time.
func TestVirtualSlowPortsHideNoCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		first, held := w.clusterID(), w.members[0].lock("k")
		w.add(3)
		old, next := w.members[:3], w.members[3:]
		w.setRTT(old, next, 1500*time.Millisecond)
		startAll(next)
		w.waitsFor(next[0], old, "connects but does not answer")
		w.setRTT(old, next, time.Millisecond)
		w.awaitCluster(15*time.Second, first)
		w.unlock(held)
		w.recovers(20 * time.Second)
	})
}

// A new durable cluster meets an older one and ends. Its processes are killed when only some have
// given it up. After their restart all join the first cluster.
func TestLongKilledWhileGivingUpACluster(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 1, func(w *world) {
		w.net.SetDelays(2*time.Millisecond, 2*time.Millisecond)
		w.add(7, restarts, onDisk, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = fixture.DefaultSessionTTL, 3 })
		old, rest := w.members[:3], w.members[3:]
		for _, m := range old {
			m.begin()
		}
		time.Sleep(12 * time.Second)
		w.net.Partition([]string{old[0].ip, old[1].ip, old[2].ip})
		w.start()
		w.net.HealAll()
		second, _ := openCluster(testhook.Inspect(rest[0].cluster()).Node)
		rest[2].crash() // a voter and the standby
		rest[3].crash()
		for _, m := range rest[:2] {
			w.within(30*time.Second, "the others give up the second cluster", func() bool {
				cluster, _ := openCluster(testhook.Inspect(m.cluster()).Node)
				return cluster != second
			})
			m.crash()
		}
		w.net.Partition([]string{old[0].ip, old[1].ip, old[2].ip}) // so that they meet each other first
		time.AfterFunc(2*time.Second, w.net.HealAll)
		w.start()
		w.recovers(30 * time.Second)
	})
}

// Two of three in-memory voters are killed and restart. The third abandons the old cluster and
// joins the new one. Status must report no conflict, because an operator would then stop processes.
func TestVirtualASuccessorIsNoConflict(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		killed := w.members[w.rng.IntN(3)]
		for _, m := range w.others(killed) {
			m.crash()
			sleepUpTo(w.rng, time.Second)
			m.begin()
		}
		w.within(time.Minute, "all run", func() bool { return len(w.running()) == 3 })
		w.recovers(20 * time.Second)
		time.Sleep(5 * time.Second)
		for _, m := range w.members {
			if c := m.cluster().Status().Conflicts; len(c) > 0 {
				w.errorf("%s names a second cluster: %+v", m.cfg.Name, c)
			}
		}
	})
}

// After a takeover, gossip may pass on the dead voters as live members of the old cluster.
func TestVirtualDeadVotersAreNoConflictAfterATakeover(t *testing.T) {
	withWitnessSeeds(t, 14, func(w witnessed) {
		defaultTTL := func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL }
		w.run(time.Minute, w.pods(6, defaultTTL, hearsThatAllAreGone)...)
		w.awaitRoles(time.Minute, 3, 2, 1)
		time.Sleep(10 * time.Second)
		for _, m := range w.withRole(distlock.Voter) {
			m.crash()
		}
		time.Sleep(3 * time.Second)
		w.run(time.Minute, w.pods(3, defaultTTL, hearsThatAllAreGone)...)
		time.Sleep(time.Minute)
		for _, m := range w.running() {
			if n := len(m.ownNode().Gossip.ForeignMembersSinceOpening()); n > 0 {
				w.t.Logf("%s: gossip lists %d dead processes as another cluster", m.cfg.Name, n)
			}
			if got := m.cluster().Status().Conflicts; len(got) > 0 {
				w.errorf("%s: Conflicts = %+v, want none", m.cfg.Name, got)
			}
		}
	})
}

func TestVirtualStatusListsAConflictOnlyWhileItsProcessRuns(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 1 })
		kept, other := w.members[0], w.members[1]
		w.net.Isolate(kept.ip)
		w.start()
		kept.lock("k")
		other.lock("k")
		w.net.HealAll()
		kept.awaitOverview(2*time.Minute, "two-clusters: m1 forms")
		if got := kept.cluster().Status().Conflicts; len(got) != 1 || got[0].Name != "m1" {
			w.errorf("Conflicts = %+v, want m1, as on the dashboard", got)
		}
		other.crash()
		w.within(10*time.Second, "Status drops the dead process", func() bool { return len(kept.cluster().Status().Conflicts) == 0 })
	})
}

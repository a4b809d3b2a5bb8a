package simulation_test

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// The first processes of a cluster (the seeds) often have only each other in Peers. When they
// restart together and do not vote, their roll call misses the running cluster. Its leader dials
// them, and so finds their new cluster during the grace period.

// startBeyondSeeds starts three seeds and five more processes, and restarts the seeds in turn. The
// seeds get their votes back only if they alone are listed. peersOf returns Peers for a process
// that is no seed.
func (w *world) startBeyondSeeds(peersOf func(m *member) []string) (seeds []*member) {
	w.net.SetDelays(500*time.Microsecond, 500*time.Microsecond)
	w.add(8, restarts, func(m *member) { m.cfg.Expect, m.cfg.SessionTTL = 3, fixture.DefaultSessionTTL })
	seeds = w.members[:3]
	for _, m := range w.members[3:] {
		m.cfg.Peers = peersOf(m)
	}
	for _, m := range seeds {
		m.cfg.Peers = w.peers[:3]
		m.begin()
	}
	w.within(time.Minute, "the seeds run", func() bool { return len(w.running()) == 3 })
	w.startVoters(3)
	w.awaitRoles(time.Minute, 3, 2, 3)
	w.leaveInTurn(seeds...)
	w.awaitRoles(time.Minute, 3, 2, 0)
	for _, m := range seeds { // in turn, so that they do not bootstrap a cluster
		<-m.begin().done
	}
	w.awaitRoles(time.Minute, 3, 2, 3)
	sleepUpTo(w.rng, 3*time.Second)
	return seeds
}

func (w *world) leaveInTurn(members ...*member) {
	for _, m := range members {
		if err := m.leave(w.until(time.Minute)); err != nil {
			w.fatalf("%s: leave: %v", m.cfg.Name, err)
		}
	}
}

// keepsOneHolder starts all stopped members, and checks that the first does not get the key of held
// while that lasts. With kept, the cluster of held must continue.
func (w *world) keepsOneHolder(held *distlock.Lock, kept bool) {
	w.start()
	l, err := w.members[0].cluster().Lock(w.until(3*time.Second), held.Key())
	switch {
	case err == nil && held.Err() == nil:
		w.fatalf("the key has two holders")
	case err == nil && !kept:
		w.unlock(l)
	default:
		w.unlock(held)
	}
	w.recovers(30 * time.Second)
	if clusters := w.clusters(); len(clusters) != 1 {
		w.errorf("clusters: %v", clusters)
	}
}

// The nine runs combine three kinds of Peers with three kinds of restart.
func TestVirtualSeedsRestartTogether(t *testing.T) {
	virtual(t, 9, func(w *world) {
		seeds := w.startBeyondSeeds(func(m *member) []string {
			others := slices.Delete(slices.Clone(w.peers), m.i, m.i+1)
			return [][]string{w.peers[:3], w.peers, others}[w.seed%3]
		})
		// The holder must stay. A seed is a standby too while it gets its vote back.
		holder := w.members[len(seeds)]
		for _, m := range w.withRole(distlock.Standby) {
			if !slices.Contains(seeds, m) {
				holder = m
			}
		}
		held, kept := holder.lock("k"), true
		switch w.seed / 3 % 3 {
		case 0:
			kept = w.seed%3 != 0 // otherwise the seeds are the voters
			for _, m := range seeds {
				m.crash()
			}
			sleepUpTo(w.rng, 2*time.Second)
		case 1:
			w.leaveInTurn(seeds...)
			sleepUpTo(w.rng, 10*time.Second)
		case 2: // the leader leaves while the seeds start
			w.leaveInTurn(seeds...)
			sleepUpTo(w.rng, 3*time.Second)
			leader := w.leader()
			if leader == holder { // it has got the vote of a seed, and then the lead
				w.unlock(held)
				held = w.others(leader)[0].lock("k")
			}
			for _, m := range seeds {
				m.begin()
			}
			w.leaveInTurn(leader)
			w.within(time.Minute, "the seeds have joined", func() bool { return len(w.running()) == 7 })
		}
		w.keepsOneHolder(held, kept)
	})
}

func TestVirtualASingleSeedRestarts(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, restarts, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		seed := w.members[0]
		seed.cfg.Peers, seed.cfg.Expect = w.peers[:1], 1
		<-seed.begin().done
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 1, 0)
		held := w.members[3].lock("k")
		w.leaveInTurn(seed)
		sleepUpTo(w.rng, 5*time.Second)
		w.keepsOneHolder(held, true)
	})
}

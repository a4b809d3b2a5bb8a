package simulation_test

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/harness/fixture"
)

// The first processes of a cluster (the seeds) often have only each other in Peers. When they
// restart together, only the running cluster can keep them from bootstrapping a second one.

// startBeyondSeeds starts three seeds and five more processes, and moves the votes to these.
// peersOf returns Peers for a process that is no seed.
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

// keepsOneHolder starts all stopped members, and checks that the first does not get the key of
// held.
func (w *world) keepsOneHolder(held *distlock.Lock) {
	w.start()
	if _, err := w.members[0].cluster().Lock(w.until(3*time.Second), held.Key()); err == nil {
		w.fatalf("the key has two holders")
	}
	w.unlock(held)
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
		held := w.withRole(distlock.Standby)[0].lock("k")
		switch w.seed / 3 % 3 {
		case 0:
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
			for _, m := range seeds {
				m.begin()
			}
			w.leaveInTurn(w.leader())
			w.within(time.Minute, "the seeds have joined", func() bool { return len(w.running()) == 7 })
		}
		w.keepsOneHolder(held)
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
		w.keepsOneHolder(held)
	})
}

// The names of stopped seeds do not resolve. The leader, or the next one, still dials their
// addresses.
func testLongSeedsWhoseNamesVanish(t *testing.T) {
	virtual(t, 2, func(w *world) {
		names := &fixture.Resolver{}
		w.names = names
		seeds := w.startBeyondSeeds(func(*member) (peers []string) {
			for _, m := range w.members {
				names.Set(m.cfg.Name, m.ip)
				peers = append(peers, m.cfg.Name+":7950")
			}
			return peers
		})
		held := w.withRole(distlock.Standby)[0].lock("k")
		for _, m := range seeds {
			w.leaveInTurn(m)
			names.Set(m.cfg.Name)
		}
		if w.seed%2 == 0 {
			w.leaveInTurn(w.leader())
		}
		time.Sleep(2*time.Second + randomDuration(w.rng, 3*time.Second))
		w.keepsOneHolder(held)
	})
}

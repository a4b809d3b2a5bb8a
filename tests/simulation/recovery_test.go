package simulation_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// Two of three in-memory voters are killed and restart in place. They are new servers, so the
// survivor cannot elect a leader with them. It gives up the cluster, and all three bootstrap a new
// one.
func TestFeatureMajorityRestartedInPlace(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3)
		w.startVoters(3)
		survivor := w.members[w.rng.IntN(3)]
		held := survivor.lock("k")
		for _, m := range w.others(survivor) {
			m.crash()
		}
		sleepUpTo(w.rng, 5*time.Second)
		for _, m := range w.members {
			if m != survivor {
				m.begin()
			}
		}
		proven := time.Now()
		granted, err := survivor.cluster().Lock(w.until(time.Minute), "other")
		if err != nil {
			w.fatalf("no lock after the voters have restarted: %v", err)
		}
		if took := time.Since(proven); took > 3*time.Second+survivor.cfg.SessionTTL {
			w.errorf("the first lock came %s after the last proof of death", took)
		}
		select {
		case <-held.Done():
		default:
			w.errorf("a lock of the cluster that has ended is still held")
		}
		if granted.Fence() <= held.Fence() {
			w.errorf("fence %d of the new cluster is not above fence %d of the old one", granted.Fence(), held.Fence())
		}
		w.unlock(granted)
		for _, m := range w.members {
			if m != survivor {
				<-m.joining.done
			}
		}
		w.recovers(10 * time.Second)
	})
}

// Two of three voters are repeatedly killed and restarted in place. Gossip still lists the killed
// instances as alive, so the founders see several instances with one name.
func TestVirtualMajorityRestartedAgainAndAgain(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		for round := range byTier(2, 5) {
			survivor := w.members[round%3]
			lost := w.others(survivor)
			for _, m := range lost {
				m.crash()
			}
			for _, m := range lost {
				m.begin()
			}
			began := time.Now()
			w.unlock(survivor.lock("k"))
			if took := time.Since(began); took > 3*time.Second+survivor.cfg.SessionTTL {
				w.errorf("round %d: the first lock came %s after the last proof of death", round, took)
			}
			for _, m := range lost {
				<-m.joining.done
				m.joining = nil
			}
			w.within(10*time.Second, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
		}
	})
}

// A leader needs a second to notice that its followers have restarted. It must not then wait for
// the tick of an idle process too, whenever in the second the crash comes.
func TestVirtualLeaderRecoversSoonAfterItResigns(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, restarts)
		w.startVoters(3)
		for phase := time.Duration(0); phase < time.Second; phase += 300 * time.Millisecond {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(2*time.Second + phase)))
			survivor := w.leader()
			lost := w.others(survivor)
			ended := clusterOf(survivor.cluster())
			for _, m := range lost {
				m.crash()
				m.begin()
			}
			w.within(2*time.Second, "the leader has given up its cluster", func() bool { return clusterOf(survivor.cluster()) != ended })
			for _, m := range lost {
				<-m.joining.done
				m.joining = nil
			}
			w.unlock(survivor.lock("k"))
			w.within(10*time.Second, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
		}
	})
}

// All three voters in memory leave and start again within a second.
func TestVirtualGracefulRestartOfAll(t *testing.T) {
	virtual(t, 6, func(w *world) {
		w.add(3)
		w.startVoters(3)
		var restarts sync.WaitGroup
		for _, m := range w.members {
			wait := time.Duration(w.rng.Int64N(int64(time.Second)))
			restarts.Go(func() {
				time.Sleep(wait)
				if err := m.leave(w.until(20 * time.Second)); err != nil {
					w.note("%s: %v", m.cfg.Name, err)
				}
				m.begin()
			})
		}
		restarts.Wait()
		for _, m := range w.members {
			<-m.joining.done
			if m.joining.err != nil {
				w.errorf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.recovers(10 * time.Second)
	})
}

// Two of three voters are lost, and nothing proves their death. The survivor names them and waits.
// After Reform it serves alone. A lost voter that returns gives up its locks and joins.
func TestFeatureReform(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3)
		w.startVoters(3)
		survivor := w.members[w.rng.IntN(3)]
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err == nil || !strings.Contains(err.Error(), "leader") {
			w.fatalf("Reform while a leader exists: %v", err)
		}
		old := survivor.lock("old")
		lost := w.others(survivor)
		lost[0].crash()
		w.net.Isolate(lost[1].ip)
		w.within(10*time.Second, "the survivor has lost its session", func() bool { return old.Err() != nil })
		time.Sleep(time.Duration(w.rng.IntN(90)) * time.Second)
		if _, err := survivor.cluster().TryLock(w.until(2*time.Second), "k"); err == nil {
			w.fatalf("a lock without a majority")
		}
		err := survivor.cluster().Reform(w.until(10*time.Second), lost[0].cfg.Name)
		if err == nil || !strings.Contains(err.Error(), lost[1].cfg.Name) {
			w.fatalf("Reform that names one of two: %v", err)
		}
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		if l := survivor.lock("k"); l.Fence() <= old.Fence() {
			w.errorf("fence %d after fence %d", l.Fence(), old.Fence())
		} else {
			w.unlock(l)
		}
		w.net.HealAll()
		w.within(time.Minute, "the lost voter has joined", func() bool {
			return lost[1].cluster().Status().Leader == survivor.cluster().Status().Leader
		})
		lost[0].begin()
		<-lost[0].joining.done
		w.recovers(10 * time.Second)
	})
}

// Three processes have one name by mistake, so two of them cannot join. They are voters anyway.
// When they start again with names of their own, all three form a cluster.
func TestVirtualVotersThatCannotJoin(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, func(m *member) { m.cfg.Name = "shop" })
		for _, m := range w.members {
			m.begin()
		}
		for i, m := range w.members {
			<-m.joining.done
			if errors.Is(m.joining.err, distlock.ErrNameTaken) {
				m.cfg.Name = []string{"a", "b", "c"}[i]
			} else if m.joining.err != nil {
				w.errorf("join: %v", m.joining.err)
			}
		}
		time.Sleep(time.Minute)
		w.start()
		w.recovers(10 * time.Second)
	})
}

// A voter is isolated until its session expires, and another process takes its name. When the
// partition heals, the voter stops with ErrNameTaken. It sends a leave message, so the other
// process is promoted at once.
func TestVirtualNameTakenDuringAPartition(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3)
		w.startVoters(3)
		cut := w.others(w.leader())[0]
		w.add(1)
		second := w.members[3]
		w.net.Isolate(cut.ip)
		second.cfg.Name = cut.cfg.Name
		if err := second.join(w.until(30 * time.Second)); err != nil {
			w.fatalf("join: %v", err)
		}
		w.net.HealAll()
		select {
		case <-cut.cluster().Done():
		case <-time.After(20 * time.Second):
			w.fatalf("two processes have the name %q, and both run", cut.cfg.Name)
		}
		if err := cut.cluster().Err(); !errors.Is(err, distlock.ErrNameTaken) {
			w.errorf("the member stopped with %v", err)
		}
		cut.crash()
		w.within(3*time.Second, "the second process votes", func() bool { return second.cluster().Status().Role == distlock.Voter })
		w.recovers(10 * time.Second)
	})
}

// One of five voters is isolated, and the operator calls Reform on it by mistake. After the
// partition heals, the whole network fails for two seconds, less than a SessionTTL. The fifth voter
// claims that the cluster has ended. The other four reach each other again, so they keep their
// locks.
func TestVirtualOneWrongVoterEndsNoCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(5, func(m *member) { m.cfg.Voters, m.cfg.SessionTTL = 5, fixture.DefaultSessionTTL })
		w.startVoters(5)
		leader := w.leader()
		wrong, holder := w.others(leader)[0], w.others(leader)[1]
		w.net.Isolate(wrong.ip)
		time.Sleep(40 * time.Second)
		if err := wrong.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		time.Sleep(2 * time.Second)
		held := holder.lock("k")
		w.net.HealAll()
		time.Sleep(2 * time.Second)
		if err := held.Err(); err != nil {
			w.fatalf("the lock was lost before the network failed: %v", err)
		}
		w.note("the switch restarts")
		for _, m := range w.members {
			w.net.Isolate(m.ip)
		}
		time.Sleep(2 * time.Second)
		w.net.HealAll()
		time.Sleep(5 * time.Second)
		if err := held.Err(); err != nil {
			w.errorf("four of five voters answer each other, and yet the lock is lost: %v", err)
		}
	})
}

// Four of five machines are lost permanently. One is replaced, under a new name and address. After
// Reform the survivor and the replacement form a cluster, although Expect is three.
func TestVirtualReformWithAReplacement(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(5)
		w.startVoters(3)
		survivor := w.members[w.rng.IntN(5)]
		for survivor.cluster().Status().Role != distlock.Voter {
			survivor = w.members[w.rng.IntN(5)]
		}
		for _, m := range w.others(survivor) {
			m.crash()
		}
		time.Sleep(20 * time.Second)
		w.add(1, func(m *member) { m.cfg.Expect = 3 })
		replacement := w.members[5]
		replacement.cfg.JoinTimeout = time.Hour
		replacement.begin()
		time.Sleep(time.Duration(5+w.rng.IntN(60)) * time.Second)
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		l, err := survivor.cluster().Lock(w.until(3*time.Minute), "k")
		if err == nil {
			w.unlock(l)
			<-replacement.joining.done
			return
		}
		w.errorf("no lock within 3 minutes after Reform: %v", err)
		w.errorf("Reform again: %v", survivor.cluster().Reform(w.until(10*time.Second)))
	})
}

// A voter dies and restarts a minute later. Then the other two die and restart. By then gossip has
// forgotten the first voter's old instance and its address.
func TestVirtualOneAfterTheOthers(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		first := w.leader()
		first.crash()
		time.Sleep(time.Minute)
		w.startVoters(3)
		for _, m := range w.others(first) {
			m.crash()
		}
		time.Sleep(time.Minute)
		w.start()
		w.recovers(20 * time.Second)
	})
}

// Three in-memory processes are killed and restarted many times within a second. Gossip lists all
// instances as alive for a while. The last instances still find each other soon.
func TestVirtualKilledOften(t *testing.T) {
	virtual(t, 4, func(w *world) {
		const limit = 5*time.Second + fixture.DefaultSessionTTL
		w.add(3, restarts, func(m *member) {
			m.cfg.SessionTTL, m.cfg.JoinTimeout, m.cfg.Expect = fixture.DefaultSessionTTL, time.Hour, 2
		})
		w.startVoters(3)
		for range 12 {
			for _, m := range w.members {
				m.crash()
				m.begin()
				sleepUpTo(w.rng, 50*time.Millisecond)
			}
		}
		began := time.Now()
		for _, m := range w.members {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.unlock(w.members[0].lock("k"))
		if took := time.Since(began); took > limit {
			w.errorf("the first lock came %s after the last start", took)
		}
	})
}

// Gossip lists killed processes as alive for seconds. With a Secret, their successors drop the
// packets that are addressed to them. The recovery must not depend on those packets.
func TestLongMajorityKilledRepeatedly(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 1, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.Secret = fixture.Secret })
		w.startVoters(3)
		for round := range 8 {
			survivor := w.members[round%3]
			for _, m := range w.others(survivor) {
				m.crash()
			}
			began := time.Now()
			w.start()
			w.recovers(10 * time.Second)
			if took := time.Since(began); took > 3*time.Second+survivor.cfg.SessionTTL {
				w.fatalf("round %d: the recovery took %s", round, took)
			}
		}
	})
}

// Pods in memory are killed and replaced at new addresses. One new pod has joined the cluster, and
// still waits for the session of its predecessor when the other voters die. Nothing proves their
// death, and nobody can call Reform during Join. So the next cluster starts when that Join ends.
func TestVirtualJoinTimeoutFreesAPodFromALostCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		f := newStatefulSet(w, 3)
		defer f.load.end()
		defer f.close()
		for _, r := range f.replicas {
			f.start(r, 0)
		}
		time.Sleep(30 * time.Second)
		first := f.replicas[0]
		f.replacePod(first)
		time.Sleep(3*time.Second + randomDuration(w.rng, 3*time.Second))
		for _, r := range slices.Clone(f.replicas[1:]) {
			f.replacePod(r)
		}
		f.settle()
		if _, unserved := f.served(fixture.DefaultJoinTimeout / 2); len(unserved) != 3 {
			w.fatalf("a new cluster grants, although nothing proves that the old one has stopped")
		}
		if _, unserved := f.served(fixture.DefaultJoinTimeout/2 + servedWithin); len(unserved) > 0 {
			w.errorf("not served: %s", names(unserved))
		}
	})
}

// Rolling updates kill each pod six times before the first cluster opens. Gossip then lists many
// more dead pods than live ones.
func TestVirtualAClusterStartsAmongManyDeadPods(t *testing.T) {
	virtual(t, 2, func(w *world) {
		f := newStatefulSet(w, 4)
		defer f.load.end()
		defer f.close()
		for _, r := range f.replicas {
			r.cfg.Expect = 5 // too many, so that no cluster opens yet
			f.start(r, 0)
		}
		f.expect = 5
		for kill := range 24 {
			if kill == 20 {
				f.expect = 3
			}
			time.Sleep(500 * time.Millisecond)
			f.replacePod(f.replicas[kill%4])
		}
		f.settle()
		took, unserved := f.served(fixture.DefaultSessionTTL + 10*time.Second)
		if len(unserved) > 0 {
			w.errorf("not served: %s", names(unserved))
		}
		w.t.Logf("served after %s", took.Round(time.Second))
	})
}

package simulation_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// All voters are killed and restarted in memory while a client holds a lock. The new cluster grants
// the key once the client has given it up, and not before.
func TestVirtualRestartOfAllVoters(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(4, restarts, fourthIsClient)
		voters, client := w.members[:3], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		w.startVoters(3)
		held := client.lock("k")
		for _, m := range voters {
			m.crash()
		}
		sleepUpTo(w.rng, time.Second)
		w.joinAll(voters...)
		w.heldUntilGranted(held, voters[0])
	})
}

// Two of three voters restart together with a new process. The third voter survives and reaches
// only the client, which holds a lock. The founders list neither of them.
func TestVirtualSurvivingVoterHidesNoHolder(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(4, restarts, defaultSessionTTL)
		voters, client := w.members[:3], w.members[3]
		seeds := []string{w.peers[0], w.peers[1]}
		for _, m := range w.members {
			m.cfg.Peers = seeds
		}
		client.cfg.NoVote = true
		w.startVoters(3)
		held := client.lock("k")
		w.net.Isolate(voters[2].ip)
		w.net.Heal(voters[2].ip, client.ip)
		for _, m := range voters[:2] {
			m.crash()
		}
		w.add(1, restarts, defaultSessionTTL)
		sleepUpTo(w.rng, time.Second)
		for _, m := range []*member{voters[0], voters[1], w.members[4]} {
			m.cfg.Peers = seeds
			m.begin()
		}
		w.noSecondHolder(held, voters[0], voters[1], w.members[4])
	})
}

// noSecondHolder checks that founders, which are joining, do not get the key of held too early.
// Either they bootstrap a cluster, whose grace period outlasts the lock. Or gossip tells them of
// the old cluster first, and they all still wait for its leader after the holder has given up.
func (w *world) noSecondHolder(held *distlock.Lock, founders ...*member) {
	w.t.Helper()
	for ctx := w.until(3 * fixture.DefaultSessionTTL); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		for _, m := range founders {
			if m.cluster() != nil {
				w.heldUntilGranted(held, m)
				return
			}
		}
	}
	w.t.Log("the founders wait for the old cluster")
	wantDone(w.t, held, distlock.ErrSessionLost)
	for _, m := range founders {
		m.joining.cancel()
		<-m.joining.done
		fixture.WantError(w.t, m.cfg.Name, m.joining.err, distlock.ErrNoQuorum, "has no leader")
	}
}

// heldUntilGranted waits until m gets the key of held, whose holder must have given it up by then.
func (w *world) heldUntilGranted(held *distlock.Lock, m *member) {
	w.t.Helper()
	granted, err := m.cluster().Lock(w.until(2*time.Minute), held.Key())
	if err != nil {
		w.fatalf("no lock after the grace period: %v", err)
	}
	select {
	case <-held.Done():
	default:
		w.errorf("fence %d is granted while another process holds fence %d", granted.Fence(), held.Fence())
	}
}

// The voters restart with no directory or a new one, while an unreachable client holds a lock. They
// grant nothing until the client has given up the lock.
func TestVirtualNewDirectories(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		before, after int // members with a DataDir
	}{{"memory", 0, 0}, {"new directories", 3, 3}, {"first directories", 0, 3}} {
		t.Run(c.name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(4)
				voters, client := w.members[:3], w.members[3]
				client.cfg.NoVote, client.cfg.SessionTTL = true, 20*time.Second
				for _, m := range voters[:c.before] {
					onDisk(m)
				}
				w.startVoters(3)
				held := client.lock("k")
				w.net.Isolate(client.ip)
				for i, m := range voters {
					m.crash()
					m.cfg.DataDir = ""
					if i < c.after {
						onDisk(m)
					}
				}
				w.start()
				w.heldUntilGranted(held, voters[0])
			})
		})
	}
}

// In an ordinary first start every address answers. The grace period begins within half a second of
// the last process. Join waits for its end, so TryLock does not meet it.
func TestFeatureFirstLockOfANewCluster(t *testing.T) {
	virtual(t, 5, func(w *world) {
		w.add(3 + w.rng.IntN(3))
		for _, m := range w.members {
			sleepUpTo(w.rng, time.Second)
			m.begin()
		}
		last := time.Now()
		for _, m := range w.members {
			<-m.joining.done
			w.wantGracePeriodOver(m.cluster(), "Join")
			l, err := m.cluster().TryLock(w.until(time.Second), m.cfg.Name)
			if err != nil {
				w.fatalf("%s: the first TryLock: %v", m.cfg.Name, err)
			}
			w.unlock(l)
		}
		ttl := w.members[0].cfg.SessionTTL
		if took := time.Since(w.began); took < ttl {
			w.errorf("all have a lock %s after the first start", took)
		}
		if took := time.Since(last); took > 500*time.Millisecond+ttl {
			w.errorf("all have a lock %s after the last start", took)
		}
	})
}

// Each new leader waits a whole SessionTTL, because it does not know what the roll calls of the
// last one have seen. Until then no process says that it is ready.
func TestVirtualGracePeriodRestartsWithEachLeader(t *testing.T) {
	virtual(t, 2, func(w *world) {
		const ttl = 6 * time.Second
		w.add(4, restarts, func(m *member) { m.cfg.SessionTTL = ttl })
		startAll(w.members)
		var elected time.Time
		for range 2 {
			time.Sleep(ttl - 2*time.Second)
			for _, m := range w.members {
				if m.cluster().Status().Ready {
					w.errorf("%s says that it is ready", m.cfg.Name)
				}
			}
			leader := w.leader()
			leader.crash()
			w.leader()
			elected = time.Now()
			leader.callStart()
		}
		w.members[0].lock("k")
		w.wantBetween("the first lock after the election", time.Since(elected), ttl-10*time.Millisecond, ttl+time.Second)
	})
}

// One of the configured processes does not start, so its address is silent or refuses connections.
// The others wait a second for it, and then begin the grace period.
func TestVirtualFirstLockWithoutOne(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		if w.rng.IntN(2) == 0 {
			w.net.Isolate(w.members[3].ip)
		}
		for _, m := range w.members[:3] {
			sleepUpTo(w.rng, time.Second)
			m.begin()
		}
		last := time.Now()
		for _, m := range w.members[:3] {
			<-m.joining.done
			m.lock(m.cfg.Name)
		}
		if took := time.Since(last); took > fixture.DefaultSessionTTL+1500*time.Millisecond {
			w.errorf("all have a lock %s after the last start", took)
		}
	})
}

// The voters get a shorter SessionTTL by a rolling update, and then all are killed at the same
// time. The new cluster does not know of the longer SessionTTL of a client that is isolated.
func TestVirtualShorterSessionTTL(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = 30 * time.Second })
		voters, client := w.members[:3], w.members[3]
		client.cfg.NoVote = true
		w.startVoters(3)
		for _, m := range voters {
			m.cfg.SessionTTL = 5 * time.Second
			if err := m.cluster().Leave(w.until(time.Minute)); err != nil {
				w.fatalf("leave: %v", err)
			}
			m.crash()
			w.start()
			w.within(time.Minute, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
		}
		held := client.lock("k")
		time.Sleep(30 * time.Second)
		w.net.Isolate(client.ip)
		for _, m := range voters {
			m.crash()
		}
		for _, m := range voters {
			m.begin()
		}
		<-voters[0].joining.done
		w.heldUntilGranted(held, voters[0])
	})
}

// Two rolling updates within a minute change the SessionTTL of the voters. A client that is
// isolated still relies on the first value.
func TestLongSessionTTLChangesTwice(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(4, restarts, func(m *member) { m.cfg.SessionTTL = 60 * time.Second })
		voters, client := w.members[:3], w.members[3]
		client.cfg.NoVote = true
		w.startVoters(3)
		held := client.lock("k")
		w.net.Isolate(client.ip)
		for _, ttl := range []time.Duration{10 * time.Second, 15 * time.Second} {
			w.note("the voters get a SessionTTL of %s", ttl)
			for _, m := range voters {
				m.cfg.SessionTTL = ttl
				if err := m.leave(w.until(time.Minute)); err != nil {
					w.fatalf("leave: %v", err)
				}
				if err := m.join(w.until(time.Minute)); err != nil {
					w.fatalf("join: %v", err)
				}
				w.within(time.Minute, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
			}
			time.Sleep(time.Second)
		}
		w.heldUntilGranted(held, voters[0])
	})
}

// A client that is not in Peers holds a lock and is isolated. Gossip marks it as failed. Then two
// of three voters are killed and restart in place. The new cluster waits until the client's session
// has expired.
func TestLongSilentClientHolds(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = 60 * time.Second })
		voters, client := w.members[:3], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		client.cfg.NoVote = true
		w.startVoters(3)
		held := client.lock("k")
		w.net.Isolate(client.ip)
		time.Sleep(20 * time.Second)
		for _, m := range voters[:2] {
			m.crash()
		}
		for _, m := range voters[:2] {
			m.begin()
		}
		w.heldUntilGranted(held, voters[2])
	})
}

// One voter is isolated for longer than a SessionTTL, and the other two grant a lock to a client.
// Then those two are killed, the client is isolated, and the first voter returns. The client's
// session may still be valid.
func TestVirtualSurvivorWasCutOff(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		voters, client := w.members[:3], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		client.cfg.NoVote = true
		w.startVoters(3)
		leader := w.leader(voters...)
		var survivor *member
		for _, m := range voters {
			if m != leader {
				survivor = m
			}
		}
		w.net.Isolate(survivor.ip)
		time.Sleep(fixture.DefaultSessionTTL + 2*time.Second)
		held := client.lock("k")
		w.net.Isolate(client.ip)
		for _, m := range voters {
			if m != survivor {
				m.crash()
				w.net.Heal(m.ip, survivor.ip)
				m.begin()
			}
		}
		w.heldUntilGranted(held, survivor)
	})
}

// peersAtRandom sets Peers in one of four common patterns. All members are connected, directly or
// indirectly.
func (w *world) peersAtRandom() {
	seeds := 1 + w.rng.IntN(len(w.members))
	pattern := w.rng.IntN(4)
	for i, m := range w.members {
		switch pattern {
		case 0: // each member lists all members
			m.cfg.Peers = w.peers
		case 1: // each member lists all seeds
			m.cfg.Peers = w.peers[:seeds]
		case 2: // each member lists one seed, and the seeds list each other
			m.cfg.Peers = w.peers[:seeds]
			if i >= seeds {
				m.cfg.Peers = w.peers[i%seeds : i%seeds+1]
			}
		default: // each member lists an earlier member and itself
			m.cfg.Peers = []string{w.peers[w.rng.IntN(max(i, 1))], w.peers[i]}
		}
	}
}

// Random in-memory processes are killed and restarted, with random Peers and SessionTTLs. No key
// ever has two holders.
func TestLongRestartsInMemory(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 4, func(w *world) {
		n := 3 + w.rng.IntN(5)
		w.add(n, func(m *member) {
			m.cfg.Expect, m.cfg.JoinTimeout = n/2+1, time.Hour
			m.cfg.SessionTTL = time.Duration(2+w.rng.IntN(19)) * time.Second
			m.cfg.NoVote = m.i >= 3 && w.rng.IntN(3) == 0
			if w.rng.IntN(2) == 0 {
				restarts(m)
			}
		})
		w.peersAtRandom()
		for _, m := range w.members {
			m.begin()
		}
		w.within(2*time.Minute, "a member has joined", func() bool { return len(w.running()) > 0 })
		time.Sleep(2 * time.Second)
		l := (&load{workers: 4, keys: 6, hold: 30 * time.Second, onlyLocks: true}).begin(w)
		for range 1 + w.rng.IntN(3) {
			sleepUpTo(w.rng, 4*time.Second)
			w.killAndRestart(w.victims())
		}
		time.Sleep(time.Duration(5+w.rng.IntN(20)) * time.Second)
		l.end()
		w.history.check()
		w.t.Logf("%d grants, %d lost", w.history.count(), w.history.lost)
	})
}

// victims returns the indexes of random members. Half of the time they include all voters.
func (w *world) victims() []int {
	all := w.rng.Perm(len(w.members))
	victims := all[:1+w.rng.IntN(len(all))]
	if w.rng.IntN(2) == 0 {
		return victims
	}
	for _, m := range w.running() {
		if m.cluster().Status().Role == distlock.Voter && !slices.Contains(victims, m.i) {
			victims = append(victims, m.i)
		}
	}
	return victims
}

// killAndRestart kills these members within half a second and starts each again within the next
// one.
func (w *world) killAndRestart(which []int) {
	slices.Sort(which)
	var restarted sync.WaitGroup
	for _, i := range which {
		m := w.members[i]
		kill := time.Duration(w.rng.Int64N(int64(500 * time.Millisecond)))
		back := []time.Duration{0, time.Duration(w.rng.Int64N(int64(time.Second)))}[w.rng.IntN(2)]
		restarted.Go(func() {
			time.Sleep(kill)
			w.note("%s is killed", m.cfg.Name)
			m.crash()
			time.Sleep(back)
			w.note("%s starts again", m.cfg.Name)
			m.begin()
		})
	}
	restarted.Wait()
}

// wantGracePeriodOver checks that the end of the grace period of c's cluster is committed, now that
// call has returned. A successful TryLock does not show that, because it waits for the end itself.
func (w *world) wantGracePeriodOver(c *distlock.Cluster, call string) {
	w.t.Helper()
	cluster, _ := openCluster(testhook.Inspect(c).Node)
	for _, m := range w.running() {
		if rep := m.ownNode().LocalRaft.Replica(); rep != nil {
			if v := rep.FSM.View(); v.Cluster() == cluster && v.Open() && !v.InGracePeriod() {
				return
			}
		}
	}
	w.errorf("%s has returned before the end of the grace period", call)
}

package simulation_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// These tests check that the quorum survives a voter that leaves at a bad time, an undetected dead
// standby, and members that the leader cannot reach.

// standby returns a running member that reports itself as a standby.
func (w *world) standby() *member {
	w.t.Helper()
	for _, m := range w.running() {
		if m.cluster().Status().Role == distlock.Standby {
			return m
		}
	}
	w.fatalf("no standby")
	return nil
}

// The only voter leaves only after a standby has replaced it, in memory and on disk. No lock is
// lost.
func TestVirtualTheOnlyVoterIsReplacedFirst(t *testing.T) {
	t.Parallel()
	for _, disk := range []bool{false, true} {
		t.Run(fmt.Sprintf("on disk %v", disk), func(t *testing.T) {
			virtual(t, 3, func(w *world) {
				w.add(3, func(m *member) { m.cfg.Voters = 1 })
				if disk {
					for _, m := range w.members {
						onDisk(m)
					}
				}
				w.start()
				w.awaitRoles(30*time.Second, 1, 2, 0)
				leaver := w.leader()
				rest := w.others(leaver)
				held := rest[0].lock("held")
				began := time.Now()
				if err := leaver.leave(w.until(30 * time.Second)); err != nil {
					w.errorf("%s: Leave() = %v, want nil", leaver.cfg.Name, err)
				}
				if took := time.Since(began); took > 5*time.Second {
					w.errorf("the member left in %s", took)
				}
				w.unlock(rest[1].lock("other"))
				if err := held.Err(); err != nil {
					w.errorf("another member's lock: %v", err)
				}
				w.unlock(held)
				w.recovers(20 * time.Second)
			})
		})
	}
}

// An in-memory voter that leaves while another is dead waits until the dead one returns. Otherwise
// the third voter would never have a quorum again.
func TestVirtualAVoterInMemoryWaitsUntilItCanGo(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, restarts)
		w.startVoters(3)
		dead, leaver := w.others(w.leader())[0], w.others(w.leader())[1]
		if w.rng.IntN(2) == 0 {
			leaver = w.leader()
		}
		dead.crash()
		w.within(20*time.Second, "the others know", func() bool {
			for _, m := range w.running() {
				if m.sees(dead).State != distlock.Failed {
					return false
				}
			}
			return true
		})
		left := make(chan error, 1)
		go func() { left <- leaver.leave(w.until(time.Minute)) }() // ends within the minute
		time.Sleep(2 * time.Second)
		if err := dead.join(context.Background()); err != nil {
			w.fatalf("join: %v", err)
		}
		if err := <-left; err != nil {
			w.errorf("%s: Leave() = %v, want nil", leaver.cfg.Name, err)
		}
		w.recovers(20 * time.Second)
	})
}

// A standby dies just before it would replace a lost voter. It must not be promoted, because two
// live voters of four are no quorum.
func TestVirtualADeadStandbyIsNotPromoted(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(4)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		standby := w.standby()
		var lost *member
		for _, m := range w.others(w.leader()) {
			if m != standby {
				lost = m
			}
		}
		lost.crash()
		// The leader replaces a lost voter after 20 s.
		time.Sleep(17500*time.Millisecond + time.Duration(w.rng.Int64N(int64(2480*time.Millisecond))))
		standby.crash()
		w.note("%s and %s are dead", lost.cfg.Name, standby.cfg.Name)
		time.Sleep(15 * time.Second)
		w.recovers(20 * time.Second)
	})
}

// Between the promotion of a standby and the removal of the lost voter, one more failure would
// break the quorum. The leader therefore removes the lost voter at once.
func TestVirtualAReplacedVoterIsRemovedAtOnce(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(4)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		standby, leader := w.standby(), w.leader()
		lost := w.others(leader)[0]
		if lost == standby {
			lost = w.others(leader)[1]
		}
		lost.crash()
		w.within(time.Minute, "the standby votes", func() bool { return leader.sees(standby).Role == distlock.Voter })
		took := w.within(time.Minute, "the lost voter is removed", func() bool { return leader.sees(lost).Role != distlock.Voter })
		if took > 100*time.Millisecond {
			w.errorf("the lost voter stayed a voter for %s", took)
		}
	})
}

// A standby that the leader cannot reach loses its role, even if other members reach it. A leaving
// voter does not wait for it.
func TestVirtualAStandbyThatTheLeaderCannotReach(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(4)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		standby := w.standby()
		leader := w.leader()
		w.net.Cut(leader.ip, standby.ip)
		for range 400 { // more entries than a standby may lag
			w.unlock(leader.lock("load"))
		}
		w.within(45*time.Second, "it is no standby any more", func() bool { return leader.sees(standby).Role == distlock.Client })
		var leaver *member
		for _, m := range w.others(leader) {
			if m != standby {
				leaver = m
			}
		}
		began := time.Now()
		if err := leaver.leave(w.until(30 * time.Second)); err != nil {
			w.errorf("%s: Leave() = %v, want nil", leaver.cfg.Name, err)
		}
		if took := time.Since(began); took > 5*time.Second {
			w.errorf("%s left in %s", leaver.cfg.Name, took)
		}
		w.net.HealAll()
		w.awaitRoles(60*time.Second, 3, 0, 0)
		w.recovers(20 * time.Second)
	})
}

// A leaving leader transfers leadership at once, even while it dials an unreachable member.
func TestVirtualALeaderLeavesWhileItDials(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(4)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		leader := w.leader()
		w.add(1)
		far := w.members[4]
		w.net.Cut(leader.ip, far.ip)
		if err := far.join(context.Background()); err != nil {
			w.fatalf("join: %v", err)
		}
		// A dial lasts two seconds.
		time.Sleep(time.Duration(w.rng.Int64N(int64(1500 * time.Millisecond))))
		left := make(chan error, 1)
		go func() { left <- leader.leave(w.until(time.Minute)) }() // ends within the minute
		var worst time.Duration
		for user := w.others(leader)[0]; leader.cluster() != nil; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			w.unlock(user.lock("load"))
			worst = max(worst, time.Since(began))
		}
		if err := <-left; err != nil {
			w.errorf("%s: Leave() = %v, want nil", leader.cfg.Name, err)
		}
		w.note("the worst lock took %s", worst)
		if worst > time.Second {
			w.errorf("a lock took %s while the leader left", worst)
		}
		w.recovers(20 * time.Second)
	})
}

// A voter is killed, and a new process starts. An update then kills the next old process as soon as
// the new one is ready. The majority must outlive that.
func TestVirtualReadyMeansThatAnotherMayDie(t *testing.T) {
	virtual(t, 6, func(w *world) {
		w.add(4)
		old := w.members[:3]
		for _, m := range old {
			m.begin()
		}
		for _, m := range old {
			<-m.joining.done
		}
		w.within(time.Minute, "three voters", func() bool { return w.voterCount() == 3 })
		leader := w.leader(old...)
		killed, next := w.others(leader)[0], leader
		if w.rng.IntN(2) == 0 {
			next = w.others(leader)[1]
		}
		killed.crash()
		replacement := w.members[3]
		replacement.begin()
		<-replacement.joining.done
		w.within(time.Minute, "the new process is ready", func() bool {
			return testhook.Inspect(replacement.cluster()).Node.Membership.RoleStable(w.until(time.Second)) == nil
		})
		next.crash()
		if _, err := replacement.cluster().Lock(w.until(15*time.Second), "k"); err != nil {
			w.fatalf("the majority is lost: %v", err)
		}
	})
}

// Three processes with a DataDir are restarted one after the other. As soon as one is ready,
// another one is killed: the majority still lives, so locks are granted again after an election.
func TestVirtualReadyMeansOneMoreMayStop(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		for range 3 {
			restarted := w.members[w.rng.IntN(3)]
			if err := restarted.cluster().Leave(w.until(20 * time.Second)); err != nil {
				w.fatalf("Leave: %v", err)
			}
			if err := restarted.join(context.Background()); err != nil {
				w.fatalf("Join: %v", err)
			}
			w.within(time.Minute, "it is ready", func() bool {
				c := restarted.cluster()
				// As /readyz.
				return testhook.Inspect(c).Unready() == nil && testhook.Inspect(c).RoleStable(w.until(time.Minute)) == nil
			})
			others := w.others(restarted)
			killed := others[w.rng.IntN(len(others))]
			killed.crash()
			w.unlock(restarted.lock("k"))
			killed.begin()
			<-killed.joining.done
			time.Sleep(10 * time.Second)
		}
	})
}

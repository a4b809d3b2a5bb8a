package simulation_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/harness/fixture"
)

// In these tests a new cluster replaces one whose last holder is hard to notice.

func likeProduction(m *member) {
	restarts(m)
	m.cfg.SessionTTL, m.cfg.Secret = fixture.DefaultSessionTTL, fixture.Secret
}

// contend lets m request the key of held as soon as m has joined. m must get the key, but only
// after held has ended.
func (w *world) contend(held *distlock.Lock, m *member) {
	w.t.Helper()
	w.within(time.Minute, "the contender joins", func() bool { return m.cluster() != nil })
	_, err := m.cluster().Lock(w.until(time.Minute), held.Key())
	w.succeeds(err)
	if held.Err() == nil {
		w.errorf("the key has two holders")
	}
}

func killAndBegin(members []*member) {
	for _, m := range members {
		m.crash()
	}
	for _, m := range members {
		m.begin()
	}
}

// Another client tells the founders about the holder, and then leaves.
func TestVirtualGossipAboutAHolderIsNoAnswer(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, restarts, func(m *member) { m.cfg.SessionTTL, m.cfg.NoVote = 30*time.Second, m.i >= 3 })
		other, holder := w.members[3], w.members[4]
		w.startVoters(3)
		time.Sleep(5 * time.Second)
		held := holder.lock("k")
		w.net.Isolate(holder.ip)
		killAndBegin(w.members[:3])
		sleepUpTo(w.rng, time.Second)
		_ = other.leave(w.until(time.Second)) // fails without a leader
		other.begin()
		w.contend(held, w.members[0])
	})
}

// Many survivors take part in the bootstrap. The age of their old cluster must not count.
func testLongSurvivorsDoNotShortenTheGracePeriod(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(24, restarts, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		time.Sleep(15 * time.Second)
		holder, voters := w.withRole(distlock.Client)[0], w.withRole(distlock.Voter)
		held := holder.lock("k")
		w.net.Isolate(holder.ip)
		killAndBegin(voters)
		w.contend(held, voters[0])
	})
}

// Only one founder hears the holder's warning. It reports the warning, and then leaves.
func TestVirtualWarningOutlivesItsReceiver(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, likeProduction)
		for _, m := range w.members {
			m.cfg.Peers, m.cfg.Expect, m.cfg.NoVote = w.peers[:3], 2, m.i == 3
		}
		w.startVoters(3)
		receiver, holder := w.members[2], w.members[3]
		held := holder.lock("k")
		for _, m := range w.members[:3] {
			m.crash()
		}
		time.Sleep(50 * time.Millisecond) // the resets arrive
		w.net.Cut(holder.ip, w.members[0].ip)
		w.net.Cut(holder.ip, w.members[1].ip)
		receiver.cfg.NoVote = true // so that another process leads
		w.start()
		w.leaveInTurn(receiver)
		w.contend(held, w.members[0])
	})
}

// A fleet has shrunk, and the old addresses drop packets. Then new pods replace the voters.
func testLongSilentAddressesDisplaceNoWarning(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(20, likeProduction, func(m *member) { m.cfg.NoVote = m.i >= 6 })
		names := w.useSlowNames(time.Millisecond)
		old, next, holder := w.members[:3], w.members[3:6], w.members[6]
		names.publish(old...)
		w.joinAll(old...)
		w.joinAll(holder)
		for _, m := range w.members[7:] {
			w.joinAll(m)
			time.Sleep(time.Second)
			w.leaveInTurn(m)
			w.net.Isolate(m.ip)
		}
		time.Sleep(20 * time.Second)
		held := holder.lock("k")
		for _, m := range old {
			m.crash()
		}
		time.Sleep(50 * time.Millisecond) // the resets arrive
		for _, m := range old {
			w.net.Isolate(m.ip)
		}
		sleepUpTo(w.rng, 3*time.Second)
		names.publish(next...)
		w.joinAll(next...)
		w.contend(held, next[0])
	})
}

// In a large fleet a client knows that the holder's predecessor has left, but not the holder.
func testLongGoodbyeOfAPredecessorIsNoAnswer(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(24, restarts, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = fixture.DefaultSessionTTL, 3 })
		holder := w.members[4]
		w.joinAll(w.members[5:10]...)
		time.Sleep(3 * time.Second)
		w.joinAll(w.members[0], holder)
		time.Sleep(time.Second)
		w.leaveInTurn(holder)
		w.joinAll(w.members[1:4]...)
		w.joinAll(w.members[10:]...)
		time.Sleep(3 * time.Second)
		holder.cfg.Name = "m4b"
		w.start()
		time.Sleep(15 * time.Second)
		voters, held := w.withRole(distlock.Voter), holder.lock("k")
		w.net.Isolate(holder.ip)
		killAndBegin(voters)
		w.contend(held, voters[0])
	})
}

func TestVirtualUnlistedDeadPodDelaysNoRecovery(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, restarts, func(m *member) { m.cfg.NoVote = m.i == 3 })
		names, voters := w.useSlowNames(time.Millisecond), w.members[:3]
		names.publish(voters...)
		w.joinAll(voters...)
		names.publish(w.members...)
		w.startVoters(3)
		time.Sleep(50 * time.Second) // the voters look the client up
		w.members[3].crash()
		names.publish(voters...)
		time.Sleep(time.Minute)
		killAndBegin(voters[1:])
		began := time.Now()
		w.within(time.Minute, "a voter joins", func() bool { return voters[1].cluster() != nil })
		voters[1].lock("k")
		w.wantBetween("the recovery", time.Since(began), 0, 3*time.Second)
	})
}

func TestVirtualReformDoesNotWaitForConfirmedLosses(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, likeProduction)
		w.startVoters(3)
		w.members[1].crash()
		w.members[2].crash()
		time.Sleep(12 * time.Second)
		w.succeeds(w.members[0].cluster().Reform(w.until(10 * time.Second)))
		began := time.Now()
		w.members[0].lock("k")
		w.wantBetween("the first lock", time.Since(began), 0, 3*time.Second)
	})
}

// The operator stops the two voters behind a partition, and names only them.
func TestVirtualReformWaitsForAnUnnamedHolder(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, likeProduction, fourthIsClient)
		w.startVoters(3)
		time.Sleep(5 * time.Second)
		survivor := w.members[0]
		w.net.Isolate(survivor.ip)
		time.Sleep(30 * time.Second)
		held := w.members[3].lock("k")
		w.members[1].crash()
		w.members[2].crash()
		w.succeeds(survivor.cluster().Reform(w.until(10*time.Second), "m1", "m2"))
		w.contend(held, survivor)
	})
}

// Behind a partition the standbys have replaced two voters. The third voter restarts.
func testLongReformAfterARestartRequiresTheStandbys(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, restarts, onDisk)
		w.startVoters(3)
		time.Sleep(20 * time.Second)
		voters, standbys := w.withRole(distlock.Voter), w.withRole(distlock.Standby)
		survivor := voters[0]
		reform := func(gone ...*member) {
			names := ""
			for _, m := range gone {
				names += m.cfg.Name + "\n"
			}
			w.succeeds(os.WriteFile(filepath.Join(survivor.cfg.DataDir, "reform"), []byte(names), 0o600))
		}
		w.net.Isolate(survivor.ip)
		time.Sleep(40 * time.Second)
		w.leaveInTurn(voters[1:]...)
		killAndBegin(voters[:1])
		time.Sleep(10 * time.Second)
		reform(voters[1:]...)
		if time.Sleep(20 * time.Second); survivor.cluster() != nil {
			w.fatalf("a second cluster runs beside the former standbys")
		}
		for _, m := range standbys {
			m.crash()
		}
		reform(append(standbys, voters[1:]...)...)
		w.within(20*time.Second, "the survivor joins", func() bool { return survivor.cluster() != nil })
	})
}

// An earlier cluster resumes during the grace period of a new one, grants a lock and stops again.
func testLongFencesRiseAboveGrantsDuringTheGracePeriod(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(6, likeProduction, onDisk, func(m *member) { m.cfg.Expect = 3 })
		old, next := w.members[:3], w.members[3:]
		w.joinAll(old...)
		w.unlock(old[0].lock("k"))
		for _, m := range old {
			m.crash()
			for _, other := range next {
				w.net.Cut(m.ip, other.ip)
			}
		}
		w.joinAll(next...)
		w.joinAll(old...)
		earlier := old[0].lock("k")
		w.unlock(earlier)
		for _, m := range old {
			m.crash()
		}
		if later := next[0].lock("k"); later.Fence() <= earlier.Fence() {
			w.errorf("fence %d after fence %d", later.Fence(), earlier.Fence())
		}
	})
}

func withDefaultTTL(m *member) {
	restarts(m)
	m.cfg.SessionTTL = fixture.DefaultSessionTTL
}

// A founder has met the holder before any cluster existed, and has then missed a whole cluster.
func TestVirtualOldMeetingWithAHolderIsNoAnswer(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, withDefaultTTL, func(m *member) { m.cfg.NoVote = m.i == 3 })
		founder, holder := w.members[0], w.members[3]
		founder.begin()
		holder.begin()
		time.Sleep(2 * time.Second)
		w.net.Isolate(founder.ip)
		w.joinAll(w.members[1:3]...)
		w.within(time.Minute, "the holder joins", func() bool { return holder.cluster() != nil })
		held := holder.lock("k")
		w.net.HealAll()
		w.net.Isolate(holder.ip)
		killAndBegin(w.members[1:3])
		w.contend(held, founder)
	})
}

// Reform confirms that voters have stopped. That says nothing about a client that was a voter.
func TestVirtualReformWaitsForAFormerVoter(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, withDefaultTTL)
		w.startVoters(3)
		time.Sleep(5 * time.Second)
		holder := w.withRole(distlock.Voter)[0]
		holder.crash()
		holder.cfg.NoVote = true
		w.start()
		time.Sleep(30 * time.Second)
		voters := w.withRole(distlock.Voter)
		w.net.Isolate(voters[0].ip)
		time.Sleep(30 * time.Second)
		held := holder.lock("k")
		voters[1].crash()
		voters[2].crash()
		w.succeeds(voters[0].cluster().Reform(w.until(10*time.Second), voters[1].cfg.Name, voters[2].cfg.Name))
		w.contend(held, voters[0])
	})
}

// The survivor is isolated, while processes that it has never met bootstrap the next cluster.
func TestVirtualReformCountsTheSilentAddresses(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, withDefaultTTL)
		w.joinAll(w.members[:3]...)
		w.awaitRoles(time.Minute, 3, 0, 0)
		survivor := w.members[0]
		w.unlock(survivor.lock("k"))
		w.members[1].crash()
		w.members[2].crash()
		for _, m := range w.members[1:3] { // each restart proves a death
			m.begin()
			time.Sleep(3 * time.Second)
			m.crash()
		}
		time.Sleep(15 * time.Second)
		w.net.Isolate(survivor.ip)
		w.joinAll(w.members[2:]...)
		if err := survivor.cluster().Reform(w.until(10*time.Second), "m1"); err == nil || !strings.Contains(err.Error(), "do not answer") {
			w.fatalf("Reform with an incomplete list: %v", err)
		}
		for _, m := range w.members[2:] {
			m.crash()
		}
		w.succeeds(survivor.cluster().Reform(w.until(10*time.Second), "m1", "m2", "m3", "m4"))
		w.unlock(survivor.lock("k"))
	})
}

// An old cluster grants a lock during the grace period of a new one, whose leader then changes.
func TestVirtualFencesRiseAfterAnElectionInTheGracePeriod(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(6, withDefaultTTL, onDisk, func(m *member) { m.cfg.Expect = 3 })
		old, next := w.members[:3], w.members[3:]
		w.joinAll(old...)
		w.unlock(old[0].lock("k"))
		for _, m := range old {
			m.crash()
			for _, other := range next {
				w.net.Cut(m.ip, other.ip)
			}
		}
		w.joinAll(next...)
		w.joinAll(old...)
		earlier := old[0].lock("k")
		w.unlock(earlier)
		for _, m := range old {
			m.crash()
			onDisk(m)
		}
		w.net.HealAll()
		leader := w.leader(next...)
		follower := w.others(leader)[0]
		killAndBegin(append([]*member{leader}, old...))
		if later := follower.lock("k"); later.Fence() <= earlier.Fence() {
			w.errorf("fence %d after fence %d", later.Fence(), earlier.Fence())
		}
	})
}

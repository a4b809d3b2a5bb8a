package simulation_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// In these tests a new cluster replaces one whose holders or grants it cannot see.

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
func TestLongReformAfterARestartRequiresTheStandbys(t *testing.T) {
	onlyInLongTier(t)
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
		time.Sleep(20 * time.Second)
		if survivor.cluster() != nil {
			w.fatalf("a second cluster runs beside the former standbys")
		}
		for _, m := range standbys {
			m.crash()
		}
		reform(append(standbys, voters[1:]...)...)
		w.within(20*time.Second, "the survivor joins", func() bool { return survivor.cluster() != nil })
	})
}

// grantDuringGrace starts the new cluster next. During its grace period, the cluster old resumes
// and grants a lock. It returns that lock, released.
func (w *world) grantDuringGrace(old, next []*member) *distlock.Lock {
	w.t.Helper()
	startAll(next)
	w.leader(next...)
	w.joinAll(old...)
	l := old[0].lock("k")
	w.unlock(l)
	if next[0].cluster().Status().Ready {
		w.fatalf("the grace period has ended too early for this test")
	}
	return l
}

// An earlier cluster resumes during the grace period of a new one, grants a lock and stops again.
func TestLongFencesRiseAboveGrantsDuringTheGracePeriod(t *testing.T) {
	onlyInLongTier(t)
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
		earlier := w.grantDuringGrace(old, next)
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
		if err := survivor.cluster().Reform(w.until(10*time.Second), "m1"); err == nil || !strings.Contains(err.Error(), "unreachable addresses") {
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
		earlier := w.grantDuringGrace(old, next)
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

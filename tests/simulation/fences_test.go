package simulation_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/raftfsm"
)

// dropDirectories kills all members and unsets their DataDirs, which it returns.
func (w *world) dropDirectories() map[*member]string {
	dirs := make(map[*member]string)
	for _, m := range w.members {
		m.crash()
		dirs[m], m.cfg.DataDir = m.cfg.DataDir, ""
	}
	return dirs
}

// By mistake, all processes of a durable cluster restart without their DataDir. They bootstrap an
// in-memory cluster with greater fences. After the correction the durable cluster resumes. Its next
// fence must exceed those of the in-memory cluster.
func TestVirtualFencesAfterAMistake(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, restarts)
		w.startVoters(3)
		w.unlock(w.members[0].lock("k"))
		time.Sleep(time.Minute)
		dirs := w.dropDirectories()
		w.start()
		second := w.members[0].lock("k")
		for _, m := range w.members {
			m.crash()
			m.cfg.DataDir = dirs[m]
		}
		w.start()
		if l := w.members[0].lock("k"); l.Fence() <= second.Fence() {
			w.errorf("fence %d after fence %d", l.Fence(), second.Fence())
		}
	})
}

// The same mistake is corrected one process after the other. The durable cluster gets its majority
// back while the in-memory cluster still grants locks. It has granted nothing itself, so it ends.
func TestVirtualOldDirectoriesLoseToALivingCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, restarts)
		w.startVoters(3)
		if w.seed%2 == 0 {
			w.leaveInTurn(w.members...) // the last one is then the only voter
		}
		dirs := w.dropDirectories()
		w.startVoters(3)
		correct := func(m *member) {
			w.leaveInTurn(m)
			m.cfg.DataDir = dirs[m]
			m.begin()
		}
		living, held := w.clusterID(), w.members[0].lock("k")
		for _, m := range []*member{w.members[2], w.members[1]} {
			correct(m)
			time.Sleep(8 * time.Second)
			if len(w.clusters()) > 1 {
				w.fatalf("%s has joined a second cluster", m.cfg.Name)
			}
		}
		if joined := w.clusters()[living]; len(joined) != 3 || !strings.Contains(w.logs.String(), clustersMet) {
			w.errorf("the living cluster has %q; want all three, and the reason in the log", joined)
		}
		last := w.members[0].lock("last")
		w.unlock(last)
		w.unlock(held)
		correct(w.members[0])
		w.within(15*time.Second, "all have joined", func() bool { return len(w.running()) == 3 })
		if l := w.members[0].lock("k"); l.Fence() <= last.Fence() {
			w.errorf("fence %d after fence %d", l.Fence(), last.Fence())
		}
	})
}

// The same mistake is corrected on all voters at once. A client still holds a lock of the
// in-memory cluster. It is listed, so the leader that resumes dials it and waits for that lock.
func TestVirtualOldDirectoriesWaitForAListedHolder(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk, restarts)
		w.startVoters(3)
		if w.seed%2 == 0 {
			w.leaveInTurn(w.members...) // the last one is then the only voter, and leads at once
		}
		dirs := w.dropDirectories()
		w.startVoters(3)
		w.add(1, fourthIsClient)
		w.start()
		held := w.members[3].lock("k")
		for m, dir := range dirs {
			m.crash()
			m.cfg.DataDir = dir
		}
		w.start()
		w.members[2].lock("k")
		if held.Err() == nil {
			w.errorf("the key has two holders")
		}
	})
}

// One voter is isolated during the same mistake, and so never restarts. It waits like the others.
func TestLongASurvivingVoterWaitsForALivingCluster(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(5, onDisk, restarts)
		w.startVoters(3)
		survivor := w.leader()
		voters := slices.DeleteFunc(w.withRole(distlock.Voter), func(m *member) bool { return m == survivor })
		rest, dir := w.others(survivor), voters[0].cfg.DataDir
		w.net.Isolate(survivor.ip)
		for _, m := range rest {
			m.crash()
			m.cfg.DataDir = ""
		}
		time.Sleep(5 * time.Second)
		w.start()
		w.awaitThreeVoters(rest)
		held := voters[1].lock("k")
		w.net.HealAll()
		time.Sleep(5 * time.Second)
		w.leaveInTurn(voters[0])
		voters[0].cfg.DataDir = dir
		voters[0].begin()
		if _, err := survivor.cluster().Lock(w.until(10*time.Second), "k"); err == nil {
			w.fatalf("the key has two holders")
		}
		w.unlock(held)
	})
}

// The first leader after an outage dies before it has raised the fences. The next leader raises
// them.
func TestVirtualFencesRiseAlsoWithTheSecondLeader(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.net.SetDelays(time.Millisecond, 0)
		w.add(3, onDisk, restarts)
		w.startVoters(3)
		w.unlock(w.members[0].lock("k"))
		leaders := make(chan *member, 1)
		var once sync.Once
		for _, m := range w.members {
			m.crash()
			whenApplied(func(m *member, _ *raftfsm.Result) { once.Do(func() { m.unplug(); leaders <- m }) })(m)
		}
		time.Sleep(time.Minute)
		// A cluster bootstrapped during the outage could have issued fences up to this value.
		least := distlock.Fence(time.Now().UnixMicro())
		for _, m := range w.members {
			m.begin()
		}
		(<-leaders).crash()
		w.within(time.Minute, "the others have joined", func() bool { return len(w.running()) == 2 })
		if l := w.running()[0].lock("k"); l.Fence() < least {
			w.errorf("fence %d, want at least %d", l.Fence(), least)
		}
	})
}

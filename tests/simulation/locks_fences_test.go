package simulation_test

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// dropDirectories kills all members and unsets their DataDirs, which it returns.
func dropDirectories(w *world.World) map[*world.Member]string {
	dirs := make(map[*world.Member]string)
	for _, m := range w.Members {
		m.Crash()
		dirs[m], m.Config.DataDir = m.Config.DataDir, ""
	}
	return dirs
}

// By mistake, all processes of a durable cluster restart without their DataDir. They bootstrap an
// in-memory cluster with greater fences. After the correction the durable cluster resumes. Its next
// fence must exceed those of the in-memory cluster.
func TestVirtualFencesAfterAMistake(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3, world.OnDisk, world.Restarts)
		w.StartVoters(3)
		w.Unlock(w.Members[0].Lock("k"))
		time.Sleep(time.Minute)
		dirs := dropDirectories(w)
		w.Start()
		second := w.Members[0].Lock("k")
		for _, m := range w.Members {
			m.Crash()
			m.Config.DataDir = dirs[m]
		}
		w.Start()
		if l := w.Members[0].Lock("k"); l.Fence() <= second.Fence() {
			w.Errorf("fence %d after fence %d", l.Fence(), second.Fence())
		}
	})
}

// The same mistake is corrected one process after the other. The durable cluster gets its majority
// back while the in-memory cluster still grants locks. It has granted nothing itself, so it ends.
func TestVirtualOldDirectoriesLoseToALivingCluster(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3, world.OnDisk, world.Restarts)
		w.StartVoters(3)
		if w.Seed%2 == 0 {
			w.LeaveInTurn(w.Members...) // the last one is then the only voter
		}
		dirs := dropDirectories(w)
		w.StartVoters(3)
		correct := func(m *world.Member) {
			w.LeaveInTurn(m)
			m.Config.DataDir = dirs[m]
			m.Begin()
		}
		living, held := w.ClusterID(), w.Members[0].Lock("k")
		for _, m := range []*world.Member{w.Members[2], w.Members[1]} {
			correct(m)
			time.Sleep(8 * time.Second)
			if len(w.Clusters()) > 1 {
				w.Fatalf("%s has joined a second cluster", m.Config.Name)
			}
		}
		if joined := w.Clusters()[living]; len(joined) != 3 || !strings.Contains(w.Logs.String(), clustersMet) {
			w.Errorf("the living cluster has %q; want all three, and the reason in the log", joined)
		}
		last := w.Members[0].Lock("last")
		w.Unlock(last)
		w.Unlock(held)
		correct(w.Members[0])
		w.Within(15*time.Second, "all have joined", func() bool { return len(w.Running()) == 3 })
		if l := w.Members[0].Lock("k"); l.Fence() <= last.Fence() {
			w.Errorf("fence %d after fence %d", l.Fence(), last.Fence())
		}
	})
}

// The same mistake is corrected on all voters at once. A client still holds a lock of the
// in-memory cluster. It is listed, so the leader that resumes dials it and waits for that lock.
func TestVirtualOldDirectoriesWaitForAListedHolder(t *testing.T) {
	world.Run(t, 4, func(w *world.World) {
		w.Add(3, world.OnDisk, world.Restarts)
		w.StartVoters(3)
		if w.Seed%2 == 0 {
			w.LeaveInTurn(w.Members...) // the last one is then the only voter, and leads at once
		}
		dirs := dropDirectories(w)
		w.StartVoters(3)
		w.Add(1, fourthIsClient)
		w.Start()
		held := w.Members[3].Lock("k")
		for m, dir := range dirs {
			m.Crash()
			m.Config.DataDir = dir
		}
		w.Start()
		w.Members[2].Lock("k")
		if held.Err() == nil {
			w.Errorf("the key has two holders")
		}
	})
}

// One voter is isolated during the same mistake, and so never restarts. It waits like the others.
func TestLongASurvivingVoterWaitsForALivingCluster(t *testing.T) {
	world.OnlyInLongTier(t)
	world.Run(t, 2, func(w *world.World) {
		w.Add(5, world.OnDisk, world.Restarts)
		w.StartVoters(3)
		survivor := w.Leader()
		voters := slices.DeleteFunc(w.WithRole(distlock.Voter), func(m *world.Member) bool { return m == survivor })
		rest, dir := w.Others(survivor), voters[0].Config.DataDir
		w.Net.Isolate(survivor.IP)
		for _, m := range rest {
			m.Crash()
			m.Config.DataDir = ""
		}
		time.Sleep(5 * time.Second)
		joinApart(w, rest...)
		awaitThreeVoters(w, rest)
		held := voters[1].Lock("k")
		w.Net.HealAll()
		time.Sleep(5 * time.Second)
		w.LeaveInTurn(voters[0])
		voters[0].Config.DataDir = dir
		voters[0].Begin()
		if _, err := survivor.Cluster().Lock(w.Until(10*time.Second), "k"); err == nil {
			w.Fatalf("the key has two holders")
		}
		w.Unlock(held)
	})
}

// The first leader after an outage dies before it has raised the fences. The next leader raises
// them.
func TestVirtualFencesRiseAlsoWithTheSecondLeader(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Net.SetDelays(time.Millisecond, 0)
		w.Add(3, world.OnDisk, world.Restarts)
		w.StartVoters(3)
		w.Unlock(w.Members[0].Lock("k"))
		leaders := make(chan *world.Member, 1)
		var once sync.Once
		for _, m := range w.Members {
			m.Crash()
			world.WhenApplied(func(m *world.Member, _ *raftfsm.Result) { once.Do(func() { m.Unplug(); leaders <- m }) })(m)
		}
		time.Sleep(time.Minute)
		// A cluster bootstrapped during the outage could have issued fences up to this value.
		least := distlock.Fence(time.Now().UnixMicro())
		for _, m := range w.Members {
			m.Begin()
		}
		(<-leaders).Crash()
		w.Within(time.Minute, "the others have joined", func() bool { return len(w.Running()) == 2 })
		if l := w.Running()[0].Lock("k"); l.Fence() < least {
			w.Errorf("fence %d, want at least %d", l.Fence(), least)
		}
	})
}

// The wall clocks are a day ahead for a few minutes. If the fences followed them, the next cluster,
// which has no record of its predecessor, would start below them.
func TestVirtualFencesIgnoreABriefJumpOfTheClock(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		var ahead atomic.Int64
		w.Add(3, world.Restarts, func(m *world.Member) {
			m.Hooks.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		})
		w.StartVoters(3)
		ahead.Store(int64(24 * time.Hour))
		time.Sleep(3 * time.Minute)
		during := w.Members[0].Lock("k")
		ahead.Store(0)
		for _, m := range w.Members {
			m.Crash()
		}
		w.Start()
		if after := w.Members[0].Lock("k"); after.Fence() <= during.Fence() {
			w.Errorf("fence not above the previous cluster's: got %d after %d", after.Fence(), during.Fence())
		}
	})
}

// The leader is partitioned, and is replaced before it notices. Its state still shows a lock that
// has since been released, so it must not answer from that state.
func TestVirtualADeposedLeaderConfirmsNoFence(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		deposed := w.Leader()
		successor := w.Others(deposed)[0]
		call := w.History.BeginCall()
		lock := successor.Lock("k")
		hold := w.History.Granted(successor.Index, call, lock)
		time.Sleep(time.Second) // every log has the grant

		w.Net.Isolate(deposed.IP)
		successor.Campaign()
		w.History.Releasing(hold)
		w.History.Released(hold, lock.Unlock(w.Until(time.Second)))
		if status := deposed.Cluster().Status(); status.Leader != status.Name {
			w.Fatalf("the old leader has already stepped down, so the scenario shows nothing")
		}

		call = w.History.BeginCall()
		if deposed.Cluster().CheckFence(w.Until(time.Second), "k", lock.Fence()) == nil {
			w.History.Read(call, "k", lock.Fence())
		}
		w.History.Check()
	})
}

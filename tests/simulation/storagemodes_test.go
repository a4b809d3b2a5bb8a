package simulation_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/testhook"
)

// A rolling update gives each process of an in-memory cluster a DataDir. It kills the processes,
// and continues when the new one is ready. The in-memory cluster loses its majority before the last
// process has a DataDir.
func TestVirtualAddDirectoriesByKill(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ processes, expect int }{{2, 2}, {3, 2}, {3, 3}} {
		t.Run(fmt.Sprintf("%d processes, Expect %d", c.processes, c.expect), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(c.processes, restarts, func(m *member) { m.cfg.Expect = c.expect })
				w.startVoters(c.processes)
				for _, i := range w.rng.Perm(c.processes) {
					m := w.members[i]
					m.crash()
					onDisk(m)
					m.begin()
					<-m.joining.done
					if m.joining.err != nil {
						w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
					}
					w.within(time.Minute, m.cfg.Name+" is ready", func() bool {
						return testhook.Inspect(m.cluster()).Node.Membership.RoleStable(w.until(time.Second)) == nil
					})
					w.recovers(time.Minute)
				}
				if !isDurable(testhook.Inspect(w.members[0].cluster()).Node) {
					w.errorf("the cluster is not durable")
				}
			})
		})
	}
}

// The same update runs on pods. Each new process has a new address, so nothing proves that the old
// one is dead. An in-memory cluster then cannot recover from losing its quorum, so the processes
// bootstrap the durable cluster earlier.
func TestLongAddDirectoriesToPodsByKill(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	for _, processes := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d processes", processes), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(processes)
				w.startVoters(3)
				for _, i := range w.rng.Perm(processes) {
					m := w.members[i]
					m.crash()
					m.moveTo(fmt.Sprintf("10.0.1.%d", 1+i))
					onDisk(m)
					w.peers[i] = m.cfg.Bind
					m.begin()
					<-m.joining.done
					if m.joining.err != nil {
						w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
					}
					w.within(time.Minute, m.cfg.Name+" is ready", func() bool {
						return testhook.Inspect(m.cluster()).Node.Membership.RoleStable(w.until(time.Second)) == nil
					})
					w.recovers(10 * time.Second)
				}
				if !isDurable(testhook.Inspect(w.members[0].cluster()).Node) {
					w.errorf("the cluster is not durable")
				}
			})
		})
	}
}

// One process has a DataDir by mistake. If a voter in memory is lost, the cluster goes on with its
// majority and its locks.
func TestVirtualOneDirectoryByMistakeEndsNoCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1, onDisk)
		if err := w.members[3].join(context.Background()); err != nil {
			w.fatalf("join: %v", err)
		}
		leader := w.leader()
		held := leader.lock("held")
		w.others(leader)[0].crash()
		time.Sleep(time.Minute)
		if err := held.Err(); err != nil {
			w.errorf("a lock: %v", err)
		}
		w.unlock(held)
	})
}

// One of three processes has a DataDir, in the middle of such an update. Another one is killed (out
// of memory) and restarts in place without one. All processes run, so all can lock.
func TestVirtualKillWhileDirectoriesAreAdded(t *testing.T) {
	t.Parallel()
	for _, expect := range []int{2, 3} {
		t.Run(fmt.Sprintf("Expect %d", expect), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3, restarts, func(m *member) { m.cfg.Expect = expect })
				w.startVoters(3)
				order := w.rng.Perm(3)
				first, second := w.members[order[0]], w.members[order[1]]
				first.crash()
				onDisk(first)
				first.begin()
				<-first.joining.done
				w.within(time.Minute, "it is ready", func() bool {
					return testhook.Inspect(first.cluster()).Node.Membership.RoleStable(w.until(time.Second)) == nil
				})
				time.Sleep(time.Duration(w.rng.IntN(60)) * time.Second)
				second.crash()
				second.begin()
				<-second.joining.done
				if second.joining.err != nil {
					w.fatalf("join: %v", second.joining.err)
				}
				w.recovers(time.Minute)
			})
		})
	}
}

// An update adds DataDir. One updated process dies while the last voters in memory leave. It sends
// no goodbye, but it cannot have had a vote, so the other updated processes need no Reform.
func TestVirtualAnUpdatedProcessDiesWithTheLastVoters(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(4, onDisk) // Expect of them survive
		w.start()
		voters, updated := w.members[:3], w.members[3:]
		time.Sleep(2 * time.Second) // gossip lists all processes
		oneOf(w.rng, updated...).crash()
		var leaving sync.WaitGroup
		for _, m := range voters {
			leaving.Go(func() {
				if err := m.leave(w.until(20 * time.Second)); err != nil {
					w.note("%s: %v", m.cfg.Name, err)
				}
			})
		}
		leaving.Wait()
		w.recovers(10 * time.Second)
	})
}

// The operator forgets the DataDir of one process, or of all but one. The cluster uses the storage
// mode of the majority. The remaining process reports the remedy.
func TestVirtualFirstStartOfBothKinds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		durable int // processes with a DataDir
		expect  int
		joined  int
		says    string // expected in the log or error of the process that differs
	}{
		{2, 2, 2, "this cluster keeps its locks on disk, and this process has no DataDir: set DataDir"},
		{2, 3, 0, "set one on all processes that can vote, or on none"},
		{1, 2, 3, "the cluster keeps its locks in memory; set DataDir on all processes that can vote"},
		{1, 3, 3, "the cluster keeps its locks in memory; set DataDir on all processes that can vote"},
	} {
		t.Run(fmt.Sprintf("%d with DataDir, Expect %d", c.durable, c.expect), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3, func(m *member) { m.cfg.Expect, m.cfg.JoinTimeout = c.expect, 30*time.Second })
				order := w.rng.Perm(3)
				for _, i := range order[:c.durable] {
					onDisk(w.members[i])
				}
				for _, m := range w.members {
					m.begin()
				}
				for _, m := range w.members {
					<-m.joining.done
				}
				time.Sleep(time.Second) // another goroutine hands over the records
				odd := order[0]
				if c.durable == 2 {
					odd = order[2]
				}
				said := fmt.Sprint(w.members[odd].joining.err)
				for _, l := range w.logs.take() {
					if l.member == odd && l.record != nil && l.record.Level >= slog.LevelWarn {
						said += "\n" + l.String()
					}
				}
				if got := len(w.running()); got != c.joined || !strings.Contains(said, c.says) {
					w.errorf("%d have joined, want %d; the odd process says:\n%s", got, c.joined, said)
				}
				for _, m := range w.running() {
					if got := isDurable(testhook.Inspect(m.cluster()).Node); got != (c.durable == 2) && m.i != odd {
						w.errorf("%s: durable %v", m.cfg.Name, got)
					}
				}
			})
		})
	}
}

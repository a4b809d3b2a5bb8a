package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// skipSync disables fsync in a durable store, because virtual time stops during system calls.
func skipSync(s store.Store) store.Store {
	if b, ok := s.(interface{ SkipSync() }); ok {
		b.SkipSync()
	}
	return s
}

// A rolling update gives each process of an in-memory cluster a DataDir. The updated processes are
// clients while in-memory voters remain. Then they bootstrap a durable cluster.
func TestVirtualAddDirectories(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, restarts)
		w.startVoters(3)
		held := w.members[2].lock("k")
		fence := held.Fence()
		w.unlock(held)
		for _, m := range w.members {
			if err := m.leave(w.until(time.Minute)); err != nil {
				w.fatalf("%s: leave: %v", m.cfg.Name, err)
			}
			onDisk(m)
			m.begin()
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
			w.within(time.Minute, m.cfg.Name+" is ready", func() bool {
				return testhook.Inspect(m.cluster()).Node.Membership.RoleStable(w.until(time.Second)) == nil
			})
		}
		w.within(time.Minute, "all are voters", func() bool { return w.voterCount() == 3 })
		if l := w.members[0].lock("k"); l.Fence() <= fence {
			w.errorf("fence %d after fence %d", l.Fence(), fence)
		} else {
			w.unlock(l)
		}
		for _, m := range w.members {
			if fsm := testhook.Inspect(m.cluster()).Node; !isDurable(fsm) {
				w.errorf("the cluster of %s is not durable", m.cfg.Name)
			}
			m.crash()
		}
		w.start()
		if l := w.members[0].lock("k"); l.Fence() <= fence {
			w.errorf("fence %d after fence %d", l.Fence(), fence)
		}
	})
}

// A durable cluster rejects a process without a DataDir, unless the process has NoVote.
func TestVirtualMemoryProcessInADurableCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		w.add(1)
		late := w.members[3]
		late.begin()
		<-late.joining.done
		if err := late.joining.err; err == nil || !strings.Contains(err.Error(), "DataDir") || !strings.Contains(err.Error(), "NoVote") {
			w.fatalf("join: %v", err)
		}
		late.cfg.NoVote = true
		late.begin()
		<-late.joining.done
		if late.joining.err != nil {
			w.fatalf("join with NoVote: %v", late.joining.err)
		}
		w.unlock(late.lock("k"))
	})
}

// One of three durable voters dies, and another is restarted gracefully a moment later. Two of
// three are then back with their directories, so locks are granted.
func TestVirtualLeaveAfterADeath(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		leader := w.leader()
		others := w.others(leader)
		others[0].crash()
		sleepUpTo(w.rng, 2*time.Second)
		if err := others[1].leave(w.until(8 * time.Second)); err != nil {
			w.note("leave: %v", err)
		}
		others[1].begin()
		began := time.Now()
		if _, err := leader.cluster().Lock(w.until(20*time.Second), "k"); err != nil {
			w.fatalf("no lock with two of three voters: %v", err)
		}
		if took := time.Since(began); took > 3*time.Second {
			w.errorf("the first lock came %s after the restart", took)
		}
	})
}

// The first process of a cluster in memory has been given a DataDir. It is a client until the
// others have one too. Then the power fails everywhere. The operator gives the others their
// directories too, and starts all.
func TestVirtualPowerFailureWhileDirectoriesAreAdded(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(3, restarts)
		w.startVoters(3)
		first := w.members[w.rng.IntN(3)]
		if err := first.leave(w.until(time.Minute)); err != nil {
			w.fatalf("leave: %v", err)
		}
		onDisk(first)
		first.begin()
		<-first.joining.done
		time.Sleep(time.Duration(w.rng.IntN(20)) * time.Second)
		for _, m := range w.members {
			m.crash()
		}
		for _, m := range w.members {
			if m != first {
				onDisk(m)
			}
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		for began := time.Now(); len(w.running()) < 3 && time.Since(began) < 3*time.Minute; {
			time.Sleep(100 * time.Millisecond)
		}
		if len(w.running()) == 3 {
			w.recovers(10 * time.Second)
			return
		}
		w.errorf("%d of 3 processes have joined within 3 minutes", len(w.running()))
	})
}

// One of three durable processes leaves and stays away for longer than membership.LostAfter. Then
// another dies, and the first returns. Two of three run with their directories, so locks are
// granted.
func TestVirtualDeathDuringALongRestart(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		restarted := w.members[w.rng.IntN(3)]
		if err := restarted.leave(w.until(20 * time.Second)); err != nil {
			w.fatalf("leave: %v", err)
		}
		time.Sleep(membership.LostAfter + 5*time.Second)
		others := w.others(w.leader())
		others[0].crash()
		restarted.begin()
		w.within(10*time.Second, "the restarted process has joined", func() bool { return len(w.running()) == 2 })
		w.unlock(restarted.lock("k"))
	})
}

// A durable cluster shrinks to one process and grows again. The second process leaves when the
// first is lost, or just after a restart of the others, which then know nothing about the first.
func TestLongSlowScalingWithDirectories(t *testing.T) {
	onlyInLongTier(t)
	for _, c := range []struct {
		name             string
		restart, follows bool
	}{
		{"the leader leaves", false, false},
		{"the follower leaves", false, true},
		{"the leader leaves after a restart", true, false},
		{"the follower leaves after a restart", true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				leave := func(m *member) {
					if err := m.leave(w.until(5 * time.Second)); err != nil {
						w.fatalf("leave: %v", err)
					}
				}
				w.add(3, onDisk)
				w.startVoters(3)
				first := w.members[w.rng.IntN(3)]
				leave(first)
				time.Sleep(membership.LostAfter + 5*time.Second)
				if c.restart {
					for _, m := range w.running() {
						m.crash()
						<-m.begin().done
					}
				}
				second := w.leader()
				if c.follows {
					second = w.others(second)[0]
				}
				leave(second)
				w.unlock(w.running()[0].lock("k"))
				second.begin()
				first.begin()
				w.within(time.Minute, "all are voters", func() bool { return w.voterCount() == 3 })
				w.unlock(first.lock("k"))
			})
		})
	}
}

// Two of three durable processes get SIGTERM while their Join waits for the grace period. They vote
// already, so they must leave and not just stop.
func TestVirtualCancelledJoinsLeave(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		for _, m := range w.members {
			m.begin()
		}
		time.Sleep(2 * time.Second)
		stays := w.members[w.rng.IntN(3)]
		for _, m := range w.members {
			if m != stays {
				m.joining.cancel()
				sleepUpTo(w.rng, time.Duration(w.seed%2)*2*time.Second+time.Millisecond)
			}
		}
		for _, m := range w.members {
			want := context.Canceled
			if m == stays {
				want = nil
			}
			<-m.joining.done
			if !errors.Is(m.joining.err, want) {
				w.fatalf("%s: Join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.unlock(stays.lock("k"))
	})
}

// A durable cluster is scaled down from three processes to one. The remaining ones restart in
// between, so that no leader remembers which process has left.
func TestVirtualScaleDownWithDirectories(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		for _, i := range w.rng.Perm(3)[:2] {
			if err := w.members[i].leave(w.until(stopTimeout - fixture.LeaveStepsTimeout)); err != nil {
				w.fatalf("leave: %v", err)
			}
			for _, m := range w.running() {
				w.unlock(m.lock("k"))
				time.Sleep(5 * time.Second)
				if len(w.running()) == 2 {
					m.crash()
					m.begin()
					<-m.joining.done
				}
				w.unlock(m.lock("k"))
			}
		}
	})
}

// Join fails if the stored log is damaged, also if the session opens before the log does. A silent
// address in Peers delays the start of Raft.
func TestVirtualJoinWithADamagedLog(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, restarts)
		w.startVoters(3)
		m := w.others(w.leader())[0]
		m.crash()
		if err := os.WriteFile(filepath.Join(m.cfg.DataDir, "raft.db"), bytes.Repeat([]byte("x"), 8192), 0o600); err != nil {
			w.fatalf("%v", err)
		}
		w.net.Host("10.0.9.1")
		w.net.Isolate("10.0.9.1")
		m.cfg.Peers = append(slices.Clone(m.cfg.Peers), "10.0.9.1:7950")
		// This context ends after the session has opened, and before the log is read.
		if err := m.join(w.until(900 * time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			w.fatalf("join with a short timeout: %v", err)
		}
		if err := m.join(w.until(time.Minute)); err == nil || !strings.Contains(err.Error(), "raft.db is corrupt") {
			w.errorf("join: %v", err)
		}
	})
}

// A process with a DataDir joins a cluster in memory just after its leader has died. It must not
// store that cluster: after a restart it would wait for voters that can never return.
func TestVirtualDirectoryDoesNotKeepAMemoryCluster(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 2 })
		w.startVoters(2)
		first := w.leader()
		second := w.others(first)[0]
		first.crash()
		time.Sleep(time.Second + randomDuration(w.rng, time.Second))
		first.moveTo("10.0.9.1")
		onDisk(first)
		first.begin()
		time.Sleep(10 * time.Second)
		first.crash()
		second.crash()
		onDisk(second)
		w.start()
		w.recovers(20 * time.Second)
	})
}

// halfOpenNetwork simulates peers that lose power without closing their connections. The reset
// arrives with the next write or the next TCP keep-alive.
type halfOpenNetwork struct{ mux.Network }

func (q halfOpenNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := q.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &halfOpenConn{Conn: c, touched: make(chan struct{})}, nil
}

type halfOpenConn struct {
	net.Conn
	once    sync.Once
	mu      sync.Mutex // guards failed
	failed  bool
	touched chan struct{} // closed by a write after the failure, or by Close
}

func (c *halfOpenConn) touch() { c.once.Do(func() { close(c.touched) }) }

func (c *halfOpenConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if ne, ok := err.(net.Error); err != nil && !(ok && ne.Timeout()) {
		c.mu.Lock()
		c.failed = true
		c.mu.Unlock()
		select {
		case <-c.touched:
		case <-time.After(5 * time.Second): // keepAlive.Idle
		}
	}
	return n, err
}

func (c *halfOpenConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	failed := c.failed
	c.mu.Unlock()
	if failed {
		c.touch()
	}
	return c.Conn.Write(b)
}

func (c *halfOpenConn) Close() error {
	c.touch()
	return c.Conn.Close()
}

// All voters lose power and return after some seconds while a client holds a lock. The client's
// connection stays half-open, so it notices the failure only at its next renewal.
func TestFeaturePowerFailureOfAllVoters(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = 60 * time.Second })
		voters, client := w.members[:3], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:3]
		}
		client.cfg.NoVote = true
		for _, m := range voters {
			m.begin()
		}
		client.instance = &instance{Network: halfOpenNetwork{synNetwork{w.net.Host(client.ip)}}}
		if err := client.joinAs(w.until(time.Minute), client.instance); err != nil {
			w.fatalf("join: %v", err)
		}
		// Join has returned early, because the grace period outlasts its timeout.
		w.succeeds(client.cluster().WaitReady(w.until(client.cfg.SessionTTL + time.Second)))
		w.within(20*time.Second, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
		held := client.lock("k")
		time.Sleep(time.Duration(w.rng.IntN(10)) * time.Second)
		for _, m := range voters {
			w.net.Isolate(m.ip)
		}
		for _, m := range voters {
			m.crash()
		}
		time.Sleep(time.Duration(5+w.rng.IntN(4)) * time.Second)
		w.net.HealAll()
		for _, m := range voters {
			m.begin()
		}
		<-voters[0].joining.done
		w.heldUntilGranted(held, voters[0])
	})
}

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/testkit/fatalpanics"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/raftfsm"
)

// A failure inside a Cluster never crashes the host process. The Cluster stops, reports the cause
// and the remedy, closes every Done, and leaks nothing.

// wantStopped waits until c stops by itself. It checks that the error contains all the phrases and
// that all locks have ended.
func wantStopped(t *testing.T, c *distlock.Cluster, locks []*distlock.Lock, phrases ...string) {
	t.Helper()
	select {
	case <-c.Done():
	case <-time.After(30 * time.Second):
		t.Fatal("the Cluster is still running")
	}
	fixture.WantError(t, "Err", c.Err(), distlock.ErrClosed, phrases...)
	for _, l := range locks {
		select {
		case <-l.Done():
		default:
			t.Errorf("Done of %q is open after the Cluster's end", l.Key())
		}
		if !errors.Is(l.Err(), distlock.ErrClosed) {
			t.Errorf("Err of %q is %v", l.Key(), l.Err())
		}
	}
}

// lockUntilItStops locks and unlocks until c has stopped.
func lockUntilItStops(ctx context.Context, c *distlock.Cluster) {
	for i := 0; c.Err() == nil && ctx.Err() == nil; i++ {
		l, err := c.Lock(ctx, fmt.Sprintf("k%d", i))
		if err != nil {
			waitABit(ctx)
			continue
		}
		_ = l.Unlock(ctx)
	}
}

// A member stops cleanly, no matter which of its writes fails.
func TestStoreThatFailsAtItsKthWrite(t *testing.T) {
	for _, late := range []bool{false, true} {
		for k := 1; k <= 12; k++ {
			runVirtual(t, fmt.Sprintf("write %d late %v", k, late), func(t *testing.T) {
				ctx := testContext(t, 30*time.Second)
				d := &testhook.Disk{FailAt: k, Late: late}
				c, err := joinIn(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, Logger: testLogger(t)}, d.Under(testhook.Machine()))
				if err != nil {
					fixture.WantError(t, "Join", err, testhook.ErrDisk, "check", "start")
					return
				}
				held := mustLockOrStopped(ctx, c, "held")
				lockUntilItStops(ctx, c)
				wantStopped(t, c, held, testhook.ErrDisk.Error(), "check", "start")
				closesQuickly(t, c)
			})
		}
	}
}

// mustLockOrStopped returns a lock on key, or no lock if c stops first.
func mustLockOrStopped(ctx context.Context, c *distlock.Cluster, key string) []*distlock.Lock {
	l, err := c.Lock(ctx, key)
	if err != nil {
		return nil
	}
	return []*distlock.Lock{l}
}

// A member whose disk fails stops. The others continue and can take its locks.
func TestStoreThatFailsOnOneOfThree(t *testing.T) {
	for _, who := range []string{"leader", "follower"} {
		runVirtual(t, who, func(t *testing.T) {
			disks := make([]*testhook.Disk, 3)
			ms := newMembersIn(t, 3, func(i int) testhook.Environment {
				disks[i] = &testhook.Disk{}
				return disks[i].Under(testhook.Machine())
			}, durable(t), func(_ int, c *distlock.Config) { c.SessionTTL = fixture.MinSessionTTL })
			ctx := testContext(t, 60*time.Second)
			i := ms.leader(ctx)
			if who == "follower" {
				i = (i + 1) % 3
			}
			victim, other := ms.all[i], ms.all[(i+1)%3]
			held := mustLock(t, ctx, victim, "k")
			disks[i].FailFrom(1)
			go lockUntilItStops(ctx, other) // causes writes
			wantStopped(t, victim, []*distlock.Lock{held}, testhook.ErrDisk.Error(), ms.configs[i].DataDir, "check", "start")
			next := mustLock(t, ctx, other, "k")
			if next.Fence() <= held.Fence() {
				t.Errorf("fence %d after %d", next.Fence(), held.Fence())
			}
			closesQuickly(t, victim)
			if files := openFiles(t, ms.configs[i].DataDir); len(files) > 0 {
				t.Errorf("left behind: %s", strings.Join(files, "\n"))
			}
			disks[i].FailFrom(1 << 30) // the disk was replaced
			ms.all[i] = nil
			ms.join(i)
			mustUnlock(t, ctx, next)
			mustUnlock(t, ctx, mustLock(t, ctx, ms.all[i], "k"))
			ms.closeAll()
		})
	}
}

// The leader's disk hangs. The others elect a new leader, all sessions move there, and no lock is
// lost. Then the disk recovers, or its Cluster is closed while it still hangs.
func TestDiskThatHangs(t *testing.T) {
	for _, end := range []string{"comes back", "is closed"} {
		runVirtual(t, end, func(t *testing.T) {
			disks := make([]*testhook.Disk, 3)
			ms := newMembersIn(t, 3, func(i int) testhook.Environment {
				disks[i] = &testhook.Disk{}
				return disks[i].Under(testhook.Machine())
			})
			ctx := testContext(t, 60*time.Second)
			i := ms.leader(ctx)
			victim, other := ms.all[i], ms.all[(i+1)%3]
			held := []*distlock.Lock{mustLock(t, ctx, victim, "its own"), mustLock(t, ctx, other, "another's")}
			resume := disks[i].Hang(t)
			began := time.Now()
			next := mustLock(t, ctx, other, "k")
			t.Logf("next grant after %s", time.Since(began))
			mustUnlock(t, ctx, next)
			mustUnlock(t, ctx, mustLock(t, ctx, victim, "k"))
			t.Logf("and to the process whose disk hangs after %s", time.Since(began))
			eventually(t, ctx, "the old leader knows the new one", func() bool {
				s := victim.Status()
				return s.Ready && s.Leader != "" && s.Leader != s.Name
			})
			for _, l := range held {
				if err := l.Err(); err != nil {
					t.Errorf("lock %q: %v", l.Key(), err)
				}
			}
			if end == "comes back" {
				resume()
				mustUnlock(t, ctx, mustLock(t, ctx, victim, "k"))
				ms.crash((i + 1) % 3) // the quorum now needs the old leader
				mustUnlock(t, ctx, mustLock(t, ctx, ms.all[(i+2)%3], "k"))
			}
			closesQuickly(t, victim)
			if err := held[0].Err(); !errors.Is(err, distlock.ErrClosed) {
				t.Errorf("a lock of the closed Cluster: %v", err)
			}
			if end == "is closed" {
				mustUnlock(t, ctx, mustLock(t, ctx, other, "k"))
			}
			resume() // the blocked system calls return
		})
	}
}

// A panic while applying any entry stops the member, but not the process.
func TestPanicWhileApplying(t *testing.T) {
	for k := 1; k <= 8; k++ {
		runVirtual(t, fmt.Sprintf("entry %d", k), func(t *testing.T) {
			ctx := testContext(t, 30*time.Second)
			cfg := distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, Logger: testLogger(t)}
			applied := 0 // used only by the applying goroutine
			c, err := joinIn(t, cfg, hooked(node.Hooks{Applied: func(*raftfsm.Result) {
				if applied++; applied == k {
					panic(fatalpanics.Planted("a bug"))
				}
			}}))
			if err != nil {
				fixture.WantError(t, "Join", err, replica.ErrStateMachine, "a bug", "restart this process", "report")
				return
			}
			held := mustLockOrStopped(ctx, c, "held")
			lockUntilItStops(ctx, c)
			wantStopped(t, c, held, "a bug", "restart this process", "report")
			closesQuickly(t, c)
		})
	}
}

// A panic on the leader of three members also stops only that member, even while it holds its mutex
// to publish an entry.
func TestPanicOfOneOfThree(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var broken atomic.Int32 // the member that panics; -1 for none
		broken.Store(-1)
		ms := newMembersIn(t, 3, func(i int) testhook.Environment {
			return hooked(node.Hooks{Applied: func(*raftfsm.Result) {
				if int(broken.Load()) == i {
					panic(fatalpanics.Planted("a bug"))
				}
			}})
		})
		ctx := testContext(t, 60*time.Second)
		i := ms.leader(ctx)
		held := mustLock(t, ctx, ms.all[i], "k")
		broken.Store(int32(i))
		next := mustLock(t, ctx, ms.all[(i+1)%3], "k")
		wantStopped(t, ms.all[i], []*distlock.Lock{held}, "a bug")
		if next.Fence() <= held.Fence() {
			t.Errorf("fence %d after %d", next.Fence(), held.Fence())
		}
		ms.closeAll()
	})
}

// Close returns within seconds while many calls are in progress. Waiting calls return ErrClosed,
// and nothing leaks.
func TestCloseLeavesNothing(t *testing.T) {
	t.Parallel()
	testCloseLeavesNothing(t)
}

func testCloseLeavesNothing(t *testing.T) {
	for _, mode := range []string{"memory", "durable"} {
		t.Run(mode, func(t *testing.T) {
			nets := make([]*countingNetwork, 3)
			leavesNothing(t, func(scope *leakScope) {
				ms := newMembersIn(t, 3, func(i int) testhook.Environment {
					env := testhook.Machine()
					nets[i] = newCountingNetwork()
					env.Network = nets[i]
					return env
				}, func(i int, c *distlock.Config) {
					if mode == "durable" {
						c.DataDir = t.TempDir()
					}
					scope.add(*c)
				})
				ctx := testContext(t, hangLimit)
				held := make([]*distlock.Lock, 3)
				var work sync.WaitGroup
				for i, c := range ms.all {
					held[i] = mustLock(t, ctx, c, fmt.Sprintf("held%d", i))
				}
				for i, c := range ms.all {
					under := held[i].Context(ctx)
					work.Go(func() {
						<-under.Done()
						if err := context.Cause(under); !errors.Is(err, distlock.ErrClosed) {
							t.Errorf("a context of a lock ended by %v", err)
						}
					})
					work.Go(func() { // a waiter
						// This lock is granted if c outlives the holder by a TTL.
						_, err := c.Lock(ctx, fmt.Sprintf("held%d", (i+1)%3))
						if err != nil && !errors.Is(err, distlock.ErrClosed) {
							t.Errorf("a wait that Close ended: %v", err)
						}
					})
					work.Go(func() { lockUntilItStops(ctx, c) })
					work.Go(func() { // reads
						for c.Err() == nil {
							if _, err := c.Locks(ctx, ""); err != nil && !errors.Is(err, distlock.ErrClosed) {
								t.Errorf("a listing that Close ended: %v", err)
								return
							}
						}
					})
				}
				for i, n := range nets {
					if listens, l, p, _ := n.counts(); listens != 1 || l != 1 || p != 1 {
						t.Errorf("member %d: %d calls of Listen; open: %d listeners, %d packet sockets", i, listens, l, p)
					}
				}
				closing := make(chan struct{})
				for _, c := range ms.all {
					work.Go(func() {
						<-closing
						closesQuickly(t, c)
					})
					work.Go(func() { // a concurrent second Close
						<-closing
						c.Close()
					})
				}
				close(closing)
				work.Wait()
				for i, l := range held {
					if !errors.Is(l.Err(), distlock.ErrClosed) {
						t.Errorf("lock %d: %v", i, l.Err())
					}
				}
				for i := range ms.configs {
					wantFree(t, ms.configs[i].Bind)
				}
			})
			for i, n := range nets {
				if listens, l, p, d := n.counts(); listens != 1 || l != 0 || p != 0 || d != 0 {
					t.Errorf("member %d: %d calls of Listen; open: %d listeners, %d packet sockets, %d dialed streams", i, listens, l, p, d)
				}
			}
		})
	}
}

// A Join that is cancelled at any moment leaks nothing.
func TestJoinCutShortLeavesNothing(t *testing.T) {
	t.Parallel()
	leavesNothing(t, func(scope *leakScope) {
		for i := range 30 {
			cfg := distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, DataDir: filepath.Join(t.TempDir(), "d")}
			scope.add(cfg)
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*2*time.Millisecond)
			c, err := distlock.JoinContext(ctx, patient(cfg))
			cancel()
			if err != nil {
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("a Join cut short: %v", err)
				}
				continue
			}
			mustUnlock(t, t.Context(), mustLock(t, t.Context(), c, "k")) // ctx limited only Join
			closesQuickly(t, c)
		}
	})
}

// Clusters in one process have independent keys and stop independently.
func TestSeveralClustersInOneProcess(t *testing.T) { virtual(t, testSeveralClustersInOneProcess) }

func testSeveralClustersInOneProcess(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	var all []*distlock.Cluster
	for i := range 4 {
		cfg := distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, Group: fmt.Sprintf("g%d", i), Name: "same"}
		c, err := tryJoin(t, cfg)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	under := ctx
	var locks []*distlock.Lock
	for _, c := range all {
		l := mustLock(t, under, c, "k") // one owner holds this key in four clusters
		locks, under = append(locks, l), l.Context(under)
	}
	all[1].Close()
	if !errors.Is(locks[1].Err(), distlock.ErrClosed) {
		t.Errorf("a lock of the closed one: %v", locks[1].Err())
	}
	for _, i := range []int{0, 2, 3} {
		if err := locks[i].Err(); err != nil {
			t.Errorf("another member's lock: %v", err)
		}
		if _, err := all[i].Lock(under, "k"); under.Err() == nil && !errors.Is(err, distlock.ErrDeadlock) {
			t.Errorf("asked for again: %v", err)
		}
		mustUnlock(t, ctx, locks[i])
		closesQuickly(t, all[i])
	}
}

// Goroutines of a Cluster have its group as a label in profiles. The caller's goroutine keeps its
// own labels.
func TestGoroutinesAreLabelled(t *testing.T) {
	stacks := func() string {
		var b bytes.Buffer
		if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	var c *distlock.Cluster
	pprof.Do(t.Context(), pprof.Labels("caller", "mine"), func(context.Context) {
		var err error
		if c, err = tryJoin(t, distlock.Config{Group: "labelled", Bind: "127.0.0.1:0", Expect: 1}); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ours, own := "", false
		for record := range strings.SplitSeq(stacks(), "\n\n") {
			if strings.Contains(record, `"distlock":"labelled"`) {
				ours += record
			}
			own = own || strings.Contains(record, `# labels: {"caller":"mine"}`) && strings.Contains(record, t.Name())
		}
		for _, f := range []string{"raft.(*Raft).run", "memberlist.(*Memberlist)", "mux.(*Mux)", "session.(*Manager)"} {
			if !strings.Contains(ours, f) {
				t.Errorf("%s has no label", f)
			}
		}
		if !own {
			t.Error("the caller has lost its label")
		}
	})
}

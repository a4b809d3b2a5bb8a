package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

// An inventedHeap has the live size that the test sets, and is collected all the time.
type inventedHeap struct {
	live        atomic.Int64
	collections atomic.Uint64
	forced      atomic.Int64 // calls of Collect
	garbage     int64        // bytes that no collection frees
}

func (h *inventedHeap) Read() hostmemory.HeapSize {
	live := h.live.Load()
	return hostmemory.HeapSize{Collections: h.collections.Add(1), Live: live, Used: live + h.garbage}
}

func (h *inventedHeap) Collect() { h.forced.Add(1) }

// inSmallPod returns an environment whose default MaxState is between 1.6 and 6.4 MiB.
func inSmallPod(heap *inventedHeap) testhook.Environment {
	env := withLongLocks(0)
	env.Memory, env.Heap = hostmemory.Limits{Cgroup: 32 << 20}, heap
	return env
}

// remember takes up to most detached locks of about 17 KiB, and returns how many were granted.
func remember(t *testing.T, c *distlock.Cluster, prefix string, most int) int {
	t.Helper()
	for i := range most {
		_, err := c.Lock(t.Context(), fmt.Sprint(prefix, i), distlock.Detached(time.Hour), distlock.Value(make([]byte, 4096)))
		if errors.Is(err, distlock.ErrLimit) {
			return i
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return most
}

// orderFor takes and releases a plain lock again and again. None may be refused.
func orderFor(t *testing.T, c *distlock.Cluster, d time.Duration) {
	t.Helper()
	ctx := testContext(t, d+time.Minute)
	for began := time.Now(); time.Since(began) < d; time.Sleep(200 * time.Millisecond) {
		mustUnlock(t, ctx, mustLock(t, ctx, c, "order"))
	}
}

func ownRoles(all ...*distlock.Cluster) (roles []distlock.Role) {
	for _, c := range all {
		roles = append(roles, c.Status().Role)
	}
	return roles
}

func wantOwnRoles(t *testing.T, all []*distlock.Cluster, want ...distlock.Role) {
	t.Helper()
	if got := ownRoles(all...); !slices.Equal(got, want) {
		t.Fatalf("the roles are %v, want %v", got, want)
	}
}

// replaceWhileFull replaces the three members of ms, and checks that their locks stay.
func replaceWhileFull(t *testing.T, ms *members, heldKey string) {
	t.Helper()
	for i := range 3 {
		next := ms.add(fmt.Sprint("next", i))
		orderFor(t, next, 2*time.Second)
		if err := ms.all[i].Leave(testContext(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	orderFor(t, ms.all[3], 3*time.Second)
	wantOwnRoles(t, ms.all[3:], distlock.Voter, distlock.Voter, distlock.Voter)
	if _, err := ms.all[3].TryLock(t.Context(), heldKey); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("a detached lock after the rollout: %v", err)
	}
	if n := remember(t, ms.all[3], "late/", 1); n != 0 {
		t.Error("the rollout has made room for more detached locks")
	}
}

func TestSwingingHeapsMoveNoVote(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var heaps [4]inventedHeap
		ms := newMembersIn(t, len(heaps), func(i int) testhook.Environment { return inSmallPod(&heaps[i]) })
		remember(t, ms.all[0], "mail/", 20)
		orderFor(t, ms.all[0], 3*time.Second)
		before := ownRoles(ms.all...)
		for i := range heaps {
			heaps[i].live.Store(30 << 20)
			orderFor(t, ms.all[0], 3*time.Second)
			heaps[i].live.Store(0)
			wantOwnRoles(t, ms.all, before...)
		}
	})
}

func TestAProcessWithGOMEMLIMITForcesNoCollection(t *testing.T) {
	for _, c := range []struct {
		name       string
		goMemLimit int64
		forces     bool
	}{{"none", 0, true}, {"whole limit", 32 << 20, true}, {"below the limit", 28 << 20, false}} {
		runVirtual(t, c.name, func(t *testing.T) {
			heap := &inventedHeap{garbage: 24 << 20}
			ms := newMembersIn(t, 3, func(int) testhook.Environment {
				env := inSmallPod(heap)
				env.Memory.Runtime = c.goMemLimit
				return env
			})
			remember(t, ms.all[0], "mail/", 80)
			orderFor(t, ms.add("next"), 2*time.Second) // a replica that starts has its own reason to collect
			if forced := heap.forced.Load(); (forced > 0) != c.forces {
				t.Errorf("the library has forced %d collections", forced)
			}
		})
	}
}

func TestOrdersGoOnWhenTheApplicationGrows(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var heap inventedHeap
		ms := newMembersIn(t, 3, func(int) testhook.Environment { return inSmallPod(&heap) })
		remember(t, ms.all[0], "mail/", 120)
		heap.live.Store(30 << 20)
		orderFor(t, ms.all[0], 3*time.Second)
		if n := remember(t, ms.all[0], "more/", 200); n < 60 || n > 90 {
			t.Errorf("%d more locks fit, want about 1.3 MiB", n)
		}
		replaceWhileFull(t, ms, "mail/0")
	})
}

func TestOrdersGoOnWhenAnUpdateLowersMaxState(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ms := newMembersIn(t, 3, withLongLocks)
		remember(t, ms.all[0], "mail/", 80)
		ms.configs[0].MaxState = 1 << 20
		replaceWhileFull(t, ms, "mail/0")
	})
}

func TestSmallWorkerDoesNotStopALargeService(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ms := newMembersIn(t, 4, withLongLocks, func(i int, c *distlock.Config) {
			c.MaxState = []int64{64 << 20, 64 << 20, 1 << 20, 64 << 20}[i]
			c.NoVote = i == 3 // at first, so that the worker gets a vote
		})
		ms.crash(3)
		ms.configs[3].NoVote = false
		web := ms.join(3)
		orderFor(t, web, 2*time.Second)
		wantOwnRoles(t, ms.all, distlock.Voter, distlock.Voter, distlock.Voter, distlock.Standby)

		for round := range 20 {
			if remember(t, web, fmt.Sprint(round, "/"), 4) != 4 {
				t.Fatalf("round %d is refused, and the roles are %v", round, ownRoles(ms.all...))
			}
			time.Sleep(time.Second)
		}
		wantOwnRoles(t, ms.all, distlock.Voter, distlock.Voter, distlock.Client, distlock.Voter)

		ms.crash(0)
		orderFor(t, ms.all[2], 5*time.Second)
		wantOwnRoles(t, ms.all[1:], distlock.Voter, distlock.Client, distlock.Voter)
	})
}

// The last request that is granted takes a voter slightly beyond its MaxState.
func TestFullVotersGiveNoRoleToAPodWithALargeHeap(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var heaps [4]inventedHeap
		heaps[3].live.Store(30 << 20)
		ms := newMembersIn(t, len(heaps), func(i int) testhook.Environment { return inSmallPod(&heaps[i]) })
		remember(t, ms.all[0], "mail/", 80)
		time.Sleep(5 * time.Second)
		wantOwnRoles(t, ms.all, distlock.Voter, distlock.Voter, distlock.Voter, distlock.Client)

		var err error
		for i := 0; err == nil; i++ {
			_, err = ms.all[0].Lock(t.Context(), fmt.Sprint("order/", i), distlock.Value(make([]byte, 4096)))
		}
		if !errors.Is(err, distlock.ErrLimit) {
			t.Fatalf("got error %v, want ErrLimit", err)
		}
		time.Sleep(3 * time.Second)
		wantOwnRoles(t, ms.all, distlock.Voter, distlock.Voter, distlock.Voter, distlock.Client)
	})
}

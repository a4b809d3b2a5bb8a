package distlocktest_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// fromLeaderAndFollower runs test twice, because a leader answers its own calls without the
// network. The process other is always a follower.
func fromLeaderAndFollower(t *testing.T, test func(t *testing.T, caller, other *distlock.Cluster)) {
	for offset, name := range []string{"leader", "follower"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := distlocktest.New(t, 3)
				test(t, c.Member((c.Leader()+offset)%3), c.Member((c.Leader()+2)%3))
			})
		})
	}
}

// revoke checks that the first Revoke ends l, and that a second one finds nothing.
func revoke(t *testing.T, caller *distlock.Cluster, key string, l *distlock.Lock) {
	t.Helper()
	done := l.Done()
	wantErr(t, caller.Revoke(within(t, time.Second), key, l.Fence()), nil)
	wantEnded(t, done, l, distlock.ErrForced)
	wantErr(t, caller.Revoke(within(t, time.Second), key, l.Fence()), distlock.ErrNotHeld)
}

func TestRevokeEndsOnlyItsGrant(t *testing.T) {
	fromLeaderAndFollower(t, func(t *testing.T, caller, other *distlock.Cluster) {
		ctx := within(t, time.Minute)
		first := lock(t, other, "k", distlock.Detached(time.Hour))
		revoke(t, caller, "k", first)
		second := lock(t, caller, "k")
		wantErr(t, caller.Revoke(ctx, "k", first.Fence()), distlock.ErrNotHeld)
		wantErr(t, caller.Revoke(ctx, "k", ^distlock.Fence(0)), distlock.ErrNotHeld)
		wantErr(t, caller.Revoke(ctx, "another key", second.Fence()), distlock.ErrNotHeld)
		wantErr(t, caller.Revoke(ctx, "k", 0), distlock.ErrInvalid)
		wantErr(t, caller.Revoke(ctx, "", second.Fence()), distlock.ErrInvalid)
		revoke(t, caller, "k", second)

		for _, kind := range []distlock.LockOption{distlock.Shared(), distlock.Limit(3)} {
			older := lock(t, other, "k", kind)
			middle := lock(t, other, "k", kind)
			younger := lock(t, other, "k", kind)
			revoke(t, caller, "k", middle)
			wantErr(t, older.Unlock(ctx), nil)
			wantErr(t, younger.Unlock(ctx), nil)
		}
		wantErr(t, caller.Close(), nil)
		wantErr(t, caller.Revoke(ctx, "k", 1), distlock.ErrClosed)
	})
}

func TestRevokeStartsTheCooldownOfAllKeys(t *testing.T) {
	fromLeaderAndFollower(t, func(t *testing.T, caller, other *distlock.Cluster) {
		const cooldown = 3 * time.Second
		both, err := other.LockAll(t.Context(), []string{"a", "b"}, distlock.Cooldown(cooldown))
		wantErr(t, err, nil)
		began := time.Now()
		revoke(t, caller, "b", both)
		inspect(t, caller, "a", 0, 0)
		lock(t, caller, "a")
		if took := time.Since(began); took < cooldown {
			t.Errorf("the key is granted %s after Revoke", took)
		}
		lock(t, caller, "b")
	})
}

func TestRevokeWaitsForHolderThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		leader := c.Leader()
		caller := c.Member((leader + 1) % 3)
		held := lock(t, c.Member(leader), "k")
		done := held.Done()
		c.Cut(leader)
		wantErr(t, caller.Revoke(within(t, ttl/2), "k", held.Fence()), context.DeadlineExceeded)
		wantErr(t, caller.CheckFence(t.Context(), "k", held.Fence()), distlock.ErrStaleFence)
		wantErr(t, caller.Revoke(within(t, time.Minute), "k", held.Fence()), nil)
		wantEnded(t, done, held, distlock.ErrSessionLost)
	})
}

func TestRevokeFailsIfTheClusterEndsMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		leader := c.Leader()
		holder := (leader + 1) % 3
		caller := c.Member((leader + 2) % 3)
		held := lock(t, c.Member(holder), "k")
		ctx := within(t, 5*time.Minute)
		c.Kill(holder)
		result := make(chan error, 1)
		go func() { result <- caller.Revoke(ctx, "k", held.Fence()) }()
		time.Sleep(time.Second)
		c.Kill(leader)
		time.Sleep(ttl)
		wantErr(t, caller.Reform(ctx), nil)
		wantErr(t, <-result, distlock.ErrSessionLost)
	})
}

// inspect returns the result of Inspect, which must have these numbers of holders and waiters.
func inspect(t *testing.T, caller *distlock.Cluster, key string, holders, waiters int) distlock.LockInfo {
	t.Helper()
	info, err := caller.Inspect(within(t, time.Second), key)
	wantErr(t, err, nil)
	if info.Key != key || len(info.Holders) != holders || len(info.Waiters) != waiters {
		t.Fatalf("%q has %d holders and %d waiters, want %q with %d and %d", info.Key, len(info.Holders), len(info.Waiters), key, holders, waiters)
	}
	return info
}

// queue lets n requests wait for keys until the test ends.
func queue(t *testing.T, l distlock.Locker, n int, keys []string, opts ...distlock.LockOption) {
	var waiting sync.WaitGroup
	t.Cleanup(waiting.Wait)
	for range n {
		waiting.Go(func() { _, _ = l.LockAll(t.Context(), keys, opts...) }) // the test counts the waiters
	}
	time.Sleep(time.Second)
}

func TestInspectShowsOneKey(t *testing.T) {
	fromLeaderAndFollower(t, func(t *testing.T, caller, other *distlock.Cluster) {
		lock(t, other, "job-10")
		queue(t, other, 1, []string{"job-1", "job-10"})
		inspect(t, caller, "job-10", 1, 1)
		if free := inspect(t, caller, "job-1", 0, 0); free.Mode != "" {
			t.Errorf("a free key has the mode %q", free.Mode)
		}

		held := lock(t, other, "pool", distlock.Limit(2), distlock.Weight(2), distlock.Value([]byte("v")))
		queue(t, caller, 1, []string{"pool"}, distlock.Limit(2))
		queue(t, other, 1, []string{"pool"}, distlock.Limit(2))
		info := inspect(t, caller, "pool", 1, 2)
		if h := info.Holders[0]; h.Fence != held.Fence() || h.Weight != 2 || string(h.Value) != "v" {
			t.Errorf("the holder is %+v", h)
		}
		if info.Mode != distlock.LimitMode || info.Limit != 2 || info.Waiters[1].Member != info.Holders[0].Member {
			t.Errorf("the semaphore is %+v", info)
		}

		wantErr(t, lock(t, caller, "async", distlock.AsyncUnlock()).Unlock(t.Context()), nil)
		inspect(t, caller, "async", 0, 0)
		_, err := caller.Inspect(t.Context(), "")
		wantErr(t, err, distlock.ErrInvalid)
	})
}

func TestInspectShowsMoreValuesThanFitInOneReply(t *testing.T) {
	fromLeaderAndFollower(t, func(t *testing.T, caller, other *distlock.Cluster) {
		const holders = 20
		lock(t, other, "job-10")
		for range holders {
			lock(t, other, "job-1", distlock.Shared(), distlock.Value(make([]byte, 4000)))
		}
		queue(t, other, 1, []string{"job-1"})
		inspect(t, caller, "job-1", holders, 1)
	})
}

func TestInspectNeedsMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		leader := c.Leader()
		c.Cut(leader)
		_, err := c.Member(leader).Inspect(within(t, time.Second), "k")
		wantErr(t, err, distlock.ErrNoQuorum)
	})
}

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testseed"
)

// The process enforces MaxPending locally. One request too many fails at once with ErrLimit, and
// Unlock still works.
func TestMaxPending(t *testing.T) { virtual(t, testMaxPending) }

func testMaxPending(t *testing.T) {
	c, err := tryJoin(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, MaxPending: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	held, err := c.Lock(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	locked := make(chan error, 3)
	for range 3 {
		go func() {
			_, err := c.Lock(ctx, "k")
			locked <- err
		}()
	}
	if err := <-locked; !errors.Is(err, distlock.ErrLimit) || !strings.Contains(err.Error(), "2 calls are pending in this process (Config.MaxPending)") {
		t.Errorf("a third waiting call: %v", err)
	}
	if err := held.Unlock(t.Context()); err != nil {
		t.Errorf("unlock: %v", err)
	}
	if err := <-locked; err != nil {
		t.Errorf("the next in the queue: %v", err)
	}
	cancel()
	if err := <-locked; !errors.Is(err, context.Canceled) {
		t.Errorf("the last call: %v", err)
	}
}

// Many goroutines in two processes take all kinds of locks on a few keys. A third process
// keeps its unrelated lock and can take more locks throughout. No key stays in use afterwards.
func TestMixtureLosesNoOtherLock(t *testing.T) { testMixture(t, 300, 2000) }

// testMixture runs n callers, and cancels them when they have finished the given number of calls.
func testMixture(t *testing.T, n int, calls int64) {
	ms := newMembers(t, 3, func(_ int, c *distlock.Config) {
		c.SessionTTL = testseed.ByTier(t, fixture.MaxSessionTTL, 4*time.Second)
	})
	ctx := testContext(t, timeLimit(t, time.Minute))
	bystander := ms.all[2]
	unrelated := mustLock(t, ctx, bystander, "unrelated")
	busy, stop := context.WithCancel(ctx)
	defer stop()
	var finished atomic.Int64
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() { // ends soon after busy
			for busy.Err() == nil {
				if err := lockInSomeWay(busy, ms.all[i%2]); !isExpected(err) {
					t.Errorf("caller %d: %v", i, err)
					stop()
				}
				if finished.Add(1) == calls {
					stop()
				}
			}
		})
	}
	longest := time.Duration(0)
	for busy.Err() == nil {
		began := time.Now()
		mustUnlock(t, ctx, mustLock(t, ctx, bystander, "other"))
		longest = max(longest, time.Since(began))
	}
	callers.Wait()
	if err := unrelated.Err(); err != nil {
		t.Errorf("the unrelated lock was lost: %v", err)
	}
	mustUnlock(t, ctx, unrelated)
	s, err := bystander.Stats(ctx)
	for ; err == nil && s.Keys > 0; s, err = bystander.Stats(ctx) { // wait for pending cancels
		waitABit(ctx)
	}
	if err != nil {
		t.Errorf("%d keys are still in use: %v", s.Keys, err)
	}
	t.Logf("%d locks; the longest Lock and Unlock beside them took %v", s.Grants, longest)
}

// lockInSomeWay locks some of the mixture's keys in a random way for a moment.
func lockInSomeWay(ctx context.Context, c *distlock.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+rand.IntN(2000))*time.Millisecond)
	defer cancel()
	key := fmt.Sprint("key-", rand.IntN(200))
	var l *distlock.Lock
	var err error
	switch rand.IntN(10) {
	case 0:
		l, err = c.Lock(ctx, key)
	case 1:
		l, err = c.TryLock(ctx, key)
	case 2:
		l, err = c.Lock(ctx, key, distlock.Shared())
	case 3:
		l, err = c.Lock(ctx, fmt.Sprint("pool-", rand.IntN(5)), distlock.Limit(10), distlock.Weight(1+rand.IntN(3)))
	case 4:
		l, err = c.Lock(ctx, key, distlock.TTL(time.Duration(1+rand.IntN(20))*time.Millisecond), distlock.Value([]byte("value")))
	case 5:
		l, err = c.Lock(ctx, key, distlock.Detached(time.Second))
	case 6:
		l, err = c.LockAll(ctx, mixtureKeys(64), distlock.Shared())
	case 7: // the key may be free or held by another caller
		return c.ForceUnlock(ctx, key)
	default:
		l, err = c.LockAll(ctx, mixtureKeys(2+rand.IntN(3)))
	}
	if err != nil {
		return err
	}
	if rand.IntN(4) == 0 {
		inner, err := c.Lock(l.Context(ctx), fmt.Sprint("key-", rand.IntN(200)))
		if !isExpected(err) {
			return err
		}
		if err == nil {
			defer inner.Unlock(context.WithoutCancel(ctx))
		}
	}
	return l.Unlock(context.WithoutCancel(ctx))
}

func mixtureKeys(n int) (keys []string) {
	for range n {
		keys = append(keys, fmt.Sprint("key-", rand.IntN(200)))
	}
	return keys
}

// isExpected reports whether err is nil or one that a caller of the mixture may get. A nested
// request is cancelled when its outer lock is lost.
func isExpected(err error) bool {
	for _, e := range []error{nil, context.DeadlineExceeded, context.Canceled, distlock.ErrHeld, distlock.ErrNotHeld, distlock.ErrForced, distlock.ErrExpired, distlock.ErrDeadlock} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

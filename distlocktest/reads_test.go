package distlocktest_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/distlocktest"
)

// timeOfCalls returns how long n concurrent calls take.
func timeOfCalls(t *testing.T, n int, call func() error) time.Duration {
	began := time.Now()
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			if err := call(); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	return time.Since(began)
}

func TestFenceChecksAtTheLeaderShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		leader := c.Member(c.Leader())
		ctx := within(t, time.Minute)
		fence := lock(t, leader, "k").Fence()
		check := func() error { return leader.CheckFence(ctx, "k", fence) }
		if few, many := timeOfCalls(t, 30, check), timeOfCalls(t, 3000, check); many > 15*few {
			t.Errorf("30 checks take %s, and 3000 take %s", few, many)
		}
	})
}

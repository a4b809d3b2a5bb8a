package distlocktest_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// configAfterCrash returns the Config of a single replica whose predecessor crashed a minute ago.
func configAfterCrash(t *testing.T) distlock.Config {
	c := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Witness = distlocktest.NewWitness() })
	c.Kill(0)
	time.Sleep(time.Minute)
	cfg := c.Config("service")
	cfg.NoVote = false
	return cfg
}

func TestLockSucceedsRightAfterJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, err := distlock.Join(configAfterCrash(t))
		wantErr(t, err, nil)
		wantErr(t, lock(t, cluster, "setup", distlock.Wait(time.Second)).Unlock(t.Context()), nil)
	})
}

// The attempts span both the wait for a leader and the grace period that follows it.
func TestTimeoutDuringStartupNamesWaitReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, err := distlock.Start(configAfterCrash(t))
		wantErr(t, err, nil)
		timeouts := 0
		for ; timeouts < 60; timeouts++ {
			_, err = cluster.Lock(t.Context(), "setup", distlock.Wait(time.Second), distlock.TTL(time.Hour))
			if err == nil {
				break
			}
			wantErr(t, err, context.DeadlineExceeded)
			if !strings.Contains(err.Error(), "WaitReady") {
				t.Fatalf("Lock() = %v, want it to name WaitReady", err)
			}
		}
		if timeouts == 0 || err != nil {
			t.Fatalf("Lock() = %v after %d timeouts, want success after at least one", err, timeouts)
		}
	})
}

func TestLaterTimeoutDoesNotNameWaitReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		c.Cut(0)
		_, err := c.Member(0).Lock(t.Context(), "k", distlock.Wait(5*time.Second))
		wantErr(t, err, distlock.ErrNoQuorum)
		if strings.Contains(err.Error(), "WaitReady") {
			t.Errorf("Lock() = %v, want no mention of WaitReady", err)
		}
	})
}

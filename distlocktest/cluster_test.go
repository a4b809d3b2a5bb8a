package distlocktest_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func shortTTL(_ int, c *distlock.Config) { c.SessionTTL = 2 * time.Second }

func TestNewReturnsACompleteCluster(t *testing.T) {
	for _, tc := range []struct{ n, configured, voters int }{{1, 0, 1}, {2, 0, 2}, {3, 0, 3}, {3, 1, 1}, {6, 5, 5}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			c := distlocktest.New(t, tc.n, func(_ int, c *distlock.Config) { c.Voters = tc.configured })
			const gracePeriod = 10 * time.Second
			if more := time.Since(began) - gracePeriod; more < 0 || tc.n == 3 && tc.voters == 3 && more >= 300*time.Millisecond {
				t.Errorf("New waits for the grace period and %s", more)
			}
			voters := 0
			for i := range tc.n {
				if c.Member(i).Status().Role == distlock.Voter {
					voters++
				}
				_, err := c.Member(i).TryLock(t.Context(), fmt.Sprint(i))
				wantErr(t, err, nil)
			}
			if voters != tc.voters {
				t.Errorf("%+v: %d voters", tc, voters)
			}
		})
	}
}

func TestClusterWorksInRealTime(t *testing.T) {
	c := distlocktest.New(t, 3, func(_ int, c *distlock.Config) {
		if c.SessionTTL != 2*time.Second {
			t.Errorf("SessionTTL is %s", c.SessionTTL)
		}
	})
	first := lock(t, c.Member(0), "k")
	c.Suspend(0, time.Hour)
	wantErr(t, first.Err(), distlock.ErrSessionLost)
	lock(t, c.Member(1), "k")
}

func TestPausedAndSuspendedProcessesLoseTheirLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		checkPause(t, c.Member(0), c.Member(1), func() { c.Pause(0) }, func() { c.Resume(0) })
		l := lock(t, c.Member(2), "k")
		done := l.Done()
		c.Suspend(2, ttl)
		wantEnded(t, done, l, distlock.ErrSessionLost)
		c.Pause(1) // the test may end during faults
		c.Cut(2)
	})
}

func TestEachProcessCanBeKilledAndStartedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		for i := range 3 {
			l, kept := lock(t, c.Member(i), "k"), lock(t, c.Member((i+1)%3), "kept")
			c.Kill(i)
			wantErr(t, l.Err(), distlock.ErrClosed)
			_, err := c.Member(c.Leader()).TryLock(t.Context(), "k")
			wantErr(t, err, distlock.ErrHeld) // a killed process releases nothing
			began := time.Now()
			m := c.Start(i)
			if s := m.Status(); m != c.Member(i) || s.Name != fmt.Sprint("m", i) || s.Role != distlock.Voter || time.Since(began) > ttl/2 {
				t.Fatalf("after %s: %+v", time.Since(began), s)
			}
			wantErr(t, kept.Unlock(t.Context()), nil)
		}
	})
}

// A later cluster has a grace period too.
func TestALaterBootstrapWaitsForEarlierLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, shortTTL)
		unlisted, err := distlock.Join(c.Config("unlisted"))
		wantErr(t, err, nil)
		old := lock(t, unlisted, "k")
		c.Cut(3)
		for i := range 3 {
			c.Kill(i)
		}
		var wg sync.WaitGroup
		for i := range 3 {
			wg.Go(func() { c.Start(i) })
		}
		wg.Wait()
		lock(t, c.Member(0), "k")
		wantErr(t, old.Err(), distlock.ErrSessionLost)
	})
}

func TestCutLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, shortTTL)
		old := c.Leader()
		l := lock(t, c.Member(old), "k")
		c.Cut(old)
		if c.Leader() == old {
			t.Fatal("Leader returns the disconnected process")
		}
		lock(t, c.Member(c.Leader()), "k")
		wantErr(t, l.Err(), distlock.ErrSessionLost)
		_, err := c.Member(old).Lock(within(t, time.Millisecond), "other")
		wantErr(t, err, distlock.ErrNoQuorum)
		c.Heal()
		lock(t, c.Member(old), "other")
	})
}

func TestConfigJoinsTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1, func(_ int, c *distlock.Config) {
			c.Group = "shop"
			c.Secret = strings.Repeat("Qz7m", 8)
			c.Logger = nil
		})
		c.Cut(0)
		cfg := c.Config("app")
		_, err := distlock.JoinContext(within(t, time.Second), cfg)
		wantErr(t, err, distlock.ErrNoQuorum)
		c.Heal()
		app, err := distlock.Join(cfg)
		wantErr(t, err, nil)
		if _, err := distlock.Join(cfg); err == nil || app != c.Member(1) || app.Status().Name != "app" {
			t.Fatalf("the second Join returns %v; %+v", err, app.Status())
		}
		checkPause(t, app, c.Member(0), func() { c.Pause(1) }, func() { c.Resume(1) })

		c.Cut(0)
		go distlock.Join(c.Config("late")) // the end of the test stops this call, and app too
		synctest.Wait()
	})
}

func TestConfigWorksWithStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1)
		c.Cut(0)
		cfg := c.Config("app")
		app, err := distlock.Start(cfg)
		wantErr(t, err, nil)
		if _, err := distlock.Start(cfg); err == nil || app != c.Member(1) {
			t.Fatalf("the second Start returns %v; %+v", err, app.Status())
		}
		wantErr(t, app.WaitReady(within(t, time.Minute)), distlock.ErrNoQuorum)
		c.Heal()
		wantErr(t, app.WaitReady(within(t, time.Minute)), nil)
		checkPause(t, app, c.Member(0), func() { c.Pause(1) }, func() { c.Resume(1) })

		c.Cut(0)
		late, err := distlock.Start(c.Config("late"))
		wantErr(t, err, nil)
		c.Kill(2)
		wantErr(t, late.Err(), distlock.ErrClosed)
		_, err = distlock.Start(c.Config("last")) // the end of the test stops this process
		wantErr(t, err, nil)
	})
}

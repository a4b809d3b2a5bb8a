package distlocktest_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestSkipRunsANightlyJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		c := distlocktest.New(t, 3)
		held := lock(t, c.Member(1), "k", distlock.TTL(time.Hour))
		began := time.Now()
		var mu sync.Mutex // guards days
		var days []int
		for i := range 3 {
			go c.Member(i).RunCron(t.Context(), "backup", distlock.Every(day), func(_ context.Context, tick time.Time) error {
				mu.Lock()
				defer mu.Unlock()
				days = append(days, tick.Day())
				return nil
			})
		}
		for _, step := range []struct {
			skip time.Duration
			want []int
		}{{day, []int{2}}, {day - time.Hour, []int{2}}, {time.Hour, []int{2, 3}}, {day, []int{2, 3, 4}}, {5 * day, []int{2, 3, 4, 9}}} {
			c.Skip(step.skip)
			mu.Lock()
			if !slices.Equal(days, step.want) {
				t.Errorf("after Skip(%s) the job has run on the days %v, want %v", step.skip, days, step.want)
			}
			mu.Unlock()
		}
		wantErr(t, held.Err(), nil)
		if took := time.Since(began); took > ttl {
			t.Errorf("eight days took %s of virtual time", took)
		}
	})
}

func TestNowTellsAJobHowLateItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1)
		late := make(chan time.Duration, 1)
		go c.Member(0).RunCron(t.Context(), "wake-up", distlock.Daily(7, 0, time.UTC), func(_ context.Context, tick time.Time) error {
			late <- c.Now().Sub(tick).Round(time.Minute)
			return nil
		})
		for _, step := range []struct{ skip, want time.Duration }{{12 * time.Hour, 5 * time.Hour}, {19 * time.Hour, 0}} {
			c.Skip(step.skip)
			if got := <-late; got != step.want {
				t.Errorf("after Skip(%s) the job is %s late, want %s", step.skip, got, step.want)
			}
		}
	})
}

func TestFencesRiseFromTestToTest(t *testing.T) {
	last := distlock.Fence(time.Now().UnixMicro()) // as from an earlier run of the tests
	use := func(t *testing.T, l distlock.Locker) {
		t.Helper()
		held := lock(t, l, "k")
		if held.Fence() <= last {
			t.Errorf("fence %d follows %d", held.Fence(), last)
		}
		last = held.Fence()
		wantErr(t, held.Unlock(t.Context()), nil)
	}
	locker := func(t *testing.T) { use(t, distlocktest.NewLocker(t)) }
	cluster := func(t *testing.T) { use(t, distlocktest.New(t, 1).Member(0)) }
	// A takeover moves the fences far ahead of the clock.
	takeover := func(t *testing.T) {
		w := distlocktest.NewWitness()
		c := distlocktest.New(t, 1, func(_ int, c *distlock.Config) { c.Witness = w })
		use(t, c.Member(0))
		use(t, c.Start(0))
	}
	for _, test := range []func(*testing.T){locker, locker, cluster, takeover, cluster, locker} {
		synctest.Test(t, test)
	}
	locker(t)
}

func TestAnotherProcessMayFailAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		c.Kill(0)
		time.Sleep(25 * time.Second) // the leader removes the voter
		c.Start(0)
		c.Cut(1)
		_, err := c.Member(2).Lock(within(t, 2*ttl), "k")
		wantErr(t, err, nil)
	})
}

func TestStartDoesNotWaitForAProcessThatStaysDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, func(_ int, c *distlock.Config) { c.DataDir = t.TempDir() })
		c.Kill(0)
		c.Kill(1)
		began := time.Now()
		if c.Start(0); time.Since(began) > 2*ttl {
			t.Errorf("Start took %s", time.Since(began))
		}
	})
}

package distlocktest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// No leader lasts for an eighth of the timers, and the wall clock jumps.
func TestTimersOutlastLeaders(t *testing.T) {
	const d, changes = 2 * time.Minute, 6
	leave := func(t *testing.T, c *distlocktest.Cluster, i int) {
		wantErr(t, c.Member(i).Leave(within(t, time.Minute)), nil)
	}
	kill := func(_ *testing.T, c *distlocktest.Cluster, i int) { c.Kill(i) }
	for _, test := range []struct {
		name      string
		processes int
		stop      func(*testing.T, *distlocktest.Cluster, int)
		late      time.Duration
	}{
		{"leaders leave", 3, leave, time.Second},
		{"leaders crash", 3, kill, changes * 3 * time.Second},
		{"the only process restarts", 1, leave, changes * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := distlocktest.New(t, test.processes, func(_ int, cfg *distlock.Config) {
					if test.processes == 1 {
						cfg.DataDir = t.TempDir()
					}
				})
				lock(t, c.Member(0), "detached", distlock.Detached(d))
				lock(t, c.Member(0), "cooling", distlock.Cooldown(d))
				wantErr(t, c.Member(0).ForceUnlock(t.Context(), "cooling"), nil)
				end := time.Now().Add(d)
				for range changes {
					time.Sleep(d / 12)
					leader := c.Leader()
					test.stop(t, c, leader)
					c.Start(leader)
				}
				c.Skip(time.Hour)
				tryAt := func(at time.Time, want error) {
					t.Helper()
					time.Sleep(time.Until(at))
					for _, key := range []string{"detached", "cooling"} {
						_, err := c.Member(0).TryLock(t.Context(), key)
						wantErr(t, err, want)
					}
				}
				tryAt(end.Add(-50*time.Millisecond), distlock.ErrHeld)
				tryAt(end.Add(test.late), nil)
			})
		})
	}
}

func TestRollingUpdateChangesALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		lock(t, c.Member(0), "pool", distlock.Limit(1), distlock.Detached(time.Hour))
		for i := range 3 {
			wantErr(t, c.Member(i).Leave(within(t, time.Minute)), nil)
			lock(t, c.Start(i), "pool", distlock.Limit(4))
			_, err := c.Member(2).TryLock(t.Context(), "pool", distlock.Limit(1))
			wantErr(t, err, distlock.ErrHeld)
		}
		_, err := c.Member(0).TryLock(t.Context(), "pool", distlock.Limit(4))
		wantErr(t, err, distlock.ErrHeld)
	})
}

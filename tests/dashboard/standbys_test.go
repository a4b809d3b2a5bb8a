package dashboard_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// A program that calls Leave itself cancels its standby first, so only the length of the wait
// distinguishes the standby from a request whose client has timed out.
func TestOnlyWaitersThatGiveUpMakeAKeyStuck(t *testing.T) {
	const stuck, green = `^. .*one key is stuck`, `^● Locks are granted\.`
	for name, c := range map[string]struct {
		cancelAfter, timeout time.Duration
		want                 string
	}{
		"standbys are shut down":       {61 * time.Second, time.Hour, green},
		"requests are cancelled":       {20 * time.Second, time.Hour, stuck},
		"requests have long deadlines": {time.Hour, 61 * time.Second, stuck},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				cluster := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.Expect, cfg.NoVote = 1, i == 1 })
				go cluster.Member(0).Do(t.Context(), "leader", work(time.Hour))
				time.Sleep(time.Second)
				requests(3, 0, func(int) {
					ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
					defer time.AfterFunc(c.cancelAfter, cancel).Stop()
					cluster.Member(1).Lock(ctx, "leader")
				})
				time.Sleep(reported)
				wantAnswer(t, cluster.Member(0), "", c.want)
			})
		})
	}
}

// A pod may live for only a few seconds, for example if its release is rolled back.
func TestShortLivedStandbysDoNotMakeAKeyStuck(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) { cfg.Expect, cfg.NoVote = 1, i > 0 })
		go cluster.Member(0).Do(t.Context(), "leader", work(time.Hour))
		time.Sleep(time.Second)
		drain := func(context.Context) error {
			time.Sleep(2 * time.Second)
			return nil
		}
		requests(3, 0, func(i int) {
			standby := cluster.Member(1 + i)
			signalled, sigterm := context.WithCancel(t.Context())
			time.AfterFunc(20*time.Second, sigterm)
			go standby.Lock(signalled, "leader")
			if err := standby.LeaveWhenDone(signalled, 25*time.Second, drain); err != nil {
				t.Errorf("LeaveWhenDone() = %v, want nil", err)
			}
		})
		time.Sleep(2 * time.Minute)
		wantAnswer(t, cluster.Member(0), "", `^● Locks are granted\.`)
	})
}

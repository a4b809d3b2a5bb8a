package jobs_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func TestCancelledSingletonsLeaveTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Expect = i == 1, 1 })
		client := c.Member(1)
		run := func(key string, limit time.Duration, job func(context.Context) error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if err := client.RunSingleton(ctx, key, job); err != nil {
				t.Errorf("RunSingleton(%q) = %v, want nil", key, err)
			}
		}
		// The context ends at each step on the way to the first run.
		for limit, called := time.Duration(0), false; !called; limit += 50 * time.Microsecond {
			run(fmt.Sprint("after ", limit), limit, func(ctx context.Context) error {
				called = true
				return untilCancelled(ctx)
			})
		}

		time.AfterFunc(time.Second, func() {
			for _, control := range []func(context.Context, string) error{client.PauseJob, client.ResumeJob} {
				if err := control(t.Context(), "resumed"); err != nil {
					t.Error(err)
				}
			}
		})
		run("resumed", 2*time.Second, untilCancelled)

		c.Kill(1)
		time.Sleep(3*time.Minute + time.Second)
		if left, err := c.Member(0).Jobs(t.Context()); err != nil || len(left) > 0 {
			t.Errorf("Jobs: %v, %v", left, err)
		}
		if err := c.Member(0).PauseJob(t.Context(), "resumed"); err == nil {
			t.Error("a job that is not listed was paused")
		}
	})
}

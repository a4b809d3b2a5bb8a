package distlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

func TestLeaveWhenDoneCallsItsFunctionsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := distlocktest.New(t, 1).Member(0), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		failure, order := errors.New("the first fails"), ""
		err := c.LeaveWhenDone(ctx, 30*time.Second, func(ctx context.Context) error {
			order += "1"
			if deadline, _ := ctx.Deadline(); deadline.Sub(began) != 16*time.Second {
				t.Errorf("the deadline is after %s", deadline.Sub(began))
			}
			return failure
		}, func(ctx context.Context) error {
			order += "2"
			return c.Do(ctx, "k", func(context.Context, distlock.Fence) error { return nil })
		})
		if !errors.Is(err, failure) || strings.Contains(err.Error(), "\n") || order != "12" {
			t.Errorf("%v, after the calls %q", err, order)
		}
		fixture.WantError(t, "Err", c.Err(), distlock.ErrClosed)
	})
}

// A function that never returns takes neither the jobs' time to stop, nor the goodbye.
func TestLeaveWhenDoneOutlastsAFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 3)
		c, running := all.Member(0), make(chan struct{})
		go c.RunSingleton(t.Context(), "mailer", func(ctx context.Context) error {
			close(running)
			<-ctx.Done()
			time.Sleep(time.Second)
			if err := distlock.LockFrom(ctx).Err(); err != nil {
				t.Errorf("the job has lost its lock: %v", err)
			}
			return nil
		})
		<-running
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		err := c.LeaveWhenDone(ctx, 12*time.Second, func(context.Context) error { <-t.Context().Done(); return nil })
		fixture.WantError(t, "LeaveWhenDone", err, context.DeadlineExceeded, "function 1 before Leave has not returned")
		if took := time.Since(began); took > 12*time.Second {
			t.Errorf("it took %s", took)
		}
		if _, err := all.Member(1).Lock(t.Context(), "mailer", distlock.Wait(5*time.Second)); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaveWhenDoneReturnsWhyTheClusterStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := distlocktest.New(t, 1).Config("m0")
		c, err := distlock.Start(cfg)
		if err != nil {
			t.Fatal(err)
		}
		fixture.WantError(t, "no time", c.LeaveWhenDone(t.Context(), 0), distlock.ErrInvalid, "timeout")
		fixture.WantError(t, "nil", c.LeaveWhenDone(t.Context(), time.Second, nil), distlock.ErrInvalid, "nil")
		failure := errors.New("the server fails too")
		err = c.LeaveWhenDone(t.Context(), time.Second, func(context.Context) error { return failure })
		fixture.WantError(t, "a second m0", err, distlock.ErrNameTaken, failure.Error())
	})
}

func TestJoinNamesTheLineBreakInItsSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := distlocktest.New(t, 1, func(_ int, c *distlock.Config) { c.Secret = fixture.Secret }).Config("new")
		cfg.Secret, cfg.JoinTimeout, cfg.Advertise = cfg.Secret+"\n", 3*time.Second, "10.0.0.0/8:7950"
		_, err := distlock.Join(cfg)
		fixture.WantError(t, "Join", err, distlock.ErrNoQuorum, "Config.Secret ends with a line break")
		fixture.WantNoSecret(t, "Join", err.Error(), fixture.Secret)
	})
}

package distlocktest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

var accounts = []string{"bob", "anna", "bob"}

func TestDoAllHoldsItsKeysOnlyWhileTheFunctionRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, errOwn := distlocktest.NewLocker(t), errors.New("insufficient funds")
		err := l.DoAll(t.Context(), accounts, func(ctx context.Context, fence distlock.Fence) error {
			wantHeld(t, l, "anna", "bob")
			held := distlock.LockFrom(ctx)
			if want := []string{"bob", "anna"}; !slices.Equal(held.Keys(), want) || held.Fence() != fence {
				t.Errorf("got a lock on %q with token %d, want %q and %d", held.Keys(), held.Fence(), want, fence)
			}
			_, err := l.Lock(ctx, "anna")
			wantErr(t, err, distlock.ErrDeadlock)
			return errOwn
		})
		wantErr(t, err, errOwn)
		wantHeld(t, l)
	})
}

func TestDoAllUnlocksAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		defer func() {
			if got := recover(); got != "bug" {
				t.Errorf("got the panic %v, want bug", got)
			}
			wantHeld(t, l)
		}()
		_ = l.DoAll(t.Context(), accounts, func(context.Context, distlock.Fence) error { panic("bug") })
	})
}

func TestDoAllReportsALostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		err := l.DoAll(t.Context(), accounts, func(ctx context.Context, _ distlock.Fence) error {
			l.Lose()
			<-ctx.Done()
			return nil
		})
		wantErr(t, err, distlock.ErrNotHeld)
		wantErr(t, err, distlock.ErrSessionLost)
	})
}

func TestDoAllNeedsEveryKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		lock(t, l.Other(), "bob")
		never := func(context.Context, distlock.Fence) error { return errors.New("the function has run") }
		wantErr(t, l.DoAll(t.Context(), accounts, never, distlock.Wait(time.Second)), distlock.ErrBusy)
		wantErr(t, l.DoAll(t.Context(), nil, never), distlock.ErrInvalid)
		wantHeld(t, l)
	})
}

func TestDoAllRecordsItsCaller(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		wantErr(t, c.Member(0).DoAll(t.Context(), accounts, func(ctx context.Context, _ distlock.Fence) error {
			holders, err := c.Member(1).Holders(ctx, "anna")
			if len(holders) != 1 || !strings.Contains(holders[0].Caller, "doall_test.go") {
				t.Errorf("got the holders %+v, want one from this file", holders)
			}
			return err
		}, distlock.Caller()), nil)
	})
}

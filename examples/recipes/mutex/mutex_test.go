package mutex

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	_ "github.com/godistlock/distlock/internal/harness/fatalpanics"
)

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func TestUnlockWithCancelledContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(distlocktest.NewLocker(t), "k", expiry, time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		wantErr(t, m.Lock(ctx), nil)
		cancel()
		wantErr(t, m.Unlock(ctx), nil)
		if m.Unlock(ctx) == nil {
			t.Error("second Unlock() = nil, want an error")
		}
		wantErr(t, m.Lock(t.Context()), nil)
	})
}

func TestLateUnlockLeavesTheNextHolderAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, locker := t.Context(), distlocktest.New(t, 1).Member(0)
		late, next := New(locker, "k", expiry, time.Second), New(locker, "k", expiry, time.Second)
		wantErr(t, late.Lock(ctx), nil)
		time.Sleep(expiry + time.Second)
		wantErr(t, late.Lock(ctx), context.DeadlineExceeded) // as if from another goroutine
		wantErr(t, next.Lock(ctx), nil)
		wantErr(t, late.Unlock(ctx), distlock.ErrExpired)
		wantErr(t, late.Lock(ctx), distlock.ErrBusy)
		wantErr(t, next.Unlock(ctx), nil)
		wantErr(t, late.Lock(ctx), nil)
	})
}

func TestUnlockDuringPartitionFreesTheKeyAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), distlocktest.New(t, 3)
		m := New(c.Member(0), "k", time.Hour, time.Second)
		wantErr(t, m.Lock(ctx), nil)
		c.Cut(0)
		wantErr(t, m.Unlock(ctx), distlock.ErrNotHeld)
		c.Heal()
		wantErr(t, New(c.Member(1), "k", time.Hour, 15*time.Second).Lock(ctx), nil)
	})
}

package distlocktest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

const ttl = 10 * time.Second // SessionTTL in a bubble

func lock(t testing.TB, l distlock.Locker, key string, opts ...distlock.LockOption) *distlock.Lock {
	t.Helper()
	held, err := l.Lock(within(t, time.Minute), key, opts...)
	wantErr(t, err, nil)
	return held
}

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func wantErr(t testing.TB, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

// wantEnded checks Done first, because Err would read the clock and close Done itself.
func wantEnded(t testing.TB, done <-chan struct{}, l *distlock.Lock, reason error) {
	t.Helper()
	select {
	case <-done:
		wantErr(t, l.Err(), reason)
	default:
		t.Fatalf("Done of %q is open, want %v", l.Key(), reason)
	}
}

// checkPause pauses the holder of a lock until another process has the key.
func checkPause(t *testing.T, holder, other distlock.Locker, pause, resume func()) {
	t.Helper()
	first := lock(t, holder, "k")
	began := time.Now()
	done := first.Done()
	pause()
	second := lock(t, other, "k")
	if took := time.Since(began); took < ttl*8/10 || second.Fence() <= first.Fence() {
		t.Errorf("fence %d follows %d after %s", second.Fence(), first.Fence(), took)
	}
	wantErr(t, first.Err(), nil)
	resume()
	wantEnded(t, done, first, distlock.ErrSessionLost)
	wantErr(t, second.Unlock(t.Context()), nil)
	wantErr(t, lock(t, holder, "k").Unlock(t.Context()), nil)
}

package distlocktest_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestAnExtendedLockOutlivesAllItsProcesses(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		taken := lock(t, c.Member(0), "k", distlock.Detached(5*time.Second))
		end := time.Now().Add(40 * time.Second)
		wantErr(t, c.Member(1).Extend(t.Context(), taken.Handle(), 40*time.Second), nil)
		wantErr(t, taken.Err(), nil)
		time.Sleep(6 * time.Second)
		for i := range 3 {
			wantErr(t, c.Member(i).Leave(within(t, 15*time.Second)), nil)
			c.Start(i)
		}
		lock(t, c.Member(2), "k")
		if late := time.Since(end); late < 0 || late > 2*time.Second {
			t.Errorf("the lock has ended %s after its time", late)
		}
		wantErr(t, c.Member(1).Extend(t.Context(), taken.Handle(), time.Hour), distlock.ErrNotHeld)
	})
}

func TestAShortenedLockClosesDoneBeforeTheNextGrant(t *testing.T) {
	for reason, isCutOff := range map[error]bool{distlock.ErrExpired: false, distlock.ErrSessionLost: true} {
		withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
			i := (c.Leader() + 1) % 3
			other := c.Member(c.Leader())
			taken := lock(t, c.Member(i), "k", distlock.Detached(time.Hour))
			done := taken.Done()
			if isCutOff {
				c.Cut(i)
			}
			wantErr(t, other.Extend(t.Context(), taken.Handle(), time.Second), nil)
			lock(t, other, "k")
			wantEnded(t, done, taken, reason)
		})
	}
}

func TestExtendRefusesWrongArguments(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		m := c.Member(0)
		detached := lock(t, m, "detached", distlock.Detached(time.Hour)).Handle()
		wantErr(t, m.Extend(t.Context(), lock(t, m, "plain").Handle(), time.Hour), distlock.ErrInvalid)
		wantErr(t, m.Extend(t.Context(), "detached", time.Hour), distlock.ErrInvalid)
		wantErr(t, m.Extend(t.Context(), detached, 0), distlock.ErrInvalid)
		wantErr(t, m.Extend(t.Context(), detached, 30000), distlock.ErrInvalid) // meant as milliseconds
		wantErr(t, lock(t, m, "renewed", distlock.TTL(time.Minute)).Extend(t.Context(), 30), distlock.ErrInvalid)
		wantErr(t, m.Extend(t.Context(), detached, 31*24*time.Hour), distlock.ErrLimit)
		c.Cut(0)
		wantErr(t, m.Extend(within(t, 5*time.Second), detached, time.Hour), distlock.ErrNoQuorum)
	})
}

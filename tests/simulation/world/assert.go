package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// Fatalf is like T.Fatalf, but prefixes the message with the virtual time.
func (w *World) Fatalf(format string, args ...any) {
	w.T.Helper()
	w.T.Fatalf("%s: %s", time.Since(w.Began), fmt.Sprintf(format, args...))
}

// Errorf is like T.Errorf, but prefixes the message with the virtual time.
func (w *World) Errorf(format string, args ...any) {
	w.T.Helper()
	w.T.Errorf("%s: %s", time.Since(w.Began), fmt.Sprintf(format, args...))
}

// Succeeds fails the test immediately if err is not nil.
func (w *World) Succeeds(err error) {
	w.T.Helper()
	if err != nil {
		w.Fatalf("%v", err)
	}
}

// Within polls cond every 5 ms of virtual time and returns how long it took to become true. It
// fails the test if that takes longer than limit.
func (w *World) Within(limit time.Duration, what string, cond func() bool) time.Duration {
	w.T.Helper()
	began := time.Now()
	for !cond() {
		if time.Since(began) >= limit {
			w.Fatalf("not within %s: %s", limit, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return time.Since(began)
}

// WantBetween checks that got is between least and most, inclusive.
func (w *World) WantBetween(what string, got, least, most time.Duration) {
	w.T.Helper()
	if got < least || got > most {
		w.Errorf("%s took %s, want %s to %s", what, got, least, most)
	}
}

// WantFailure checks that err contains text and matches all targets.
func (w *World) WantFailure(what string, err error, text string, targets ...error) {
	w.T.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || slices.ContainsFunc(targets, func(e error) bool { return !errors.Is(err, e) }) {
		w.Errorf("%s: error %v, want %q and %q", what, err, text, targets)
	}
}

// WantLogged checks that the members' log contains text.
func (w *World) WantLogged(text string) {
	w.T.Helper()
	if !strings.Contains(w.Logs.String(), text) {
		w.Errorf("the log lacks %q", text)
	}
}

// AwaitRoles waits until every running member sees the given number of live members in each role.
func (w *World) AwaitRoles(limit time.Duration, voters, standbys, clients int) time.Duration {
	w.T.Helper()
	return w.Within(limit, fmt.Sprintf("all see %d voters, %d standbys, %d clients", voters, standbys, clients), func() bool {
		for _, m := range w.Running() {
			if v, s, c := m.Roles(); v != voters || s != standbys || c != clients {
				return false
			}
		}
		return true
	})
}

// Recovers checks that every running member can acquire a lock within limit, and that no holders or
// waiters are left behind. Call it once all faults have been repaired.
func (w *World) Recovers(limit time.Duration) time.Duration {
	w.T.Helper()
	began := time.Now()
	var wg sync.WaitGroup
	for _, m := range w.Running() {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			for {
				l, err := m.Cluster().Lock(ctx, "recovered")
				if err == nil {
					err = l.Unlock(ctx)
				}
				if err == nil {
					return
				}
				if ctx.Err() != nil || !errors.Is(err, distlock.ErrSessionLost) {
					w.Errorf("%s can't lock and unlock within %s of the end of all faults: %v", m.Config.Name, limit, err)
					return
				}
			}
		})
	}
	wg.Wait()
	took := time.Since(began)
	if w.T.Failed() {
		w.T.FailNow()
	}
	var left []distlock.LockInfo
	w.Within(limit, "no key is held or waited for any more", func() bool {
		var err error
		left, err = w.Running()[0].Cluster().Locks(w.Until(limit), "")
		if err != nil {
			w.Fatalf("locks: %v", err)
		}
		if time.Since(began) > limit && len(left) > 0 {
			w.Fatalf("left behind: %+v", left)
		}
		return len(left) == 0
	})
	return took
}

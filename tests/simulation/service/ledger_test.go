//go:build long || slowbuild

package service_test

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// ledger records what the application sees. It is safe for concurrent use.
type ledger struct {
	w *world.World

	mu       sync.Mutex // guards the fields below
	holds    map[string][]*hold
	fences   map[string]distlock.Fence // the highest token of each exclusive key
	servedAt map[string]time.Time      // when each kind of call last succeeded on a free key
	longest  map[string]time.Duration  // the longest time between two such calls, since takeOutage

	longLocks atomic.Int64 // granted since takeLongLocks
}

func newLedger(w *world.World) *ledger {
	return &ledger{
		w: w, holds: map[string][]*hold{}, fences: map[string]distlock.Fence{},
		servedAt: map[string]time.Time{}, longest: map[string]time.Duration{},
	}
}

// hold is one holder's claim to a key.
type hold struct {
	key, process string
	// covers reports whether the holder may still be working, unless it has unlocked.
	covers func(now time.Time) bool
}

// begin records h, and checks that fewer than limit others still cover its key.
func (l *ledger) begin(h *hold, fence distlock.Fence, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	others := slices.DeleteFunc(l.holds[h.key], func(o *hold) bool { return !o.covers(now) })
	if len(others) >= limit {
		l.w.Errorf("%s got %q while %s still has it, and %d may", h.process, h.key, others[0].process, limit)
	}
	l.holds[h.key] = append(others, h)
	if limit == 1 {
		if fence <= l.fences[h.key] {
			l.w.Errorf("%s got token %d for %q after token %d", h.process, fence, h.key, l.fences[h.key])
		}
		l.fences[h.key] = fence
	}
}

// end records that h's work is done. Call it before Unlock.
func (l *ledger) end(h *hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holds[h.key] = slices.DeleteFunc(l.holds[h.key], func(o *hold) bool { return o == h })
}

// served records that a call of the given kind has succeeded on a free key.
func (l *ledger) served(kind string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.longest[kind] = l.outageLocked(kind)
	l.servedAt[kind] = time.Now()
}

// takeOutage returns the longest time for which no call of the given kind has succeeded, including
// an outage that still lasts. It starts the next measurement.
func (l *ledger) takeOutage(kind string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := l.outageLocked(kind)
	delete(l.longest, kind)
	return longest
}

func (l *ledger) outageLocked(kind string) time.Duration {
	return max(l.longest[kind], time.Since(cmp.Or(l.servedAt[kind], l.w.Began)))
}

// countLongLock records the grant of a lock that a witness has to store.
func (l *ledger) countLongLock() { l.longLocks.Add(1) }

// takeLongLocks returns the number of such grants since it was last called.
func (l *ledger) takeLongLocks() int { return int(l.longLocks.Swap(0)) }

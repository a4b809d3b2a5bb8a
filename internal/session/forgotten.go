package session

import (
	"context"
	"runtime"
	"slices"
	"time"
	"weak"
)

// A lock has no expiry by default, so a forgotten Unlock blocks its key as long as the process
// runs. The Manager warns only if it has a proof: the program has no pointer to the lock any more.
// It never releases such a lock, because the work may still go on.
//
// Most locks end within milliseconds, and should cost the garbage collector nothing. So only a
// grant that a periodic search finds still held gets a weak pointer.

const (
	searchInterval = time.Second
	// maxVisits bounds the tracked grants and the new requests that one search visits, because the
	// search holds Manager.mu.
	maxVisits = 1024
)

// Taker describes the call that has taken a grant. It must be a field of the value through which
// the program unlocks, so that both become unreachable together.
type Taker struct {
	stack   [siteFrames]uintptr
	request <-chan struct{} // Done of the request's context
}

// Track makes the Manager warn if the program has forgotten g. ctx is the context of the
// request. skip is the number of the library's functions on the stack, without Track.
func (g *Grant) Track(ctx context.Context, taker *Taker, skip int) {
	runtime.Callers(skip+2, taker.stack[:])
	taker.request = ctx.Done()
	g.taker.Store(taker)
}

// forgottenSearch is the state of the search. Manager.mu guards it.
type forgottenSearch struct {
	next    time.Duration   // on cfg.Clock
	tracked []*trackedGrant // the next to visit first
}

type trackedGrant struct {
	Taker
	grant    *Grant
	original weak.Pointer[Taker]
}

// searchForgottenLocked warns once of each forgotten grant, with one line for each call site.
func (m *Manager) searchForgottenLocked(now time.Duration) {
	s := &m.forgotten
	if now < s.next {
		return
	}
	s.next = now + searchInterval
	type finding struct {
		first *trackedGrant
		locks int
	}
	var found []finding
	visits := min(len(s.tracked), maxVisits)
	inUse := slices.DeleteFunc(slices.Clone(s.tracked[:visits]), func(t *trackedGrant) bool {
		if !t.grant.needsUnlock() {
			return true
		}
		if !t.isUnreachable() {
			return false
		}
		t.grant.extrasLocked().unreachable = true
		if i := slices.IndexFunc(found, func(f finding) bool { return f.first.stack == t.stack }); i >= 0 {
			found[i].locks++
		} else {
			found = append(found, finding{first: t, locks: 1})
		}
		return true
	})
	clear(s.tracked[:visits])
	s.tracked = append(s.tracked[visits:], inUse...)
	for _, f := range found {
		m.cfg.Logger.Warn("forgotten Unlock: the program dropped its last reference to a lock that is still held; use Do, or defer Unlock; "+
			"to free the key now, restart this process",
			"key", f.first.grant.key, "fence", f.first.grant.fence, "caller", describeStack(f.first.stack[:]), "locks", f.locks)
	}
	m.trackMoreLocked()
}

// trackMoreLocked begins to track new grants. The order of a map is random, so repeated calls reach
// all requests.
func (m *Manager) trackMoreLocked() {
	s := &m.forgotten
	visited := 0
	for _, g := range m.reqs {
		if visited == maxVisits {
			return
		}
		visited++
		if taker := g.taker.Swap(nil); taker != nil && g.needsUnlock() {
			s.tracked = append(s.tracked, &trackedGrant{Taker: *taker, grant: g, original: weak.Make(taker)})
		}
	}
}

// needsUnlock reports whether g is held, and has neither a time limit nor a handle that ends it.
func (g *Grant) needsUnlock() bool {
	expires := g.extras != nil && g.extras.index > 0
	return g.isHeld() && !expires && !g.hasHandle
}

func (g *Grant) isForgotten() bool { return g.extras != nil && g.extras.unreachable && g.needsUnlock() }

// isUnreachable reports whether the program has dropped the grant.
func (t *trackedGrant) isUnreachable() bool {
	isForLife := t.grant.done != nil && t.requestRuns() // such a program needs only the channel
	return t.original.Value() == nil && !isForLife
}

func (t *trackedGrant) requestRuns() bool {
	select {
	case <-t.request:
		return false
	default:
		return true
	}
}

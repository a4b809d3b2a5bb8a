package session

import (
	"context"
	"runtime"
	"slices"
	"time"
	"weak"
)

// A lock has no expiry by default, so a forgotten Unlock blocks its key as long as the process
// runs. The Manager warns of two signs: the program has no pointer to the lock any more, or the
// context of the request has ended long ago. It never releases such a lock, because the work may
// still go on.
//
// Most locks end within milliseconds, and should cost the garbage collector nothing. So only a grant
// that a periodic search finds still held gets a weak pointer.

const (
	// outlivesAfter is the time after the end of its request from which a lock looks forgotten. It is
	// longer than the usual timeouts of handlers.
	outlivesAfter = time.Minute

	searchInterval = time.Second
	// maxWatched bounds the watched grants, and the requests that one search visits, because the
	// search holds Manager.mu.
	maxWatched = 1024
)

// Taker describes the call that has taken a grant. It must be a field of the value through which
// the program unlocks, so that both become unreachable together.
type Taker struct {
	stack   [siteFrames]uintptr
	request <-chan struct{} // Done of the request's context
}

// Watch makes the Manager warn if the program seems to have forgotten g. ctx is the context of the
// request. skip is the number of the library's functions on the stack, without Watch.
func (g *Grant) Watch(ctx context.Context, taker *Taker, skip int) {
	runtime.Callers(skip+2, taker.stack[:])
	taker.request = ctx.Done()
	g.taker.Store(taker)
}

// forgottenSearch is the state of the search. Manager.mu guards it.
type forgottenSearch struct {
	next    time.Duration // on cfg.Clock
	watched []*watchedGrant
}

type watchedGrant struct {
	Taker
	grant    *Grant
	original weak.Pointer[Taker]
	usedAt   time.Duration // when a search last saw a context of the grant alive
}

// searchForgottenLocked warns once of each forgotten grant, with one line for each call site.
func (m *Manager) searchForgottenLocked(now time.Duration) {
	s := &m.forgotten
	if now < s.next {
		return
	}
	s.next = now + searchInterval
	type finding struct {
		first *watchedGrant
		sign  string
		locks int
	}
	var found []finding
	s.watched = slices.DeleteFunc(s.watched, func(w *watchedGrant) bool {
		if !w.grant.needsUnlock() {
			return true
		}
		sign := w.check(now)
		if sign == "" {
			return false
		}
		if i := slices.IndexFunc(found, func(f finding) bool { return f.first.stack == w.stack }); i >= 0 {
			found[i].locks++
		} else {
			found = append(found, finding{first: w, sign: sign, locks: 1})
		}
		return true
	})
	for _, f := range found {
		m.cfg.Logger.Warn("forgotten Unlock: a lock seems unused, and stays held; use Do, or defer Unlock",
			"key", f.first.grant.key, "fence", f.first.grant.fence, "caller", describeStack(f.first.stack[:]), "reason", f.sign, "locks", f.locks)
	}
	m.watchMoreLocked(now)
}

// watchMoreLocked begins to watch new grants. The order of a map is random, so repeated calls reach
// all requests.
func (m *Manager) watchMoreLocked(now time.Duration) {
	s := &m.forgotten
	visited := 0
	for _, g := range m.reqs {
		if visited == maxWatched || len(s.watched) == maxWatched {
			return
		}
		visited++
		if taker := g.taker.Swap(nil); taker != nil && g.needsUnlock() {
			s.watched = append(s.watched, &watchedGrant{Taker: *taker, grant: g, original: weak.Make(taker), usedAt: now})
		}
	}
}

// needsUnlock reports whether g is held, and has neither a time limit nor a handle that ends it.
func (g *Grant) needsUnlock() bool {
	expires := g.extras != nil && g.extras.index > 0
	return g.isHeld() && !expires && !g.hasHandle
}

// check returns why the grant seems forgotten, or "".
func (w *watchedGrant) check(now time.Duration) (sign string) {
	switch {
	case w.original.Value() == nil:
		return "the program can no longer reach it"
	case w.hasLiveContext():
		w.usedAt = now
	case now-w.usedAt >= outlivesAfter:
		return "the context of its request ended a minute ago"
	}
	return ""
}

// hasLiveContext reports whether the context of the request or one from Grant.Context is alive.
func (w *watchedGrant) hasLiveContext() bool {
	select {
	case <-w.request:
		return w.grant.contexts != nil && w.grant.contexts.anyAlive()
	default:
		return true
	}
}

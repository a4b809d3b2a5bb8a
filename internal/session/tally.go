package session

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Only the caller's process knows how long a lock call took, and how it ended. This file counts
// that for the dashboard. It leaves out the calls of jobs.

const (
	// minWait keeps the short waits of a busy process from searching the list of keys.
	minWait = 10 * time.Millisecond
	// standbyWait is longer than a request waits. Such a caller stands by, as in an election.
	standbyWait = time.Minute
	// patience is how long a cancelled call must have waited to count as failed. An HTTP server
	// cancels a request whose client has timed out, but also one that is no longer needed.
	patience = 100 * time.Millisecond
	// These are the longest pauses between two calls of one loop. A loop around Lock needs hardly any,
	// and a longer one would take rare requests behind hanging work for an election.
	tryPause  = 30 * time.Second
	waitPause = 3 * time.Second

	watchedAfter = 2 * time.Second // early enough for a report before the key counts as stuck
	// forgottenAfter spares the operator a short program that keeps its lock until it exits.
	forgottenAfter = time.Minute

	// maxPolled bounds the keys in tally.turnedAway. A full map is emptied, so an election that polls
	// its key may then count as a stuck key.
	maxPolled = 256
	// maxScanned bounds the requests that Holdings visits, because it blocks all lock calls meanwhile.
	// With more requests, the last result of the search for forgotten locks stays.
	maxScanned = 10_000
)

// A tally counts lock calls. Its times are durations since Manager.started.
type tally struct {
	calls      wire.Tally
	turnedAway map[string]time.Duration // when the last call for a key gave up or was refused
}

// A blockage is the leader's first answer that a key of a request is held.
type blockage struct {
	key    string        // "" if there was no such answer
	at     time.Duration // since Manager.started
	bySelf bool          // this process holds the key
}

func (g *Grant) isTallied() bool { return g.kind == kindLock && g.measured && !g.background }

func (g *Grant) blockageLocked() (b blockage, blocked bool) {
	if g.extras != nil {
		b = g.extras.blockage
	}
	return b, b.key != ""
}

// tallyBlockedLocked records the outcome o, which says that a key of g is held.
func (m *Manager) tallyBlockedLocked(g *Grant, o *wire.Outcome) {
	if _, known := g.blockageLocked(); known || g.state != waiting || !g.isTallied() {
		return
	}
	x := g.extrasLocked()
	// Without a held lock, the holder is an earlier process with the same name.
	x.blockage = blockage{key: g.key, at: time.Since(m.started), bySelf: m.held > 0 && o.Holder == m.cfg.Name}
	if len(x.keys) > 1 { // only the text names the key; see holderInText
		quoted, _ := strconv.QuotedPrefix(o.Text)
		if key, err := strconv.Unquote(quoted); err == nil {
			x.blockage.key = key
		}
	}
}

// tallyGrantLocked counts a call that returns the grant g. It allocates only after a wait.
func (m *Manager) tallyGrantLocked(g *Grant, took time.Duration) {
	var queued time.Duration
	b, blocked := g.blockageLocked()
	if blocked {
		queued = time.Since(m.started) - b.at
	}
	if !g.isTallied() || queued > standbyWait {
		return
	}
	c := &m.tally.calls
	c.All++
	m.tally.addTimeInCluster(g, took-queued)
	c.Queue.Add(queued)
	if queued >= minWait {
		g.queuedMs = uint16(queued.Milliseconds())
		c.Keys.Add(wire.KeyCalls{Key: []byte(b.key), Waited: queued.Seconds(), Longest: queued})
	}
}

// addTimeInCluster counts the time until the leader's first answer to g. A wait for a leader says
// nothing about the speed of that leader, so it does not count.
func (t *tally) addTimeInCluster(g *Grant, d time.Duration) {
	if !g.sawOutage {
		t.calls.Cluster.Add(d)
	}
}

// NoteTimeout records that the caller's deadline has ended the work under g. The call counts as
// failed if it has spent more time in the queue than in that work.
func (g *Grant) NoteTimeout() {
	m := g.m
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(g.err, base.ErrExpired) { // the call counts as an overrun
		return
	}
	if worked := max(now-g.takenAt, 0); time.Duration(g.queuedMs)*time.Millisecond > worked {
		m.tally.calls.Interrupted++
		m.tally.calls.Keys.Add(wire.KeyCalls{Key: []byte(g.key), Interrupted: 1})
	}
}

// tallyFailure counts the call of g if it has failed. err is a pointer, so that the caller can
// defer tallyFailure.
func (m *Manager) tallyFailure(g *Grant, began time.Duration, err *error) {
	if *err == nil || !g.isTallied() {
		return
	}
	now := time.Since(m.started)
	isAbandoned := errors.Is(*err, context.Canceled) && now-began >= patience && now-began <= standbyWait
	timedOut := isAbandoned || errors.Is(*err, context.DeadlineExceeded)
	isTurnedAway := g.try || timedOut
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &m.tally.calls
	switch b, blocked := g.blockageLocked(); {
	case m.refused != nil: // the process is leaving
		return
	case errors.Is(*err, base.ErrLimit), errors.Is(*err, base.ErrDeadlock):
		c.Rejected++
	case blocked && errors.Is(*err, base.ErrBusy) && isTurnedAway:
		m.tally.turnAway(b, g.try, began, now)
		m.tally.addTimeInCluster(g, b.at-began)
	case timedOut && g.seq != 0: // without a number, the context had ended before the call
		c.NoAnswer++
	default:
		return
	}
	c.All++
}

// turnAway counts a call that has ended because its key was held.
func (t *tally) turnAway(b blockage, try bool, began, now time.Duration) {
	k := wire.KeyCalls{Key: []byte(b.key)}
	pollPause := waitPause
	if try {
		pollPause = tryPause
		k.Refused = 1
	} else {
		k.GaveUp = 1
		k.Longest = now - b.at
		k.Waited = k.Longest.Seconds()
	}
	switch last, known := t.turnedAway[b.key]; {
	case b.bySelf, began < last:
		k.Crowded = 1
	case known && began-last <= pollPause:
		k.Repeated = 1
	}
	if t.turnedAway == nil || len(t.turnedAway) == maxPolled {
		t.turnedAway = make(map[string]time.Duration)
	}
	t.turnedAway[b.key] = now
	t.calls.GaveUp += k.GaveUp
	t.calls.Keys.Add(k)
}

// TakeCalls returns the lock calls that have ended since its last call.
func (m *Manager) TakeCalls() wire.Tally {
	m.mu.Lock()
	defer m.mu.Unlock()
	calls := m.tally.calls
	m.tally.calls = wire.Tally{}
	return calls
}

// Holdings describes the locks that this process has held for a while. known is false if it has too
// many requests to look at.
func (m *Manager) Holdings() (h wire.Holdings, known bool) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.reqs) > maxScanned {
		return h, false
	}
	for _, g := range m.reqs {
		switch age := now - g.takenAt; {
		case !g.isHeld() || !g.isTallied() || age < watchedAfter:
		case age >= forgottenAfter && g.isForgotten():
			h.Unreachable = true
			h.Forgotten++
			if h.Forgotten == 1 || g.fence < h.OldestFence {
				h.OldestKey, h.OldestFence = []byte(g.key), g.fence
			}
		case g.isWatched():
			h.Watched = append(h.Watched, g.fence)
		}
	}
	slices.Sort(h.Watched)
	h.Watched = h.Watched[:min(len(h.Watched), wire.MaxReported)]
	return h, true
}

// isWatched reports whether the program looks out for the loss of g, as code must that keeps a lock
// on purpose.
func (g *Grant) isWatched() bool {
	hasLiveContext := g.contexts != nil && g.contexts.anyAlive()
	return g.done != nil || g.checked || hasLiveContext
}

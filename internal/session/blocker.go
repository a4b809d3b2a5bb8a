package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// When a Lock call times out, its caller wants to know why. So the error says what has blocked the
// request: usually the process that holds the key, and since when. This file keeps that
// information while the request waits, and builds that part of the error. It affects no grant.
//
// The leader describes the holder when it queues the request (wire.OutQueued). The key may change
// hands many times after that, and telling all waiters of each change would cost too much. So a
// request with a deadline refreshes the description once, shortly before it times out. It needs no
// new kind of message for that: it is sent again, and the leader answers the duplicate with the
// present holder.

// maxRefreshLead is how long before its deadline a request refreshes its blocker, at most. That
// leaves time for the answer, which needs a commit, also if the voters are in different zones.
const maxRefreshLead = 100 * time.Millisecond

// blocker describes what keeps a request waiting, as the leader last reported it. The zero value
// means that no report has arrived. Manager.mu guards it.
type blocker struct {
	// description is the leader's text for people. It is empty until the first report.
	description string
	// keyIsBusy is true if the request waits for other users of its key, and false if it waits for the
	// cluster, as in a grace period. Only in the first case does a timeout match base.ErrBusy.
	keyIsBusy bool

	// These fields describe the holder of the key, or the first one if it has several. They are zero
	// if the report names no holder.
	holderFence  uint64 // identifies the holder's grant, so another value shows a new holder
	heldSince    int64  // the time of that grant, in µs since 1970 on the leader's wall clock
	holderIsSelf bool   // the holder is this process, for example in another goroutine
}

// queuedLocked handles o, the leader's report that the request g waits in a queue.
func (m *Manager) queuedLocked(g *Grant, o *wire.Outcome) {
	x := g.extrasLocked()
	isFirstReport := x.blocker.description == ""
	if isFirstReport && g.givesUpAt != 0 {
		m.scheduleBlockerRefreshLocked(g)
	}
	// If the holder is still the same, the earlier report is the better one: only the first answer to
	// a request has its exact place in the queue.
	if o.Fence != 0 && o.Fence == x.blocker.holderFence {
		return
	}
	x.blocker = blocker{
		description:  o.Text,
		keyIsBusy:    !o.ClusterWaits(),
		holderFence:  o.Fence,
		heldSince:    o.Since,
		holderIsSelf: m.holderIsSelf(o),
	}
}

// scheduleBlockerRefreshLocked makes expireLocked call refreshBlockerLocked shortly before the
// caller's deadline. It uses the timer that ends a held grant, which a waiting request does not
// need. A short wait refreshes after three quarters of its time, so that the answer is recent.
func (m *Manager) scheduleBlockerRefreshLocked(g *Grant) {
	const longestWait = wire.MaxTime * time.Millisecond // a far deadline must not overflow the sum
	untilDeadline := min(g.givesUpAt-time.Since(m.started), longestWait)
	lead := min(untilDeadline/4, maxRefreshLead)
	m.setDeadlineLocked(g, m.now+untilDeadline-lead)
}

// refreshBlockerLocked sends the request g again if it still waits. The answer arrives in
// queuedLocked.
func (m *Manager) refreshBlockerLocked(g *Grant) {
	m.clearDeadlineLocked(g)
	if g.state == waiting {
		m.enqueueLocked(g)
	}
}

// waitsForBusyKey reports whether the leader has last said that g waits for other users of its key.
func (g *Grant) waitsForBusyKey() bool { return g.extras != nil && g.extras.blocker.keyIsBusy }

// holderIsSelf reports whether o names this process as the holder that blocks a request.
func (m *Manager) holderIsSelf(o *wire.Outcome) bool {
	holder := blockingHolder(o)
	return holder != "" && holder == m.cfg.Name
}

// selfHolderSuffix follows the holder's name in an error if that is this process. The reader of a
// log seldom knows the name of the pod that has written it, and would look for another process.
const selfHolderSuffix = "; the holder is this process"

// blockerSuffix returns the end of the error of g's wait: the description of its blocker, in
// parentheses after a space. It returns "" if the leader has reported none.
func (g *Grant) blockerSuffix() string {
	if g.extras == nil || g.extras.blocker.description == "" {
		return ""
	}
	b := g.extras.blocker
	text := b.description
	if b.heldSince != 0 {
		text += ", held since " + time.UnixMicro(b.heldSince).UTC().Format(time.RFC3339)
	}
	if b.holderIsSelf {
		text += selfHolderSuffix
	}
	return fmt.Sprintf(" (%s)", text)
}

// busyError is the error of a request whose context ended while its key was busy. It matches both
// base.ErrBusy and the context's error. fmt.Errorf with two %w would do that too, but errors.Unwrap
// would then return nil, and not the context's error as it does for any other wait.
type busyError struct {
	text   string
	ctxErr error
}

func (e *busyError) Error() string { return e.text }

func (e *busyError) Unwrap() error { return e.ctxErr }

// Is makes errors.Is match base.ErrBusy.
func (e *busyError) Is(target error) bool { return target == base.ErrBusy }

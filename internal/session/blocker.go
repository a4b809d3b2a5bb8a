package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// When a Lock call times out, the caller wants to know why, so the error names what blocked the
// request: usually the process that holds the key, and since when. This file tracks that
// information while the request waits, and builds that part of the error. It has no effect on who
// gets the lock.
//
// The leader describes the holder when it queues the request (wire.OutQueued). The key may change
// hands many times after that, and notifying every waiter of every change would be too expensive.
// Instead, a request with a deadline refreshes the description once, shortly before it times out.
// This needs no extra message type: we resend the request, and the leader responds to the duplicate
// with the current holder.

// maxRefreshLead caps how long before its deadline a waiting request asks the leader again who is
// blocking it. The response needs a commit, so the value allows enough time to commit even if the
// voters are in different zones.
const maxRefreshLead = 100 * time.Millisecond

// blocker describes what keeps a request waiting, as the leader last reported it. The zero value
// means that no report has arrived. Manager.mu guards it.
type blocker struct {
	// description is the leader's human-readable explanation. It is empty until the first report.
	description string
	// keyIsBusy is true if the request is waiting for other users of its key, and false if it is
	// waiting for the cluster, as in a grace period. The error for a timeout only matches base.ErrBusy
	// if this field is true.
	keyIsBusy bool

	// These fields describe the holder of the key, or the first one if it has several. They are zero
	// if the report names no holder.
	holderFence  uint64 // the holder's fencing token; if it changes, there is a new holder
	heldSince    int64  // when the holder got the key, in Unix µs on the leader's wall clock
	holderIsSelf bool   // the holder is this process, for example in another goroutine

	expiry     *wire.Expiry // nil unless the blocker is a detached lock or a cooldown
	reportedAt time.Time    // when the expiry's time began to run
}

// queuedLocked records what is blocking g, after the leader reports that g is waiting in a queue.
func (m *Manager) queuedLocked(g *Grant, o *wire.Outcome) {
	x := g.extrasLocked()
	isFirstReport := x.blocker.description == ""
	if isFirstReport && g.callerDeadline != 0 {
		m.scheduleBlockerRefreshLocked(g)
	}
	// If the holder hasn't changed, keep the earlier report: only the first response to a request
	// includes its exact position in the queue.
	if o.Fence == 0 || o.Fence != x.blocker.holderFence {
		x.blocker = blocker{
			description:  o.Text,
			keyIsBusy:    !o.ClusterWaits(),
			holderFence:  o.Fence,
			heldSince:    o.Since,
			holderIsSelf: m.holderIsSelf(o),
		}
	}
	if x.blocker.expiry = o.Expiry; o.Expiry != nil { // the holder may have extended its lock
		x.blocker.reportedAt = time.Now()
	}
}

// scheduleBlockerRefreshLocked arranges to ask the leader again who is blocking g, shortly before
// the caller's deadline. If the deadline is near, the refresh happens three quarters of the way
// through the wait, so that the answer is still recent at the timeout. The refresh borrows g's
// expiry timer, which is unused until g is held.
func (m *Manager) scheduleBlockerRefreshLocked(g *Grant) {
	const longestWait = wire.MaxTime * time.Millisecond // prevents overflow if the deadline is far off
	untilDeadline := min(g.callerDeadline-time.Since(m.started), longestWait)
	lead := min(untilDeadline/4, maxRefreshLead)
	m.requests.setDeadline(g, m.now+untilDeadline-lead)
}

// refreshBlockerLocked resends g if it is still waiting, so that the leader reports the key's
// current holder. queuedLocked handles the response.
func (m *Manager) refreshBlockerLocked(g *Grant) {
	m.requests.clearDeadline(g)
	if g.state == waiting {
		m.outbox.add(g)
	}
}

// waitsForBusyKey reports whether, according to the leader's latest report, g is waiting for other
// users of its key.
func (g *Grant) waitsForBusyKey() bool { return g.extras != nil && g.extras.blocker.keyIsBusy }

// holderIsSelf reports whether, according to the outcome, the request is blocked by a lock that
// this process holds.
func (m *Manager) holderIsSelf(o *wire.Outcome) bool {
	holder := blockingHolder(o)
	return holder != "" && holder == m.cfg.Name
}

// selfHolderSuffix is appended to an error if the holder is this process. Someone reading a log
// rarely knows the name of the pod that wrote it, and would otherwise go looking for another
// process.
const selfHolderSuffix = "; the holder is this process"

// blockerSuffix returns " (description of the blocker)", to be appended to g's error. It returns ""
// if the leader hasn't reported a blocker.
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
	return fmt.Sprintf(" (%s%s)", text, expirySuffix(b.expiry, time.Since(b.reportedAt)))
}

// expirySuffix says who has acquired a detached lock, and how much time that lock or a cooldown has
// left once age has passed. It returns "" if e is nil.
func expirySuffix(e *wire.Expiry, age time.Duration) string {
	if e == nil {
		return ""
	}
	left := max(time.Second, (time.Duration(e.Left)*time.Millisecond - age + time.Second - 1).Truncate(time.Second))
	if e.Acquirer == "" {
		return fmt.Sprintf("; it expires in %v", left)
	}
	return fmt.Sprintf("; acquired by %q, it expires in %v", e.Acquirer, left)
}

// busyError is returned when a request's context is done while its key is busy. It matches both
// base.ErrBusy and the context's error. fmt.Errorf with two %w verbs would do that too, but
// errors.Unwrap would then return nil instead of the context's error, unlike for any other wait.
type busyError struct {
	text   string
	ctxErr error
}

func (e *busyError) Error() string { return e.text }

func (e *busyError) Unwrap() error { return e.ctxErr }

// Is makes errors.Is match base.ErrBusy.
func (e *busyError) Is(target error) bool { return target == base.ErrBusy }

package session

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A detached grant outlives its session, and expires at a time limit instead. Acquiring one takes
// two steps: the Manager gets an ordinary grant, and then sets the limit. Lock returns after both.
// If the session is lost in between, the limit may have been set even though no caller has the
// lock, so the next session releases the grant (see newReturnLocked).
//
// Detached locks are meant for code that can't notice when it loses a lock. Once Lock has returned,
// the Manager therefore only frees the key if the caller unlocks it or the leader revokes it.
// Closing Done for any other reason leaves the key locked.

const (
	// maxRestarts bounds how often one lock call restarts a detached lock's timer because the leader
	// was slow to confirm the time limit. Two restarts cover a stall and the leader change it may
	// cause. On a network that is always slow, further restarts would only keep Lock from returning.
	maxRestarts = 2
	// minSlowConfirmation is the threshold below which the leader's confirmation of a detached lock's
	// time limit never counts as slow. A slow confirmation restarts the lock's timer, so without this
	// threshold, ordinary commit latency would be enough to restart a short one.
	minSlowConfirmation = 100 * time.Millisecond

	// returnWait is how long Release waits for the leader to release a detached grant that this
	// process has already lost. The caller is about to get an error and may exit, which would leave
	// the key locked until it expires.
	returnWait = 2 * time.Second
)

// detached describes the time limit of a detached grant. The Manager sets the limit with an
// OpSetTimeLimit, and the leader counts it down.
type detached struct {
	limit    time.Duration // the time limit that the last OpSetTimeLimit requested
	sent     time.Duration // when the last OpSetTimeLimit was first sent, on cfg.Clock
	revision uint64        // the Revision of the last OpSetTimeLimit; starts at 1
	acked    uint64        // the highest Revision that the leader acknowledged
	returned *Grant        // the request that releases the grant by its handle; nil if none
}

// lifetime returns a detached lock's requested time limit, or 0 for any other lock.
func (g *Grant) lifetime() time.Duration {
	if g.extras == nil || g.extras.req == nil {
		return 0
	}
	return g.extras.req.Detached
}

// isFinal reports whether g is a pending Request.Final that the leader may have granted.
func (g *Grant) isFinal() bool { return g.sent && g.lifetime() > 0 && g.extras.req.Final }

// deadline returns when Done closes.
//
// Invariant: Done closes before the leader's timer frees the key. That timer can't start until the
// OpSetTimeLimit arrives, whereas we count from before the first copy was sent, and rely on only
// 4/5 of the limit in case the leader's clock runs faster.
func (d *detached) deadline() time.Duration { return d.sent + d.limit/5*4 }

// LimitToHoldFor returns the time limit to request in order to rely on a detached lock for d.
func LimitToHoldFor(d time.Duration) time.Duration { return d / 4 * 5 }

// op rebuilds the most recent OpSetTimeLimit, for sending or resending it.
func (d *detached) op(seq uint64) wire.Op {
	return wire.Op{Kind: wire.OpSetTimeLimit, Seq: seq, Options: &wire.RequestOptions{Time: millis(d.limit), Revision: d.revision}}
}

// sendTimeLimitLocked requests that the leader expire g after ttl, and keep it until then even if
// the session expires first. It returns the OpSetTimeLimit's Revision.
func (m *Manager) sendTimeLimitLocked(g *Grant, ttl time.Duration) uint64 {
	d := g.extras.detached
	d.limit = ttl
	d.sent = m.cfg.Clock.Now()
	d.revision++
	m.outbox.addOp(d.op(g.seq))
	return d.revision
}

// timeLimitAckedLocked handles the confirmation of the last OpSetTimeLimit. If Lock is still
// waiting, the Manager either lets it return, or restarts the timer by sending the limit again.
//
// Invariant: Lock never returns during a restart, even if the call times out as a result. The
// previous timer runs down while Lock waits, so the caller would get far less time than it asked
// for. The restart could also commit after another process's Extend, and undo it.
func (m *Manager) timeLimitAckedLocked(g *Grant) {
	d := g.extras.detached
	d.acked = d.revision
	switch g.state {
	case detaching:
		if m.needsRestartLocked(g) {
			m.restartLocked(g)
			return
		}
		g.state = granted
		m.wakeups.wake(g)
	case held:
		m.requests.setDeadline(g, d.deadline())
	}
}

// restartLocked sends g's time limit again, which restarts the leader's timer.
func (m *Manager) restartLocked(g *Grant) {
	g.extras.restarts++
	m.sendTimeLimitLocked(g, g.extras.detached.limit)
}

// needsRestartLocked reports whether Lock should restart g's timer, which has just been confirmed.
// The caller expects to get nearly the whole time limit, but the leader's timer may have been
// running since the operation was sent, so a slow confirmation calls for a restart.
//
// On a network that is always slow, a restart close to the caller's deadline would only turn the
// grant into a timeout. It is skipped then, but only if four fifths of the limit remain, because a
// timeout is safer than a lock that expires during the caller's work.
func (m *Manager) needsRestartLocked(g *Grant) bool {
	d := g.extras.detached
	took := m.cfg.Clock.Now() - d.sent
	isSlow := took > max(d.limit/10, minSlowConfirmation)
	isDeadlineNear := g.callerDeadline != 0 && g.callerDeadline-time.Since(m.started) <= 2*took
	maySkip := isDeadlineNear && took <= d.limit/5
	return isSlow && !maySkip && g.extras.restarts < maxRestarts
}

// newReturnLocked creates a request that releases the detached grant g by its handle. The Manager
// resends the request, even under later sessions, until the leader replies or the Manager closes.
// Drain waits for the reply, unless g only stores the state of a background job and so blocks
// nobody.
func (m *Manager) newReturnLocked(g *Grant) *Grant {
	m.persistent.add(g, m.now) // in case no caller has taken g
	h := g.handleLocked()
	x := &extras{handle: &h, options: &wire.RequestOptions{Handle: h}, unawaited: g.isRecord()}
	r := &Grant{m: m, kind: kindReturn, release: true, extras: x}
	g.extras.detached.returned = r
	m.requests.countUnlock(r)
	return r
}

// awaitReturn waits until the leader has released the lost grant g, for at most returnWait.
func (g *Grant) awaitReturn(ctx context.Context) {
	ended, limit := g.pendingReturn()
	if limit <= 0 {
		return
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case <-ended:
	case <-timeout.C:
	case <-ctx.Done():
	}
}

// pendingReturn returns a channel that is closed when the leader has released the lost detached
// grant g or the Manager has given up on the release, and how long to wait for that. The duration
// is zero or negative if Release shouldn't wait.
//
// If there is no link to the leader, the wait ends returnWait after the link was lost. A process
// that has been partitioned for a while therefore doesn't wait, but one that is just reconnecting
// after a pause or a leader change does.
func (g *Grant) pendingReturn() (ended <-chan struct{}, limit time.Duration) {
	m := g.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.isDetached() || g.async {
		return nil, 0
	}
	r := g.extras.detached.returned
	if r == nil || r.state == finished || !r.unlocks() {
		return nil, 0
	}
	if m.outbox.link == nil {
		return r.endedLocked(), m.outbox.unlinkedAt + returnWait - m.cfg.Clock.Now()
	}
	return r.endedLocked(), returnWait
}

// retryLocked resubmits g under a new sequence number. The caller must ensure that the leader has
// no grant under the old number, or is about to end that grant.
func (m *Manager) retryLocked(g *Grant) {
	m.requests.vacate(g)
	m.resetLocked(g)
	m.outbox.add(g)
}

// resetLocked makes g an unsent, waiting request with the next sequence number.
func (m *Manager) resetLocked(g *Grant) {
	g.state = waiting
	g.fence = 0
	g.origin = nil
	g.sent = false
	if g.extras != nil {
		g.extras.detached = nil
		g.extras.postponed = false
		g.extras.isRecorded = false
		// The leader's last report may be stale: the key could be free by now, for example in a new
		// cluster. We won't know until the next outcome.
		g.extras.blocker.keyIsBusy = false
		g.extras.blocker.holderFence = 0
	}
	m.addLocked(g)
}

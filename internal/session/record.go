package session

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A holder can fail together with its cluster, and then only the witness tells the next cluster of
// its lock.
//
// Invariant: a caller only learns of an expiry once the witness covers it, as confirmed by the
// cluster that committed it. That takes a call to the leader for each change of a long lock. For a
// short lock, one reply covers all locks of that duration for wire.CoveredFor.
//
// gocronlock doesn't wait, because it would skip runs during a witness outage. The leader stores
// its locks all the same.

// renewCoverAfter is the age at which a reply for short locks is renewed in the background, so that
// a steady service never waits for one.
const renewCoverAfter = 15 * time.Second

// lastsFor returns for how long r's keys would stay locked if the cluster failed at its grant.
func (r *Request) lastsFor(ttl time.Duration) time.Duration {
	return cmp.Or(r.Detached, ttl) + r.Cooldown
}

// needsRecord reports whether the caller of a lock that lasts for d must ask the leader.
func (p *policy) needsRecord(d, ttl time.Duration) bool {
	switch {
	case d <= min(ttl, wire.ShortLimit): // the grace period or a clean shutdown covers it
		return false
	case !p.isKnown:
		return true
	case p.Retention != wire.InWitness:
		return false
	}
	asked, isCovered := p.coverFor(d)
	return !isCovered || p.clock.Now()-asked >= wire.CoveredFor
}

// coverFor returns when the Manager last asked for a reply that covers locks of duration d.
func (p *policy) coverFor(d time.Duration) (latest time.Duration, isCovered bool) {
	for upTo, asked := range p.covered {
		if upTo >= d {
			latest, isCovered = max(latest, asked), true
		}
	}
	return latest, isCovered
}

// cover records a reply that covers locks of up to duration d, and when we asked for it.
func (p *policy) cover(d, asked time.Duration) {
	if p.covered == nil {
		p.covered = map[time.Duration]time.Duration{}
	}
	p.covered[d] = max(p.covered[d], asked)
}

// beginCoverRenewal reports whether the reply that covers locks of duration d is due for renewal.
// If so, it assumes that the caller renews it now.
func (p *policy) beginCoverRenewal(d, now time.Duration) bool {
	asked, isCovered := p.coverFor(d)
	if !isCovered || now-max(asked, p.renewedCover) < renewCoverAfter {
		return false
	}
	p.renewedCover = now
	return true
}

// A recording is one call that waits for the witness.
type recording struct {
	wire.RecordCall
	session *owner
	asked   time.Duration // on cfg.Clock
}

// beginRecord returns the call that the given change needs, or nil if it needs none.
func (m *Manager) beginRecord(call wire.RecordCall) *recording {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.beginRecordLocked(call)
}

func (m *Manager) beginRecordLocked(call wire.RecordCall) *recording {
	r := &recording{RecordCall: call, session: m.lease.owner, asked: m.cfg.Clock.Now()}
	if m.policy.needsRecord(call.Lasts, m.lease.ttl()) {
		return r
	}
	if m.policy.beginCoverRenewal(call.Lasts, r.asked) && m.ctx.Err() == nil {
		m.cfg.Spawner.GoIn(&m.wg, func() { // exits when the call times out
			if reply, err := m.cfg.Carryover.Record(m.ctx, call); err == nil {
				m.noteCovered(r, reply)
			}
		})
	}
	return nil
}

// noteCovered remembers which other locks the reply to r covers.
func (m *Manager) noteCovered(r *recording, reply wire.RecordReply) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if reply.Covered != 0 && m.lease.owner == r.session {
		m.policy.cover(reply.Covered, r.asked)
	}
}

// noRoomError returns the error for a reply that the witness has no room, and otherwise nil.
func noRoomError(reply wire.RecordReply) error {
	if reply.NoRoom == "" {
		return nil
	}
	return fmt.Errorf("%w: without a DataDir, the witness must store each detached lock or cooldown that lasts over %v, but %s",
		base.ErrLimit, wire.ShortLimit, reply.NoRoom)
}

// isUnrecorded reports whether g is granted, but its caller must still wait for the witness.
func (g *Grant) isUnrecorded() bool {
	return g.state == granted && g.persistsFor() > 0 && !g.extras.isRecorded && !wire.IsGocronLock(g.extras.keys)
}

// awaitRecord blocks until the witness covers g, if g needs that. g stays pending meanwhile, so it
// is retried or withdrawn like any request whose caller hasn't taken it yet. An error means that
// the cluster can't store g.
func (m *Manager) awaitRecord(ctx context.Context, g *Grant) error {
	r, request := m.beginGrantRecord(g)
	if r == nil {
		return nil
	}
	cluster := m.cfg.Carryover.Cluster()
	reply, err := m.recordGrant(ctx, r, request)
	isSameCluster := m.cfg.Carryover.Cluster() == cluster
	m.noteCovered(r, reply)

	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case g.state != granted || g.fence != r.Fence || ctx.Err() != nil:
		return nil
	case err != nil || !isSameCluster:
		m.giveBackLocked(g)
		return nil
	}
	g.extras.blocker = blocker{}
	switch {
	case reply.IsRefused && g.mayBeRefused(g.persistsFor(), m.lease.ttl()):
		m.policy.Retention = wire.Refused
		return m.policy.refusal(g.persistsFor(), m.lease.ttl())
	case reply.NoRoom != "":
		return noRoomError(reply)
	case g.isDetached() && m.needsRestartLocked(g): // the wait has used up too much of the time limit
		g.state = detaching
		m.restartLocked(g)
	default:
		g.extras.isRecorded = true
		g.extras.mayBeStored = r.Lasts > wire.ShortLimit
	}
	return nil
}

func (m *Manager) beginGrantRecord(g *Grant) (*recording, *Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.isUnrecorded() {
		return nil, nil
	}
	x := g.extras
	r := m.beginRecordLocked(wire.RecordCall{Change: wire.LockAcquired, Fence: g.fence, Lasts: x.req.lastsFor(m.lease.ttl())})
	if r == nil {
		x.isRecorded = true
		return nil, nil
	}
	m.wakeups.resume(g)
	x.blocker = blocker{description: "it is granted, but the witness has not recorded it yet"}
	return r, x.req
}

// recordGrant makes the call r for the given request. A grant that expired or lost its session
// during the wait would start its cooldown, although no work has run. If the request has one,
// recordGrant therefore gives up as soon as the witness fails, and before the grant can expire.
func (m *Manager) recordGrant(ctx context.Context, r *recording, request *Request) (wire.RecordReply, error) {
	if request.Cooldown == 0 {
		return m.cfg.Carryover.AwaitRecord(ctx, r.RecordCall)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(request.Detached/3*2, base.Idle))
	defer cancel()
	return m.cfg.Carryover.Record(ctx, r.RecordCall)
}

// giveBackLocked releases g's grant, which no caller has seen, and requests it again once the
// witness works.
func (m *Manager) giveBackLocked(g *Grant) {
	if g.isDetached() { // the release must outlast the session
		r := m.newReturnLocked(g)
		m.addLocked(r)
		m.outbox.add(r)
	} else {
		m.endUnknownLocked(g.seq, false)
	}
	m.policy.WitnessFails = true
	m.askForPolicyLocked()
	m.retryLocked(g)
}

// recordExtension blocks until the witness covers a committed extension, after which h's lock lasts
// for d, including its cooldown.
func (m *Manager) recordExtension(ctx context.Context, h wire.Handle, d time.Duration) error {
	r := m.beginRecord(wire.RecordCall{Change: wire.LockExtended, Origin: h.Origin, Fence: h.Fence, Lasts: d})
	if r == nil {
		return nil
	}
	reply, err := m.cfg.Carryover.AwaitRecord(ctx, r.RecordCall)
	if err != nil {
		return fmt.Errorf("the witness has not recorded the new expiry: %w", err)
	}
	m.noteCovered(r, reply)
	if reply.IsRefused { // the cluster has stopped using its witness, or couldn't add it
		m.mu.Lock()
		defer m.mu.Unlock()
		m.policy.Retention = wire.Refused
		if ttl := m.lease.ttl(); d > ttl {
			return m.policy.refusal(d, ttl)
		}
	}
	return noRoomError(reply)
}

// recordExtension is Manager.recordExtension for the holder's own grant.
func (g *Grant) recordExtension(ctx context.Context, d time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // also ends the child, which g would otherwise keep
	return g.extendError(g.m.recordExtension(g.Context(ctx), g.markStored(d), d))
}

// extendError returns the result of an Extend that has failed with err, which may be nil.
func (g *Grant) extendError(err error) error {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	switch {
	case err == nil:
		return nil
	case g.err != nil:
		return g.notHeld("extend", g.err)
	}
	return fmt.Errorf("extend %q: %w", g.key, err)
}

// markStored notes that g now lasts for d, and returns its handle.
func (g *Grant) markStored(d time.Duration) wire.Handle {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.extras.mayBeStored = g.extras.mayBeStored || d > wire.ShortLimit
	return g.handleLocked()
}

// recordRelease is Manager.recordRelease for the holder's own grant, once the leader has released
// it. isConfirmed is false if g was lost, so that at most its handle has released it.
func (g *Grant) recordRelease(ctx context.Context, isConfirmed bool) {
	if h, mayBeStored := g.releasedHandle(isConfirmed); mayBeStored && !g.async {
		g.m.recordRelease(ctx, h.Fence)
	}
}

func (g *Grant) releasedHandle(isConfirmed bool) (_ wire.Handle, mayBeStored bool) {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	x := g.extras
	isReturned := x.detached != nil && x.detached.returned != nil && x.detached.returned.state == finished
	return g.handleLocked(), (isConfirmed || isReturned) && (x.mayBeStored || g.kind == kindAdopt)
}

// recordRelease waits briefly until the witness no longer has the released lock whose handle has
// the given token. Otherwise a process that exits right afterwards could leave the key locked for
// the rest of a long expiry.
func (m *Manager) recordRelease(ctx context.Context, fence uint64) {
	if retention, isKnown := m.retention(); !isKnown || retention != wire.InWitness {
		return
	}
	waits := &m.releaseWaits
	timeouts := waits.timeouts.Load()
	if waits.slots.Acquire(ctx) != nil {
		return
	}
	defer waits.slots.Release()
	if waits.timeouts.Load() != timeouts {
		return
	}
	for isPaced := true; isPaced; {
		brief, cancel := context.WithTimeout(ctx, wire.ReleaseWait)
		// The lock is released even if this fails, and the leader will drop it when it can.
		reply, _ := m.cfg.Carryover.AwaitRecord(brief, wire.RecordCall{Change: wire.LockReleased, Fence: fence})
		if brief.Err() != nil && ctx.Err() == nil {
			waits.timeouts.Add(1)
		}
		cancel()
		isPaced = reply.IsPaced
	}
}

// releaseWaits queues the callers of recordRelease, so that wire.ReleaseWait only starts to run
// once their call can be made. If a call times out, those in the queue give up with it.
type releaseWaits struct {
	slots    base.Semaphore
	timeouts atomic.Uint64
}

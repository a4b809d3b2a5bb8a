package session

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A new cluster doesn't know its predecessor's detached locks and cooldowns. The Manager therefore
// remembers its own, and restates them whenever it gets a session in another cluster. The leader
// ignores them after the grace period, and the long ones if its witness has them all.
//
// Invariant: these locks are restated before the session sends any request, and include those
// whose release is still pending. That release then finds a stand-in to remove, and the leader
// knows that other reports of the lock are out of date (see leader/restore.go).

// Carryover is what the Manager needs from the leader so that locks outlast their cluster.
type Carryover interface {
	// Cluster returns the ID of the cluster that this process belongs to.
	Cluster() wire.UUID
	// Restate makes one attempt to report locks to the leader. The timeout applies to each of its
	// calls, because there may be hundreds. After an error, rest has the locks that remain, in order.
	Restate(ctx context.Context, locks []wire.Restored, timeout time.Duration) (rest []wire.Restored, _ error)
	// IsGranting reports whether the grace period is known to be over.
	IsGranting() bool
	// AwaitGrants blocks until the grace period is over, and reports whether it had to wait.
	AwaitGrants(ctx context.Context) (waited bool, _ error)
	// Terms asks the leader for the cluster's terms (see terms.go). It retries until ctx is done.
	Terms(ctx context.Context, call wire.TermsCall) (wire.Terms, error)
	// Record makes one attempt to wait until the witness covers a committed change (see record.go).
	Record(ctx context.Context, call wire.RecordCall) (wire.RecordReply, error)
	// AwaitRecord is like Record, but retries until ctx is done.
	AwaitRecord(ctx context.Context, call wire.RecordCall) (wire.RecordReply, error)
}

// outlastsBy returns for how long r's keys stay locked after its session has ended. It returns 0
// for the locks in which jobs store their state, because jobs recover that state themselves.
func (r *Request) outlastsBy() time.Duration {
	if r.Unmeasured {
		return 0
	}
	return r.Detached + r.Cooldown
}

// outlastsBy is Request.outlastsBy for a pending lock request, and 0 for any other g.
func (g *Grant) outlastsBy() time.Duration {
	if !g.outlasts || g.extras.req == nil {
		return 0
	}
	return g.extras.req.outlastsBy()
}

// withSession is the lastingLock.expires of a lock that lasts as long as the current session.
const withSession = math.MaxInt64 / 2

// A lastingLock is what the Manager remembers of a detached lock, or of a lock with a cooldown.
type lastingLock struct {
	keys          []string
	mode          wire.Mode
	limit, weight uint32
	value         []byte
	cooldown      time.Duration
	expires       time.Duration // when the cooldown begins, on cfg.Clock

	// origin and seq make up the lock's handle. origin is nil unless the lock is still detached.
	origin *owner
	seq    uint64
}

// lastingLocks holds what the Manager would restate to the next cluster. Manager.mu guards it.
type lastingLocks struct {
	byFence  map[uint64]*lastingLock // may include locks that have run out
	lastSize int                     // the size of byFence after it was last pruned
	restated wire.UUID               // the last cluster to which they were restated
	resumeAt uint64                  // the lowest token that it has yet to hear of, or math.MaxUint64
}

// add remembers the pending request g, which the leader has granted, if its lock outlasts the
// session.
func (ls *lastingLocks) add(g *Grant, now time.Duration) {
	if g.outlastsBy() == 0 {
		return
	}
	r := g.extras.req
	k := &lastingLock{keys: r.Keys, mode: r.Mode, limit: r.Limit, weight: r.Weight, cooldown: r.Cooldown, expires: withSession}
	if d := g.extras.detached; d != nil {
		k.expires, k.origin, k.seq, k.value = d.sent+d.limit, g.origin, g.seq, r.Value
	}
	// Locks that run out are only removed in bulk, whenever their number has doubled.
	if ls.byFence == nil || len(ls.byFence) > 2*ls.lastSize+smallPeak {
		ls.prune(now)
	}
	ls.byFence[g.fence] = k
}

// prune drops the locks that have run out. It replaces the map, because Go's maps never release
// memory.
func (ls *lastingLocks) prune(now time.Duration) {
	current := map[uint64]*lastingLock{}
	for fence, k := range ls.byFence {
		if k.expires+k.cooldown > now {
			current[fence] = k
		}
	}
	ls.byFence, ls.lastSize = current, len(current)
}

// update copies g's mode and its confirmed time limit to its lock, if that is remembered.
func (ls *lastingLocks) update(g *Grant) {
	k := ls.byFence[g.fence]
	if k == nil {
		return
	}
	k.mode = g.extras.mode
	if d := g.extras.detached; d != nil && d.acked == d.revision {
		k.expires = d.sent + d.limit
	}
}

// noteEnded records that the leader has confirmed that g has ended.
func (ls *lastingLocks) noteEnded(g *Grant, now time.Duration) {
	switch {
	case g.kind == kindReturn:
		delete(ls.byFence, g.extras.handle.Fence)
	case !g.outlasts:
	case g.release, errors.Is(g.err, base.ErrMoved):
		delete(ls.byFence, g.fence)
	default:
		ls.coolDown(g.fence, now)
	}
}

// noteSessionLost records that g's session was lost. A detached lock is unaffected, and any other
// lasts until the given time, when the leader expires the session.
func (ls *lastingLocks) noteSessionLost(g *Grant, expires time.Duration) {
	switch {
	case !g.outlasts || g.isDetached():
	case g.release:
		delete(ls.byFence, g.fence)
	default:
		ls.coolDown(g.fence, expires)
	}
}

// coolDown records that the lock with the given token ends at the given time without having
// been unlocked, so that only its cooldown remains.
func (ls *lastingLocks) coolDown(fence uint64, at time.Duration) {
	switch k := ls.byFence[fence]; {
	case k == nil:
	case k.cooldown == 0:
		delete(ls.byFence, fence)
	default:
		k.expires, k.origin = at, nil
	}
}

// noteExtension records the result of a call to extend h's lock by d, if that is remembered.
func (ls *lastingLocks) noteExtension(h wire.Handle, began, d time.Duration, result error) {
	switch k := ls.find(h); {
	case k == nil:
	case result == nil:
		k.expires = began + d
	case errors.Is(result, base.ErrNotHeld):
		ls.coolDown(h.Fence, began)
	}
}

// noteReleased records that h's lock, if it is remembered, was released through its handle.
func (ls *lastingLocks) noteReleased(h wire.Handle, now time.Duration) {
	if ls.find(h) != nil {
		ls.coolDown(h.Fence, now)
	}
}

// find returns the detached lock that h identifies, or nil.
func (ls *lastingLocks) find(h wire.Handle) *lastingLock {
	if k := ls.byFence[h.Fence]; k != nil && k.origin != nil && k.handle(h.Fence) == h {
		return k
	}
	return nil
}

func (k *lastingLock) handle(fence uint64) wire.Handle {
	return wire.NewHandle(k.origin.nonce, wire.Origin{Session: k.origin.session, Seq: k.seq}, fence)
}

// restated describes k to the leader, and reports whether it still blocks its keys.
func (k *lastingLock) restated(fence uint64, now time.Duration) (wire.Restored, bool) {
	l := wire.Restored{Keys: k.keys, Mode: k.mode, Limit: k.limit, Weight: k.weight, Fence: fence, Check: wire.NoHandle}
	if k.origin != nil && k.expires > now {
		l.Check, l.Left, l.Cooldown = k.handle(fence).Check(), millis(k.expires-now), millis(k.cooldown)
		l.Value = k.value
		return l, true
	}
	l.Left = millis(k.expires + k.cooldown - now)
	return l, k.expires+k.cooldown > now
}

// noteRestated records that cluster has heard of all locks but the given ones.
func (ls *lastingLocks) noteRestated(cluster wire.UUID, rest []wire.Restored) {
	ls.restated, ls.resumeAt = cluster, math.MaxUint64
	if len(rest) > 0 {
		ls.resumeAt = rest[0].Fence
	}
}

// toRestate returns the locks that cluster has yet to hear of, by ascending token.
func (ls *lastingLocks) toRestate(cluster wire.UUID, holder string, now time.Duration) (locks []wire.Restored) {
	var first uint64
	if ls.restated == cluster {
		first = ls.resumeAt
	}
	if first == math.MaxUint64 {
		return nil
	}
	for _, fence := range slices.Sorted(maps.Keys(ls.byFence)) {
		if l, blocks := ls.byFence[fence].restated(fence, now); blocks && fence >= first {
			l.Holder = holder
			locks = append(locks, l)
		}
	}
	return locks
}

// restate reports the lasting locks to the leader, once for each cluster. After a failure, the
// next call goes on where this one has stopped.
func (m *Manager) restate(timeout time.Duration) (err error) {
	if m.cfg.Carryover == nil {
		return nil
	}
	cluster := m.cfg.Carryover.Cluster()
	rest := m.toRestate(cluster)
	if len(rest) > 0 {
		rest, err = m.cfg.Carryover.Restate(m.ctx, rest, timeout)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		rest = nil
	}
	m.lasting.noteRestated(cluster, rest)
	return err
}

func (m *Manager) toRestate(cluster wire.UUID) (locks []wire.Restored) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lasting.toRestate(cluster, m.cfg.Name, now)
}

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
// remembers its own, and reports them whenever it gets a session in another cluster. The leader
// ignores them after the grace period, and the long ones if its witness has them all.
//
// Invariant: these locks are reported before the session sends any request, and include those
// whose release is still pending. That release then finds a stand-in to remove, and the leader
// knows that other reports of the lock are out of date (see leader/restore.go).

// Carryover is what the Manager needs from the leader so that locks outlast their cluster.
type Carryover interface {
	// Cluster returns the ID of the cluster that this process belongs to.
	Cluster() wire.UUID
	// ReportLocks makes one attempt to report locks to the leader. The timeout applies to each of its
	// calls, because there may be hundreds. After an error, rest has the locks that remain, in order.
	ReportLocks(ctx context.Context, locks []wire.Restored, timeout time.Duration) (rest []wire.Restored, _ error)
	// IsGranting reports whether the grace period is known to be over.
	IsGranting() bool
	// AwaitGrants blocks until the grace period is over, and reports whether it had to wait.
	AwaitGrants(ctx context.Context) (waited bool, _ error)
	// Policy asks the leader for the cluster's policy (see policy.go). It retries until ctx is done.
	Policy(ctx context.Context, call wire.PolicyCall) (wire.DetachedPolicy, error)
	// Record makes one attempt to wait until the witness covers a committed change (see record.go).
	Record(ctx context.Context, call wire.RecordCall) (wire.RecordReply, error)
	// AwaitRecord is like Record, but retries until ctx is done.
	AwaitRecord(ctx context.Context, call wire.RecordCall) (wire.RecordReply, error)
}

// persistsFor returns for how long r's keys stay locked after its session has ended. It returns 0
// for the locks in which jobs store their state, because jobs recover that state themselves.
func (r *Request) persistsFor() time.Duration {
	if r.Unmeasured {
		return 0
	}
	return r.Detached + r.Cooldown
}

// persistsFor is Request.persistsFor for a pending lock request, and 0 for any other g.
func (g *Grant) persistsFor() time.Duration {
	if !g.isPersistent || g.extras.req == nil {
		return 0
	}
	return g.extras.req.persistsFor()
}

// withSession is the persistentLock.expires of a lock that lasts as long as the current session.
const withSession = math.MaxInt64 / 2

// A persistentLock is what the Manager remembers of a detached lock, or of a lock with a cooldown.
type persistentLock struct {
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

// persistentLocks holds what the Manager would report to the next cluster. Manager.mu guards it.
type persistentLocks struct {
	byFence  map[uint64]*persistentLock // may include locks that have run out
	lastSize int                        // the size of byFence after it was last pruned
	reported wire.UUID                  // the last cluster to which they were reported
	resumeAt uint64                     // the lowest token that is yet to report, or math.MaxUint64
}

// add remembers the pending request g, which the leader has granted, if its lock outlasts the
// session.
func (ls *persistentLocks) add(g *Grant, now time.Duration) {
	if g.persistsFor() == 0 {
		return
	}
	r := g.extras.req
	k := &persistentLock{keys: r.Keys, mode: r.Mode, limit: r.Limit, weight: r.Weight, cooldown: r.Cooldown, expires: withSession}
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
func (ls *persistentLocks) prune(now time.Duration) {
	current := map[uint64]*persistentLock{}
	for fence, k := range ls.byFence {
		if k.expires+k.cooldown > now {
			current[fence] = k
		}
	}
	ls.byFence, ls.lastSize = current, len(current)
}

// update copies g's mode and its confirmed time limit to its lock, if that is remembered.
func (ls *persistentLocks) update(g *Grant) {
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
func (ls *persistentLocks) noteEnded(g *Grant, now time.Duration) {
	switch {
	case g.kind == kindReturn:
		delete(ls.byFence, g.extras.handle.Fence)
	case !g.isPersistent:
	case g.release, errors.Is(g.err, base.ErrMoved):
		delete(ls.byFence, g.fence)
	default:
		ls.coolDown(g.fence, now)
	}
}

// noteSessionLost records that g's session was lost. A detached lock is unaffected, and any other
// lasts until the given time, when the leader expires the session.
func (ls *persistentLocks) noteSessionLost(g *Grant, expires time.Duration) {
	switch {
	case !g.isPersistent || g.isDetached():
	case g.release:
		delete(ls.byFence, g.fence)
	default:
		ls.coolDown(g.fence, expires)
	}
}

// coolDown records that the lock with the given token ends at the given time without having
// been unlocked, so that only its cooldown remains.
func (ls *persistentLocks) coolDown(fence uint64, at time.Duration) {
	switch k := ls.byFence[fence]; {
	case k == nil:
	case k.cooldown == 0:
		delete(ls.byFence, fence)
	default:
		k.expires, k.origin = at, nil
	}
}

// noteExtension records the result of a call to extend h's lock by d, if that is remembered.
func (ls *persistentLocks) noteExtension(h wire.Handle, began, d time.Duration, result error) {
	switch k := ls.find(h); {
	case k == nil:
	case result == nil:
		k.expires = began + d
	case errors.Is(result, base.ErrNotHeld):
		ls.coolDown(h.Fence, began)
	}
}

// noteReleased records that h's lock, if it is remembered, was released through its handle.
func (ls *persistentLocks) noteReleased(h wire.Handle, now time.Duration) {
	if ls.find(h) != nil {
		ls.coolDown(h.Fence, now)
	}
}

// find returns the detached lock that h identifies, or nil.
func (ls *persistentLocks) find(h wire.Handle) *persistentLock {
	if k := ls.byFence[h.Fence]; k != nil && k.origin != nil && k.handle(h.Fence) == h {
		return k
	}
	return nil
}

func (k *persistentLock) handle(fence uint64) wire.Handle {
	return wire.NewHandle(k.origin.nonce, wire.Origin{Session: k.origin.session, Seq: k.seq}, fence)
}

// describe returns k as the leader needs it, and reports whether it still blocks its keys.
func (k *persistentLock) describe(fence uint64, now time.Duration) (wire.Restored, bool) {
	l := wire.Restored{Keys: k.keys, Mode: k.mode, Limit: k.limit, Weight: k.weight, Fence: fence, Check: wire.NoHandle}
	if k.origin != nil && k.expires > now {
		l.Check, l.Left, l.Cooldown = k.handle(fence).Check(), millis(k.expires-now), millis(k.cooldown)
		l.Value = k.value
		return l, true
	}
	l.Left = millis(k.expires + k.cooldown - now)
	return l, k.expires+k.cooldown > now
}

// noteReported records that cluster has heard of all locks but the given ones.
func (ls *persistentLocks) noteReported(cluster wire.UUID, rest []wire.Restored) {
	ls.reported, ls.resumeAt = cluster, math.MaxUint64
	if len(rest) > 0 {
		ls.resumeAt = rest[0].Fence
	}
}

// toReport returns the locks that cluster has yet to hear of, by ascending token.
func (ls *persistentLocks) toReport(cluster wire.UUID, holder string, now time.Duration) (locks []wire.Restored) {
	var first uint64
	if ls.reported == cluster {
		first = ls.resumeAt
	}
	if first == math.MaxUint64 {
		return nil
	}
	for _, fence := range slices.Sorted(maps.Keys(ls.byFence)) {
		if l, blocks := ls.byFence[fence].describe(fence, now); blocks && fence >= first {
			l.Holder = holder
			locks = append(locks, l)
		}
	}
	return locks
}

// reportLocks reports the persistent locks to the leader, once for each cluster. After a failure,
// the next call goes on where this one has stopped.
func (m *Manager) reportLocks(timeout time.Duration) (err error) {
	if m.cfg.Carryover == nil {
		return nil
	}
	cluster := m.cfg.Carryover.Cluster()
	rest := m.toReport(cluster)
	if len(rest) > 0 {
		rest, err = m.cfg.Carryover.ReportLocks(m.ctx, rest, timeout)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		rest = nil
	}
	m.persistent.noteReported(cluster, rest)
	return err
}

func (m *Manager) toReport(cluster wire.UUID) (locks []wire.Restored) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.persistent.toReport(cluster, m.cfg.Name, now)
}

package raftfsm

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// An earlier cluster's detached lock or cooldown returns as a stand-in: a detached grant without a
// session, which blocks the same keys and answers to the original handle. A cooldown's stand-in has
// no handle. Unlike a cooldown it can be force-unlocked, which matters because it may have been
// unlocked just before the earlier cluster failed.
//
// Invariant: a stand-in has a new token, and nobody can adopt it. Whoever reports the lock may not
// know that it has ended and that the key had later holders, so its old token must stay stale.
//
// See tests/model/restore.pml.

// earlierCluster is the Origin.Session of a stand-in, whose Origin.Seq is the original token.
const earlierCluster = noSession + 1

// standInSite is what listings show instead of the code that acquired a stand-in.
const standInSite = "an earlier cluster"

func standInOrigin(fence uint64) wire.Origin { return wire.Origin{Session: earlierCluster, Seq: fence} }

func (r *request) isStandIn() bool { return r.origin().Session == earlierCluster }

// isCounted reports whether the totals include r. A stand-in only counts as a grant once it has
// been extended, because until then this cluster has promised nothing to any caller. The totals
// help to decide which cluster survives a split brain (see hasGranted in package bootstrap).
func (r *request) isCounted() bool { return !r.isStandIn() || r.extras.timer.byHandle }

// standInFor returns the stand-in for the grant identified by h, or nil.
func (m *machine) standInFor(h wire.Handle) *request {
	if r := m.byOrigin(standInOrigin(h.Fence)); r != nil && r.extras.nonce == h.Check() {
		return r
	}
	return nil
}

// restore applies a Restore.
//
// Invariant: locks are only restored during the grace period, when every holder is a stand-in.
// Afterwards a key may have had holders of this cluster, whose tokens would no longer be the
// highest.
func (m *machine) restore(c Restore) Reply {
	switch {
	case m.format < RestoreVersion:
		return Reply{Code: wire.CodeInvalid}
	case !m.open || !m.gracePeriod || m.terminated:
		return Reply{Code: wire.CodeStale}
	}
	for _, l := range c.Locks {
		m.restoreOne(l)
	}
	return Reply{}
}

func (m *machine) restoreOne(l wire.Restored) {
	if m.fence+wire.MaxKeys+1 >= fenceEnd { // each key's rival may need a new token too
		return
	}
	// Of two reports of one lock, the one that lasts longer wins.
	if same := m.byOrigin(standInOrigin(l.Fence)); same != nil {
		if m.describe(same).Lasts() >= l.Lasts() {
			return
		}
		if same.mode == wire.Shared && l.Mode == wire.Exclusive { // it has been downgraded
			l.Mode = wire.Shared
		}
		m.withdraw(same, byUnlock, &m.releases)
	}
	if l, fits := m.makeRoom(l); fits {
		m.install(l)
	}
}

// makeRoom removes the stand-ins that l displaces. It returns l in a form that is compatible with
// its keys' remaining holders, or false if l must not be restored.
func (m *machine) makeRoom(l wire.Restored) (_ wire.Restored, fits bool) {
	for _, key := range l.Keys {
		if k := m.lock(key); k != nil && !m.isSameKind(k, l.Limit) {
			return l, false
		}
	}
	if l.Mode == wire.Units {
		return m.widenSemaphores(l)
	}
	// Of two locks that conflict, the one with the lower token stopped being exclusive before the
	// other was granted. If the later lock is shared, the earlier one may only have been downgraded,
	// so it stays as a shared lock. Otherwise it has ended.
	rivals := m.rivalsOf(l)
	for _, rival := range rivals {
		if rival.isStandIn() && rival.origin().Seq < l.Fence {
			continue
		}
		if rival.mode == wire.Exclusive {
			return l, false
		}
		l.Mode = wire.Shared
	}
	for _, rival := range rivals {
		if l.Mode == wire.Shared && rival.mode == wire.Shared {
			continue
		}
		earlier := m.describe(rival)
		m.withdraw(rival, byUnlock, &m.releases)
		if l.Mode == wire.Shared {
			earlier.Mode = wire.Shared
			m.install(earlier)
		}
	}
	return l, true
}

// rivalsOf returns the holders of l's keys that conflict with l, which isn't a semaphore.
func (m *machine) rivalsOf(l wire.Restored) (rivals []*request) {
	for _, key := range l.Keys {
		k := m.lock(key)
		if k == nil || l.Mode == wire.Shared && k.mode == wire.Shared {
			continue
		}
		m.eachHolder(k, func(h *request) bool {
			if !h.isMultiKey() || !slices.Contains(rivals, h) {
				rivals = append(rivals, h)
			}
			return true
		})
	}
	return rivals
}

// widenSemaphores raises l's limit until it fits. A semaphore keeps every holder, because nothing
// shows which of them has ended. New requests bring their own limit, so they still wait their turn.
func (m *machine) widenSemaphores(l wire.Restored) (_ wire.Restored, fits bool) {
	for _, key := range l.Keys {
		if k := m.lock(key); k != nil {
			l.Limit = uint32(min(max(uint64(l.Limit), uint64(k.used)+uint64(l.Weight)), wire.MaxUnits))
		}
	}
	for _, key := range l.Keys {
		if k := m.lock(key); k != nil && (!m.isSameKind(k, l.Limit) || uint64(k.used)+uint64(l.Weight) > uint64(l.Limit)) {
			return l, false
		}
	}
	return l, true
}

// install creates the stand-in for l, which must be compatible with its keys' holders.
func (m *machine) install(l wire.Restored) {
	x := newExtras(details{limit: l.Limit, cooldown: l.Cooldown, where: standInSite})
	if len(l.Keys) > 1 {
		x.keys = l.Keys
	}
	x.timer = timer{expiresAt: m.elapsed + l.Left, armed: m.index}
	x.origin, x.nonce = standInOrigin(l.Fence), l.Check
	r := &request{gen: m.gen, session: noSession, seq: m.ticket(), key: l.Keys[0], mode: l.Mode, weight: l.Weight, extras: x}
	m.nextFence(r)
	m.putRequest(r)
	m.moves.ReplaceOrInsert(move{x.origin, r.session, r.seq})
	for _, key := range l.Keys {
		m.addHolder(m.lockFor(key, l.Limit), r)
	}
	m.reportArmed(r)
}

// HasStandIn reports whether the lock that had the given token in an earlier cluster is restored,
// and hasn't ended since.
func (v *View) HasStandIn(fence uint64) bool { return v.s.moves.Has(move{from: standInOrigin(fence)}) }

// HasOriginalExpiry is like HasStandIn, but returns false if the lock has been extended since.
func (v *View) HasOriginalExpiry(fence uint64) bool {
	at, ok := v.s.moves.Get(move{from: standInOrigin(fence)})
	return ok && !v.s.at(indexEntry{session: at.session, seq: at.seq}).extras.timer.byHandle
}

package raftfsm

import (
	"cmp"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// An earlier cluster's detached lock or cooldown returns as a stand-in, which has no session and
// blocks the same keys. A lock's stand-in is a detached grant that answers to the original handle.
// A cooldown's stand-in is a cooldown. Before StandInVersion, it is a grant without a handle.
//
// Invariant: a stand-in has a new token. Whoever reports the lock may not know that it has ended
// and that the key had later holders, so its old token must stay stale. Nobody may use the new one
// either, because tokens from the grace period can be lower than the earlier cluster's. An adopter
// therefore gets yet another (adopt.go).
//
// See tests/model/restore.pml.

// standInSite is what listings show instead of the code that acquired a stand-in.
const standInSite = "an earlier cluster"

// site returns what listings show as the code that acquired a lock.
func (x *details) site() string {
	if x.holder == "" {
		return x.where
	}
	return x.where + ", by " + x.holder
}

func standInOrigin(fence uint64) wire.Origin { return wire.Origin{Session: earlierCluster, Seq: fence} }

func (r *request) isStandIn() bool { return r.origin().Session == earlierCluster }

// isCounted reports whether the totals include r. A stand-in only counts as a grant once it has
// been extended or adopted, because until then this cluster has promised nothing to any caller. The
// totals help to decide which cluster survives a split brain (see hasGranted in package grace).
func (r *request) isCounted() bool {
	return !r.isStandIn() || r.extras.timer.byHandle || r.extras.adopted
}

// restore applies a Restore.
//
// Invariant: an earlier cluster's locks are only restored during the grace period. A later report
// may come from a process that was partitioned for hours, and would revive locks that have ended.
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

// merge applies a Merge. It skips a lock that conflicts with one that this cluster has granted,
// because that key has had two holders already.
func (m *machine) merge(c Merge) Reply {
	switch {
	case m.format < StandInVersion:
		return Reply{Code: wire.CodeInvalid}
	case !m.open || m.terminated:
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
		if same.extras.adopted {
			return
		}
		earlier := m.describe(same)
		if earlier.Lasts() >= l.Lasts() {
			return
		}
		if !m.mayDisplace(same) {
			m.prolong(same, l.Lasts()-earlier.Cooldown)
			return
		}
		l.Holder, l.Since = cmp.Or(l.Holder, earlier.Holder), cmp.Or(l.Since, earlier.Since)
		if len(l.Value) == 0 {
			l.Value = earlier.Value
		}
		if same.mode == wire.Shared && l.Mode == wire.Exclusive { // it has been downgraded
			l.Mode = wire.Shared
		}
		m.removeStandIn(same)
	}
	if l, fits := m.makeRoom(l); fits {
		m.install(l)
	}
}

// mayDisplace reports whether a report may remove r. After the grace period, it must not remove
// what this cluster has promised to a caller.
func (m *machine) mayDisplace(r *request) bool {
	return r.isStandIn() && (m.gracePeriod || !r.isCounted())
}

// prolong makes the detached grant r expire in left ms.
func (m *machine) prolong(r *request, left int64) {
	t := r.extras.timer
	t.expiresAt, t.armed = m.elapsed+min(left, wire.MaxTime), m.index
	m.reportArmed(m.replaceTimer(r, t))
}

// removeStandIn removes r without starting a cooldown.
func (m *machine) removeStandIn(r *request) {
	if r.state == cooling {
		m.endCooldown(r)
		return
	}
	m.withdraw(r, byUnlock, &m.releases)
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
		if m.mayDisplace(rival) && rival.id() < l.Fence {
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
		m.removeStandIn(rival)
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
	r := m.newStandIn(l)
	m.putRequest(r)
	m.moves.ReplaceOrInsert(move{r.extras.origin, r.session, r.seq})
	for _, key := range l.Keys {
		m.addHolder(m.lockFor(key, l.Limit), r)
	}
	m.reportArmed(r)
}

// newStandIn returns a stand-in for l that has the next token.
func (m *machine) newStandIn(l wire.Restored) *request {
	m.fence++
	x := newExtras(details{limit: l.Limit, cooldown: l.Cooldown, where: standInSite})
	if len(l.Keys) > 1 {
		x.keys = l.Keys
	}
	x.timer = timer{expiresAt: m.elapsed + l.Left, armed: m.index}
	x.origin, x.nonce = standInOrigin(l.Fence), l.Check
	r := &request{
		gen: m.gen, session: noSession, seq: m.ticket(), state: granted, fence: m.fence, since: m.wall,
		key: l.Keys[0], mode: l.Mode, weight: l.Weight, extras: x,
	}
	if m.format < StandInVersion {
		return r
	}
	x.holder, r.since = l.Holder, cmp.Or(l.Since, m.wall)
	if l.IsCooldown() {
		r.state = cooling
		x.cooldown = min(l.Lasts(), wire.MaxTime)
		x.timer.expiresAt = m.elapsed + x.cooldown
	} else if m.format >= ValueVersion {
		x.value = l.Value
	}
	return r
}

// IsNew reports whether the cluster has yet to begin granting, so that it can still restore an
// earlier cluster's locks.
func (v *View) IsNew() bool { return !v.Open() || v.InGracePeriod() }

// HasStandIn reports whether the lock that had the given token in an earlier cluster is restored,
// and hasn't ended since.
func (v *View) HasStandIn(fence uint64) bool { return v.s.moves.Has(move{from: standInOrigin(fence)}) }

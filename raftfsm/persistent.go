package raftfsm

import (
	"cmp"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
)

// A lock is persistent if its keys would stay locked even if every session ended now: it is
// detached, has a cooldown, or is a cooldown. The leader copies such locks to the witness, so they
// are indexed by their ID, and each Result lists those that have changed.

// isPersistent reports whether r belongs in the index. The records of jobs are left out, because
// package jobs saves them itself.
func (r *request) isPersistent() bool {
	if r.extras == nil || !r.hasTimer() && r.extras.cooldown == 0 || r.state != granted && r.state != cooling {
		return false
	}
	return r.isMultiKey() || !strings.HasPrefix(r.key, wire.RecordPrefix)
}

// id returns the ID of a persistent lock, which is the token in its handle.
func (r *request) id() uint64 {
	if r.isRenumbered() {
		return r.origin().Seq
	}
	return r.fence
}

func byID(a, b *request) bool {
	return cmp.Or(cmp.Compare(a.id(), b.id()), cmp.Compare(a.session, b.session), cmp.Compare(a.seq, b.seq)) < 0
}

// account adds r to the memory estimate and to the index of persistent locks.
func (m *machine) account(r *request) {
	m.tally.add(r)
	m.indexIfPersistent(r)
}

// unaccount undoes account.
func (m *machine) unaccount(r *request) {
	m.tally.remove(r)
	if r.isPersistent() {
		m.persistent.Delete(r)
		m.reportPersistent(r)
	}
}

// indexIfPersistent must also be called after a change in place that may concern the witness.
func (m *machine) indexIfPersistent(r *request) {
	if r.isPersistent() {
		m.persistent.ReplaceOrInsert(r)
		m.reportPersistent(r)
	}
}

func (m *machine) reportPersistent(r *request) {
	ids, id := m.res.Persistent, r.id()
	if len(ids) == 0 || ids[len(ids)-1] != id {
		m.res.Persistent = append(ids, id)
	}
}

// describe returns the persistent lock r as the next cluster should restore it.
func (s *state) describe(r *request) wire.Restored {
	x := r.extras
	l := wire.Restored{
		Keys: r.keys(), Mode: r.mode, Limit: x.limit, Weight: r.weight, Fence: r.id(), Check: wire.NoHandle,
		Holder: cmp.Or(s.member(r.session), x.holder), Since: r.since,
	}
	switch {
	case r.state == cooling:
		l.Left = x.timer.left(s.elapsed)
	case !r.isDetached(): // the cooldown begins when the session expires
		l.Left = max(s.ttl, s.previousTTL) + x.cooldown
	case r.isRenumbered():
		l.Check, l.Left, l.Cooldown = x.nonce, x.timer.left(s.elapsed), x.cooldown
	default:
		l.Check = wire.NewHandle(s.nonceOf(r), r.origin(), r.fence).Check()
		l.Left, l.Cooldown = x.timer.left(s.elapsed), x.cooldown
	}
	if !l.IsCooldown() {
		l.Value = x.value
	}
	return l
}

// A PersistentLock is a lock whose keys would stay locked even if every session ended now.
type PersistentLock struct {
	wire.Restored
	// Armed changes whenever the lock gets a new expiry. It is 0 if the lock lasts as long as its
	// session, so that its time only starts to run when the cluster fails.
	Armed uint64
}

func (s *state) persistentOf(r *request) PersistentLock {
	return PersistentLock{s.describe(r), r.extras.timer.armed}
}

// PersistentLock returns the persistent lock with the given ID.
func (v *View) PersistentLock(id uint64) (l PersistentLock, exists bool) {
	concrete(v.s.persistent).AscendGreaterOrEqual(&request{fence: id}, func(r *request) bool {
		if exists = r.id() == id; exists {
			l = v.s.persistentOf(r)
		}
		return false
	})
	return l, exists
}

// PersistentLocks yields the persistent locks, oldest first.
func (v *View) PersistentLocks(yield func(PersistentLock) bool) {
	concrete(v.s.persistent).Ascend(func(r *request) bool { return yield(v.s.persistentOf(r)) })
}

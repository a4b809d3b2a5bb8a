package raftfsm

// This file has the reads of a View that allocate nothing for each key or holder.

// KeyCounts has the numbers of a key in use.
type KeyCounts struct {
	Key     string
	Holders int    // includes cooldowns
	Waiters int    // as Summary.AllWaiters
	GaveUp  int    // as Summary.GaveUp
	Session uint64 // the exclusive holder's session; otherwise the ID of no session
}

// EachKey calls f for the keys that Locks selects, until f returns false.
func (v *View) EachKey(prefix, after string, f func(KeyCounts) bool) {
	v.eachLock(prefix, after, func(l *lock) bool {
		return f(KeyCounts{Key: l.key, Holders: int(l.holders), Waiters: int(l.waiters), GaveUp: int(l.gaveUp), Session: l.session})
	})
}

// CountHolders returns the number of grants of key. It visits only the key's cooldowns.
func (v *View) CountHolders(key string) (n int) {
	v.eachLock(key, "", func(l *lock) bool {
		if l.key != key {
			return false
		}
		n = int(l.holders)
		v.s.eachHolderFrom(l, fenceEnd, func(h *request) bool {
			if h.state != granted {
				n--
			}
			return true
		})
		return false
	})
	return n
}

// HasNestedWaiter reports whether a nested request waits. Without one, there is no deadlock. Only a
// request with a later ticket than LastTicket can become one.
func (v *View) HasNestedWaiter() (found bool) {
	probe := new(request)
	v.s.nested.Ascend(func(c child) bool {
		probe.session, probe.seq = c.session, c.seq
		r, _ := v.s.requests.Get(probe)
		found = r.state == waiting
		return !found
	})
	return found
}

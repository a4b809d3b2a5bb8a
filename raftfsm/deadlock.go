package raftfsm

import (
	"cmp"
	"math"
	"strconv"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/google/btree"
)

// Deadlock detection. Nested requests can form a cycle: each request waits for a lock that is
// released only after the next request is granted. The leader searches for cycles in a View,
// outside the apply loop, and commits each as a RejectDeadlock. The state machine rejects the first
// request of the cycle if all edges are still valid.
//
// A request waits for each holder that must release before the request can be granted. If the
// request cannot overtake an older request in its queue, it also waits for the holders that block
// the older request. A lock is released when the requests made under it have finished. A cycle
// through a semaphore is found only if one holder alone leaves too few units.

// demand returns how much of a key r needs: 1 for an exclusive lock, and 0 for a shared lock. Of a
// semaphore it needs its weight, and all units above its limit must stay free. So demands with
// different limits can be compared.
func (r *request) demand() uint32 {
	switch r.mode {
	case wire.Units:
		return r.weight + (wire.MaxUnits - r.limit())
	case wire.Shared:
		return 0
	}
	return 1
}

// needs reports whether the holder h must release l before demand can fit.
func (l *lock) needs(demand uint32, h *request) bool {
	if l.limit > 0 {
		return uint64(h.weight)+uint64(demand) > wire.MaxUnits
	}
	return demand+h.demand() > 0
}

// waitsFor reports whether w cannot be granted before h, which holds l, has ended.
func (s *state) waitsFor(w, h *request, l *lock) bool { return l.needs(s.demandAt(l, w), h) }

// demandAt returns the greatest demand that must fit into l before the waiter w can be granted. The
// candidates are the demand of w and two demands of older requests in the queue: that of the first
// single-key request, and the smallest among the first maxOvertaken multi-key requests.
func (s *state) demandAt(l *lock, w *request) uint32 {
	demand := w.demand()
	if w.key != l.key {
		return demand
	}
	if p, ok := next(s.queue, l.key, 0); ok && p.at < w.ticket {
		demand = max(demand, s.at(p).demand())
	}
	if !w.isMultiKey() {
		return demand
	}
	older := 0
	least := uint32(math.MaxUint32)
	l.eachInLane(w.ticket, func(ahead waiter) bool {
		older++
		least = min(least, s.at(ahead.indexEntry(l.key)).demand())
		return older < maxOvertaken
	})
	if older == maxOvertaken {
		demand = max(demand, least)
	}
	return demand
}

// rejectDeadlock rejects the first request of a cycle. It does nothing while ended sessions still
// have requests, because removing those may break the cycle. The leader then searches again.
func (m *machine) rejectDeadlock(c RejectDeadlock) Reply {
	if len(c.Links) == 0 || m.ended.Len() > 0 {
		return Reply{Code: wire.CodeStale}
	}
	for i := range c.Links {
		if !m.isValidEdge(&c.Links[i], &c.Links[(i+1)%len(c.Links)]) {
			return Reply{Code: wire.CodeStale}
		}
	}
	r := m.mutableRequest(m.request(c.Links[0].Session, c.Links[0].Seq))
	m.event(evCancelled, r)
	m.cancel(r)
	m.fail(r, wire.CodeDeadlock, m.describeCycle(c.Links))
	return Reply{}
}

// isValidEdge reports whether the request of l still waits for the holder of l, and the request of
// after still waits under that holder's lock.
func (m *machine) isValidEdge(l, after *Edge) bool {
	w, n := m.request(l.Session, l.Seq), m.request(after.Session, after.Seq)
	if !isWaiting(w) || !isWaiting(n) {
		return false
	}
	h := m.request(l.Holder.Session, l.Holder.Seq)
	if h == nil || !h.blocks() || h.fence != l.Fence {
		return false
	}
	bothNameKey := shareKey(h.keys(), []string{l.Key}) && shareKey(w.keys(), []string{l.Key})
	if !bothNameKey || !m.waitsFor(w, h, m.lock(l.Key)) {
		return false
	}
	under := false
	m.eachParent(n, func(g *request) bool {
		under = g == h
		return !under
	})
	return under
}

// blocks reports whether r holds its keys until its holder releases them.
func (r *request) blocks() bool { return r.state == granted && !r.revoked && r.session != noSession }

// describeCycle returns the error text for a deadlock, which names each key and holder.
func (m *machine) describeCycle(edges []Edge) string {
	p := []byte("this request waits for ")
	for i := range edges {
		l := &edges[i]
		if i > 0 {
			p = append(p, ", which waits for "...)
		}
		p = append(p, quoteShort(l.Key)...)
		p = append(p, ", held by "...)
		p = strconv.AppendQuote(p, m.member(l.Holder.Session))
		p = append(p, " (fence "...)
		p = strconv.AppendUint(p, l.Fence, 10)
		p = append(p, ')')
	}
	return string(append(p, ", which waits for this request"...))
}

// LastTicket returns the most recent ticket. Tickets increase in the order requests start waiting.
func (v *View) LastTicket() uint64 { return v.s.lastTicket }

// Deadlock searches for a cycle, starting from nested requests with tickets up to last. The search
// is limited to roughly the given number of steps, and whole reports whether that was enough to
// find a cycle or rule one out.
func (v *View) Deadlock(last uint64, steps int) (cycle []Edge, whole bool) {
	s := &search{
		s: &v.s, steps: steps, seen: btree.NewG(treeDegree, byMark), released: btree.NewG(treeDegree, byMark),
		searched: btree.NewG(treeDegree, func(a, b searchedKey) bool { return a.key < b.key }),
	}
	v.s.nested.Ascend(func(c child) bool {
		r, _ := v.s.requests.Get(&request{session: c.session, seq: c.seq})
		if r.state == waiting && r.ticket <= last {
			s.visit(r)
		}
		return s.cycle == nil && s.steps > 0
	})
	return s.cycle, s.cycle != nil || s.steps > 0
}

// marked is a request that a search has seen.
type marked struct {
	session, seq uint64
	free         bool // no cycle is reachable from the request
}

func byMark(a, b marked) bool {
	return cmp.Or(cmp.Compare(a.session, b.session), cmp.Compare(a.seq, b.seq)) < 0
}

// A search is a depth-first search of the wait-for graph.
type search struct {
	s        *state
	steps    int                   // remaining budget
	seen     *btree.BTreeG[marked] // visited waiters; each is either free or on the path
	released *btree.BTreeG[marked] // grants from which no cycle is reachable
	searched *btree.BTreeG[searchedKey]
	path     []Edge
	cycle    []Edge
}

// A searchedKey records that no cycle is reachable from the holders of key that block demand.
type searchedKey struct {
	key    string
	demand uint32 // the greatest demand searched so far
}

// visit searches from the waiter w and reports whether it found a cycle.
func (s *search) visit(w *request) bool {
	s.steps--
	if s.steps <= 0 {
		return false
	}
	if m, seen := s.seen.Get(marked{session: w.session, seq: w.seq}); seen && m.free {
		return false
	} else if seen {
		return s.recordCycle(w)
	}
	s.seen.ReplaceOrInsert(marked{session: w.session, seq: w.seq})
	s.path = append(s.path, Edge{Session: w.session, Seq: w.seq})
	at := len(s.path) - 1
	for _, key := range w.keys() {
		s.path[at] = Edge{Session: w.session, Seq: w.seq, Key: key}
		if s.followHolders(w, key, at) {
			return true
		}
	}
	s.path = s.path[:at]
	s.seen.ReplaceOrInsert(marked{w.session, w.seq, true})
	return false
}

// followHolders searches from the holders of key that w waits for. The edge of w is s.path[at].
func (s *search) followHolders(w *request, key string, at int) (found bool) {
	l, _ := s.s.locks.Get(&lock{key: key})
	if l.holders == 0 {
		return false
	}
	demand := s.s.demandAt(l, w)
	if k, ok := s.searched.Get(searchedKey{key: key}); ok && demand <= k.demand {
		return false
	}
	s.s.eachHolder(l, func(h *request) bool {
		s.steps--
		if h.blocks() && l.needs(demand, h) {
			s.path[at].Holder = wire.Origin{Session: h.session, Seq: h.seq}
			s.path[at].Fence = h.fence
			found = s.visitUnder(h, 0)
		}
		return !found && s.steps > 0
	})
	if !found && s.steps > 0 {
		s.searched.ReplaceOrInsert(searchedKey{key, demand})
	}
	return found
}

// visitUnder visits the waiting requests that were made under h.
func (s *search) visitUnder(h *request, depth int) (found bool) {
	if s.released.Has(marked{session: h.session, seq: h.seq}) || depth == maxNesting {
		return false
	}
	s.s.nested.AscendRange(child{session: h.session, under: h.seq}, child{session: h.session, under: h.seq + 1}, func(c child) bool {
		s.steps--
		n, _ := s.s.requests.Get(&request{session: c.session, seq: c.seq})
		if n.state == waiting {
			found = s.visit(n)
		} else {
			found = s.visitUnder(n, depth+1)
		}
		return !found && s.steps > 0
	})
	if !found && s.steps > 0 {
		s.released.ReplaceOrInsert(marked{session: h.session, seq: h.seq})
	}
	return found
}

// recordCycle stores the part of the path that starts at w as the cycle, with the youngest request
// first. It returns false if the cycle is longer than MaxLinks.
func (s *search) recordCycle(w *request) bool {
	at := len(s.path) - 1
	for s.path[at].Session != w.session || s.path[at].Seq != w.seq {
		at--
	}
	cycle := s.path[at:]
	if len(cycle) > MaxLinks {
		return false
	}
	first, youngest := 0, uint64(0)
	for i, l := range cycle {
		r, _ := s.s.requests.Get(&request{session: l.Session, seq: l.Seq})
		if r.ticket > youngest {
			first, youngest = i, r.ticket
		}
	}
	s.cycle = append(append(s.cycle, cycle[first:]...), cycle[:first]...)
	return true
}

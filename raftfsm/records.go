package raftfsm

import (
	"cmp"
	"strings"

	"github.com/google/btree"

	"github.com/godistlock/distlock/internal/wire"
)

// This file defines the records that the state holds, and their index entries.

// A requestState is the state of a live request. The values are part of the snapshot format. A
// finished request has no record: only the sequence numbers of its session remember it.
type requestState uint8

const (
	waiting   requestState = 1 // is in the queue of one of its keys
	granted   requestState = 2 // holds its keys
	failed    requestState = 3 // is kept until its OpForget, so a resend gets the same answer
	forcing   requestState = 4 // an OpForce; waits until all grants up to its fence have ended
	settled   requestState = 5 // the grants that it revoked have ended
	releasing requestState = 6 // an OpRelease; waits until the grant with its fence has ended
	adopting  requestState = 7 // an OpAdopt; waits for the grant with its fence
	cooling   requestState = 8 // a lost grant, owned by noSession; blocks its keys for the cooldown
)

// revokes reports whether a request in state s waits for grants that it has revoked.
func (s requestState) revokes() bool { return s == forcing || s == releasing || s == adopting }

// noSession is the session ID of cooldowns, and of detached grants that have outlived their
// session. These requests use tickets as sequence numbers.
const noSession = 1<<62 + 1

// A request is the record of (session, seq), from its first arrival until it is finished. Holders
// and waiters are both requests: a grant has no other record.
type request struct {
	gen     uint64 // see machine.gen
	session uint64
	seq     uint64
	// key is the first key of a grant, the key in whose queue a waiter is, or the key under which a
	// revoking request is in trees.forces.
	key    string
	ticket uint64 // position in the queue of key, or among its forces
	// fence is the fence of a grant. For a revoking request, see requestState. For a waiter, it counts
	// the moves: see countMove.
	fence   uint64
	since   int64  // when state began, in µs since 1970 on the leader's wall clock
	weight  uint32 // units of a semaphore
	state   requestState
	mode    wire.Mode
	revoked bool      // the holder of this grant has been told to release it
	code    wire.Code // why it failed or was revoked
	extras  *extras   // nil for most requests; replaced, never changed in place
}

// keys returns all keys of r.
func (r *request) keys() []string {
	if r.extras != nil && len(r.extras.keys) > 1 {
		return r.extras.keys
	}
	return []string{r.key}
}

// keysTo is like keys, but does not allocate. The result is valid until the buffer is reused.
func (r *request) keysTo(one *[1]string) []string {
	if r.isMultiKey() {
		return r.extras.keys
	}
	one[0] = r.key
	return one[:]
}

// isWaiting reports whether r exists and is in a queue.
func isWaiting(r *request) bool { return r != nil && r.state == waiting }

// isDetached reports whether r is a grant that outlives its session.
func (r *request) isDetached() bool {
	return r.state == granted && r.hasTimer()
}

// hasTimer reports whether r is a detached grant or a cooldown.
func (r *request) hasTimer() bool { return r.extras != nil && r.extras.timer.armed != 0 }

// isMultiKey reports whether r asks for several keys.
func (r *request) isMultiKey() bool { return r.extras != nil && len(r.extras.keys) > 1 }

// under returns the sequence number of the parent of r, or 0 if r is not nested.
func (r *request) under() uint64 {
	if r.extras == nil {
		return 0
	}
	return r.extras.under
}

// cloneExtras returns a copy of r.extras that the caller may change, except for its details. The
// result is never nil.
func (r *request) cloneExtras() *extras {
	if r.extras == nil {
		return &extras{details: &noDetails}
	}
	return r.extras.clone()
}

func (r *request) text() string {
	if r.extras == nil {
		return ""
	}
	return r.extras.text
}

// origin returns the request that first got the grant r.
func (r *request) origin() wire.Origin {
	if r.extras != nil && !r.extras.origin.IsZero() {
		return r.extras.origin
	}
	return wire.Origin{Session: r.session, Seq: r.seq}
}

// limit returns the capacity of the semaphore that r asks for, or 0 if r asks for a lock.
func (r *request) limit() uint32 {
	if r.extras == nil {
		return 0
	}
	return r.extras.limit
}

// rank orders the holders of a key: grants by their fences, and cooldowns behind them.
func (r *request) rank() uint64 {
	if r.state == cooling {
		return fenceEnd + r.fence
	}
	return r.fence
}

// force returns the entry of the revoking request r in trees.forces.
func (r *request) force() force { return force{r.key, r.fence, r.ticket, r.session, r.seq} }

// extras holds the fields that few requests need, which keeps request small.
type extras struct {
	*details // never nil

	adopted bool        // an OpAdopt has moved the grant to its current session
	timer   timer       // runs for a cooldown and for a detached grant
	origin  wire.Origin // the request that first got the grant, if that was another request
	nonce   wire.UUID   // nonce of the session of origin
}

// details holds the extras that a plain detached grant does not need.
type details struct {
	keys     []string // all keys in ascending order; nil for a single key
	limit    uint32   // capacity of the semaphore, in units
	under    uint64   // seq of the parent, under whose lock the request was made; 0 for none
	ttl      int64    // in ms; passed on to an adopter
	cooldown int64    // ms
	value    []byte
	where    string
	text     string // human-readable reason for a failure
}

// noDetails is shared by all extras that need none. It is never written.
var noDetails details

// newExtras returns extras with d, in one allocation.
func newExtras(d details) *extras {
	both := &struct {
		extras  extras
		details details
	}{details: d}
	both.extras.details = &both.details
	return &both.extras
}

// clone returns a copy of x. It has details of its own unless they are empty, because those of x
// would keep x in memory.
func (x *extras) clone() *extras {
	var c *extras
	if x.limit == 0 && x.text == "" && !x.hasOptions() {
		c = &extras{details: &noDetails}
	} else {
		c = newExtras(*x.details)
	}
	c.adopted = x.adopted
	c.timer = x.timer
	c.origin, c.nonce = x.origin, x.nonce
	return c
}

// leaveParent clears the parent of x, which must be a clone.
func (x *extras) leaveParent() {
	if x.under != 0 { // otherwise the details may be noDetails
		x.under = 0
	}
}

// hasOptions reports whether x has an option of the request other than its limit.
func (x *details) hasOptions() bool {
	hasTimes := x.ttl != 0 || x.cooldown != 0
	hasDescription := len(x.value) > 0 || x.where != ""
	involvesOthers := x.keys != nil || x.under != 0
	return hasTimes || hasDescription || involvesOthers
}

// hasGrantState reports whether x has a field that only a grant or a cooldown can have.
func (x *extras) hasGrantState() bool {
	hasMoved := x.adopted || !x.origin.IsZero() || !x.nonce.IsZero()
	return hasMoved || x.timer != timer{}
}

// hasOnlyText reports whether all fields of x except text are empty.
func (x *extras) hasOnlyText() bool { return x.limit == 0 && !x.hasOptions() && !x.hasGrantState() }

// hasOnlyLimit reports whether all fields of x except limit are empty.
func (x *extras) hasOnlyLimit() bool { return x.text == "" && !x.hasOptions() && !x.hasGrantState() }

// extrasCache lets requests share extras that hold only the same limit, because extras take more
// memory than the rest of a request. It caches the last value.
type extrasCache struct{ last *extras }

// intern returns x, or equal extras that other requests share.
func (s *extrasCache) intern(x *extras) *extras {
	if x == nil || !x.hasOnlyLimit() {
		return x
	}
	if s.last == nil || s.last.limit != x.limit {
		s.last = x
	}
	return s.last
}

// A timer is the remaining time of a detached grant or a cooldown. The leader measures the time.
type timer struct {
	ends     int64  // the value of state.elapsed at which no time is left
	armed    uint64 // index of the entry that last started the timer; 0 if it is not running
	revision uint64 // revision of the last OpSetTimeLimit
	byHandle bool   // Extend has set the time, so the process that took the grant does not know it
}

// A lock is the record of a key that is held or waited for. An idle key has no record.
type lock struct {
	gen     uint64 // see machine.gen
	key     string
	session uint64 // the exclusive holder's session, or 0; other holders are in trees.holds
	seq     uint64 // the exclusive holder's sequence number
	waiters uint32 // requests in its queue
	wanted  uint32 // multi-key waiters that name the key, in any queue
	forces  uint16 // requests that have revoked grants of the key and wait for their end
	gaveUp  uint16 // volatile: see contended.go
	holders uint32 // includes the exclusive holder and cooldowns
	used    uint32 // semaphore units in use
	// limit is the semaphore limit of some request so far, or 0 for a lock. Replicas agree only on its
	// kind; see isSameKind.
	limit uint32
	mode  wire.Mode // mode of the holders, if there are any

	lane *btree.BTreeG[waiter] // the multi-key waiters in its queue, or nil; see lane.go
}

// isAwaited reports whether any request waits for l, or for the end of one of its grants.
func (l *lock) isAwaited() bool { return l.waiters > 0 || l.wanted > 0 || l.forces > 0 }

func (l *lock) idle() bool { return l.holders == 0 && !l.isAwaited() }

// fits reports whether r is compatible with the holders of l. It ignores waiters.
func (l *lock) fits(r *request) bool {
	switch {
	case l.holders == 0:
		return true
	case r.mode == wire.Shared:
		return l.mode == wire.Shared
	case r.mode == wire.Units:
		return uint64(l.used)+uint64(r.weight) <= uint64(r.limit())
	}
	return false
}

// A session is the record of one process that uses locks.
type session struct {
	gen      uint64 // see machine.gen
	id       uint64
	next     uint64              // the greatest sequence number seen, plus one
	renewed  uint64              // index of the last entry that created it or resent its Create
	owner    *wire.CreateSession // as received; never changes
	requests uint32              // live requests
	revoked  uint32              // revoked grants
	gaps     uint32              // number of its ranges in trees.gaps
	end      endReason           // set only in trees.ended
}

// An endReason is the reason why a session has ended.
type endReason uint8

const (
	closed  endReason = 1 // the process closed the session
	lost    endReason = 2 // the process reported the session as lost
	expired endReason = 3 // its TTL ran out, or the process is proven dead
)

// A gap is a range of unseen sequence numbers below session.next. Their requests may still arrive.
type gap struct{ session, from, to uint64 }

// An indexEntry refers to a request at one of its keys. The field at is a ticket in the
// queues, and a rank among the holders.
type indexEntry struct {
	key          string
	at           uint64
	session, seq uint64
}

// A force is an index entry for a request that has revoked grants of key. The request waits for the
// end of grants up to fence.
type force struct {
	key           string
	fence, ticket uint64
	session, seq  uint64
}

// A fenceRange selects the grants of a key with fences in [from, to].
type fenceRange struct {
	key      string
	from, to uint64
}

// A child is an index entry for a nested request: a waiter or holder that was made under the lock
// of another request of its session, the parent.
type child struct{ session, under, seq uint64 }

// A skippedRange holds the fences in (from, to], which RaiseFences skipped. No grant has them.
type skippedRange struct{ from, to uint64 }

// A move is an index entry for a grant that no longer belongs to the request that first got it.
type move struct {
	from         wire.Origin
	session, seq uint64 // the request that has the grant now
}

// A keyCount is a number of requests at a key.
type keyCount struct {
	key string
	n   int
}

// byCount puts the greatest count first.
func byCount(a, b keyCount) int { return cmp.Or(b.n-a.n, strings.Compare(a.key, b.key)) }

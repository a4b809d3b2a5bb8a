package simulation_test

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/godistlock/distlock"
)

// history records the workers' observations and checks each grant at once. When Lock returns, the
// previous holder must have called Unlock, or its Done must already be closed. The fence must
// exceed all earlier fences. At the end, Porcupine checks that the grants and the results of
// CheckFence and Locks are linearizable, for each key that has only had exclusive locks.
type history struct {
	w *world

	mu       sync.Mutex // guards the fields below
	moment   int64      // a logical clock that orders the events within one instant of virtual time
	holds    map[string][]*hold
	last     map[string]*hold // the hold with the greatest fence, by key
	fences   map[distlock.Fence]*hold
	floor    distlock.Fence   // the greatest fence seen
	isPaused map[int]bool     // by member: its process is paused now
	forcing  map[string]int   // ForceUnlock calls in progress
	forced   map[string]int64 // when the last ForceUnlock ended; neverReturned if unknown
	ops      map[string][]porcupine.Operation
	mixed    map[string]bool // the key has had a grant that virtualModel does not know
	grants   int
	lost     int // holds that ended by Done and not by Unlock
	expired  int // lost holds that ended with ErrSessionLost

	fencesMayFall bool // see allowFallingFences
}

// claim is what a grant takes of each of its keys. The zero value is an exclusive lock.
type claim struct {
	shared        bool
	weight, limit int  // of a semaphore
	adopted       bool // the grant has moved here with its fence
}

func (c claim) isExclusive() bool { return !c.shared && c.limit == 0 }

// hold is one grant, starting when Lock returns.
type hold struct {
	claim
	member    int
	lock      *distlock.Lock
	done      <-chan struct{}
	at        time.Duration
	callStart int64
	granted   int64
	released  int64          // when Unlock was called; 0 before
	paused    bool           // the process was paused, so only the fence protects the resource
	dead      bool           // the process has crashed
	ends      map[string]int // the index of its end in the ops of each key
}

func (h *hold) String() string {
	return fmt.Sprintf("%q of m%d, fence %d, granted at %s (err %v, released %v, paused %v, dead %v)", h.lock.Keys(), h.member, h.lock.Fence(), h.at, h.lock.Err(), h.released != 0, h.paused, h.dead)
}

// ended reports whether the hold no longer excludes other holders.
func (h *hold) ended() bool {
	return h.released != 0 || h.dead || h.paused || h.isDone()
}

func (h *hold) isDone() bool {
	select {
	case <-h.done:
		return true
	default:
		return false
	}
}

func newHistory(w *world) *history {
	return &history{w: w, holds: map[string][]*hold{}, last: map[string]*hold{}, fences: map[distlock.Fence]*hold{}, isPaused: map[int]bool{},
		forcing: map[string]int{}, forced: map[string]int64{}, ops: map[string][]porcupine.Operation{}, mixed: map[string]bool{}}
}

// callStart records the moment before a call and the greatest fence seen until then.
type callStart struct {
	moment int64
	floor  distlock.Fence
}

// tick advances the logical clock. The caller holds mu.
func (h *history) tick() int64 {
	h.moment++
	return h.moment
}

// beginCall is called before a call whose result goes into the history.
func (h *history) beginCall() callStart {
	h.mu.Lock()
	defer h.mu.Unlock()
	return callStart{h.tick(), h.floor}
}

// granted records and checks an exclusive lock that Lock has just returned.
func (h *history) granted(member int, a callStart, l *distlock.Lock) *hold {
	return h.grantedAs(claim{}, member, a, l)
}

// grantedAs is granted for a lock of any kind.
func (h *history) grantedAs(c claim, member int, a callStart, l *distlock.Lock) *hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := &hold{
		claim: c, member: member, lock: l, done: l.Done(), at: time.Since(h.w.began),
		callStart: a.moment, granted: h.tick(), paused: h.isPaused[member], ends: map[string]int{},
	}
	h.grants++
	for _, key := range l.Keys() {
		if !n.isDone() { // a slow process may get a lock that is lost already
			h.checkHoldersLocked(key, n)
		}
		h.mixed[key] = h.mixed[key] || c != claim{}
	}
	if !c.adopted && !h.fencesMayFall {
		h.checkFenceLocked(a, n)
		h.addOperationsLocked(n)
	}
	return n
}

// checkHoldersLocked checks that n can hold key beside the present holders, and adds n to them.
func (h *history) checkHoldersLocked(key string, n *hold) {
	living := h.holds[key][:0]
	for _, o := range h.holds[key] {
		if o.ended() {
			continue
		}
		living = append(living, o)
		if o.isExclusive() || n.isExclusive() {
			h.w.t.Errorf("a key has two holders at %s: %v and %v", n.at, o, n)
		}
	}
	h.holds[key] = append(living, n)
	h.checkUnits(n.at, h.holds[key])
}

// checkUnits checks that each of holders fits into its own limit, beside the older ones. Grants may
// be recorded in any order, so the fences give their age.
func (h *history) checkUnits(at time.Duration, holders []*hold) {
	byAge := func(a, b *hold) int { return cmp.Compare(a.lock.Fence(), b.lock.Fence()) }
	units := 0
	for _, n := range slices.SortedFunc(slices.Values(holders), byAge) {
		units += n.weight
		if units > n.limit {
			h.w.t.Errorf("a semaphore is over its limit at %s: %d of %d units in %v", at, units, n.limit, holders)
		}
	}
}

// checkFenceLocked checks that the fence of n is new, and above those of the earlier grants.
func (h *history) checkFenceLocked(a callStart, n *hold) {
	fence := n.lock.Fence()
	if twice := h.fences[fence]; twice != nil {
		h.w.t.Errorf("a fence was given twice: %v and %v", twice, n)
	}
	h.fences[fence] = n
	if fence <= a.floor {
		h.w.t.Errorf("fence %d was asked for when %d had been given: %v", fence, a.floor, n)
	}
	h.floor = max(h.floor, fence)
	for _, key := range n.lock.Keys() {
		last := h.last[key]
		if last == nil || fence > last.lock.Fence() {
			h.last[key] = n
			continue
		}
		// Later grants may be recorded first if n is already lost, or holds the key beside them.
		excludeEachOther := n.isExclusive() || last.isExclusive()
		if excludeEachOther && !n.isDone() && !n.paused {
			h.w.t.Errorf("fence not above that of the grant before: %v and %v", last, n)
		}
	}
}

// addOperationsLocked adds the grant n and its end, which may come at any later time.
func (h *history) addOperationsLocked(n *hold) {
	fence, endsFrom := n.lock.Fence(), n.granted
	if n.isDone() { // it has ended before Lock returned
		endsFrom = n.callStart
	}
	for _, key := range n.lock.Keys() {
		h.ops[key] = append(h.ops[key], porcupine.Operation{Input: virtualEvent{kind: evGrant, fence: fence}, Call: n.callStart, Return: n.granted})
		n.ends[key] = len(h.ops[key])
		h.ops[key] = append(h.ops[key], porcupine.Operation{Input: virtualEvent{kind: evEnd, fence: fence}, Call: endsFrom, Return: neverReturned})
	}
}

// allowFallingFences ends the checks of fences. For later grants, the history checks only who holds
// a key at the same time. Porcupine gets no further operation, because its model of a lock orders
// the grants by their fences.
func (h *history) allowFallingFences() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fencesMayFall = true
}

// downgrading is called before Downgrade.
func (h *history) downgrading(n *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n.shared, h.mixed[n.lock.Key()] = true, true
}

// neverReturned is later than every moment of the logical clock.
const neverReturned = int64(1<<62 - 1)

// releasing is called before Unlock, unless Done is closed already.
func (h *history) releasing(n *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n.released = h.tick()
}

// released records the result of Unlock.
func (h *history) released(n *hold, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		return
	}
	now := h.tick()
	forced := slices.ContainsFunc(n.lock.Keys(), func(key string) bool { return h.wasForcedLocked(key, n) })
	for key, end := range n.ends {
		op := &h.ops[key][end]
		op.Return = now
		if !forced { // a ForceUnlock may have ended the grant before Unlock was called
			op.Call = n.released
		}
	}
}

// wasForcedLocked reports whether a ForceUnlock of key may have revoked n.
func (h *history) wasForcedLocked(key string, n *hold) bool {
	return h.forcing[key] > 0 || h.forced[key] >= n.granted
}

// beginForce is called before ForceUnlock. CheckFence may report a forced grant as stale before its
// holder knows.
func (h *history) beginForce(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forcing[key]++
}

// endForce records the result of ForceUnlock. known is false if the call may still take effect.
func (h *history) endForce(key string, known bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forcing[key]--
	h.forced[key] = max(h.forced[key], h.tick())
	if !known {
		h.forced[key] = neverReturned
	}
}

// wasLost counts a hold whose Done closed without Unlock.
func (h *history) wasLost(expired bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lost++
	if expired {
		h.expired++
	}
}

// read records a reply that key is held with this fence. Fence 0 means that no recorded grant holds
// it.
func (h *history) read(a callStart, key string, fence distlock.Fence) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fencesMayFall {
		return
	}
	h.ops[key] = append(h.ops[key], porcupine.Operation{Input: virtualEvent{kind: evRead, fence: fence}, Call: a.moment, Return: h.tick()})
}

// stale records a reply that the grant with this fence is not held.
func (h *history) stale(a callStart, key string, fence distlock.Fence) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.fences[fence]
	if h.fencesMayFall || slices.ContainsFunc(n.lock.Keys(), func(key string) bool { return h.wasForcedLocked(key, n) }) {
		return // a revoked grant is stale at once, but stays listed until its holder releases it
	}
	h.ops[key] = append(h.ops[key], porcupine.Operation{Input: virtualEvent{kind: evStale, fence: fence}, Call: a.moment, Return: h.tick()})
}

// latestFence returns the latest recorded fence of key, or 0.
func (h *history) latestFence(key string) distlock.Fence {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.last[key]; l != nil {
		return l.lock.Fence()
	}
	return 0
}

// holder returns a hold of key that has not ended, and otherwise nil.
func (h *history) holder(key string) *hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range h.holds[key] {
		if !n.ended() {
			return n
		}
	}
	return nil
}

// crashed ends all holds of a member.
func (h *history) crashed(member int) {
	h.each(member, func(n *hold) { n.dead = true })
}

// setPaused records that a pause of a member begins or ends. A hold that has met a pause no longer
// excludes other holders, because a paused process cannot close Done in time.
func (h *history) setPaused(member int, on bool) {
	h.each(member, func(n *hold) { n.paused = true })
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isPaused[member] = on
}

// each calls f for each hold of a member that may not have ended.
func (h *history) each(member int, f func(*hold)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, holds := range h.holds {
		for _, n := range holds {
			if n.member == member {
				f(n)
			}
		}
	}
}

type eventKind int

const (
	evGrant eventKind = iota
	evEnd
	evRead  // exactly this fence is held; 0: no grant that was seen
	evStale // this fence is not held
)

type virtualEvent struct {
	kind   eventKind
	fence  distlock.Fence
	number int // position of the grant among the key's grants in fence order, from 1
}

// virtualState is the state of a key: its current or last grant.
type virtualState struct {
	last  int
	fence distlock.Fence // 0: not held
}

// virtualModel models one lock. All observed grants are known in advance, so the next grant must
// have the lowest remaining fence. This keeps Porcupine's search short.
var virtualModel = porcupine.Model{
	Init: func() any { return virtualState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, e := state.(virtualState), input.(virtualEvent)
		switch e.kind {
		case evGrant:
			return s.fence == 0 && e.number == s.last+1, virtualState{last: e.number, fence: e.fence}
		case evEnd:
			return s.fence == e.fence, virtualState{last: s.last}
		case evStale:
			return s.fence != e.fence, s
		}
		return s.fence == e.fence, s
	},
}

// check verifies that the complete history is linearizable. Call it after the load has ended.
func (h *history) check() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, ops := range h.ops {
		ops = h.numbered(ops)
		if h.mixed[key] || porcupine.CheckOperations(virtualModel, ops) {
			continue
		}
		h.w.t.Errorf("no order of the %d grants, ends and answers about %q makes sense", len(ops), key)
		for i, op := range ops { // find the reply that does not fit
			if e := op.Input.(virtualEvent); e.kind >= evRead && porcupine.CheckOperations(virtualModel, slices.Delete(slices.Clone(ops), i, i+1)) {
				h.w.t.Logf("without %v it would", e)
			}
		}
		slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		for _, op := range ops {
			h.w.logs.add(-1, fmt.Sprintf("%q [%d, %d] %v", key, op.Call, op.Return, op.Input))
		}
	}
}

func (e virtualEvent) String() string {
	return fmt.Sprintf("%s %d", [...]string{"grant", "end", "an answer that it is held:", "an answer that it is not held:"}[e.kind], e.fence)
}

// numbered returns ops with the grant numbers that the model needs. A reply may name a grant that
// was cancelled before Lock returned it. Such a fence becomes 0.
func (h *history) numbered(ops []porcupine.Operation) []porcupine.Operation {
	numbers := map[distlock.Fence]int{}
	for _, f := range sortedFences(ops) {
		numbers[f] = len(numbers) + 1
	}
	out := make([]porcupine.Operation, 0, len(ops))
	for _, op := range ops {
		e := op.Input.(virtualEvent)
		e.number = numbers[e.fence]
		if e.number == 0 {
			e.fence = 0
		}
		op.Input = e
		out = append(out, op)
	}
	return out
}

// sortedFences returns the fences of the grants among ops.
func sortedFences(ops []porcupine.Operation) []distlock.Fence {
	var all []distlock.Fence
	for _, op := range ops {
		if e := op.Input.(virtualEvent); e.kind == evGrant {
			all = append(all, e.fence)
		}
	}
	slices.Sort(all)
	return all
}

// count returns the number of recorded grants.
func (h *history) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.grants
}

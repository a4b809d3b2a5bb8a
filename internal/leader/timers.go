package leader

import (
	"container/heap"
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Detached grants, which outlive their session, and cooldowns, which keep a released key
// unavailable, end after a set time. The state machine has no clock, and the clocks of two leaders
// cannot be compared. So the leader counts each timer down and commits what is left, and the next
// leader continues from there. A timer may thus end late, but not early.
//
// The leader commits time in two ways. Each entry carries the time since the previous one, which
// shortens all timers (see stopwatch). And raftfsm.UpdateTimers sets or ends single timers.

const (
	// saveInterval is the longest time without an entry while timers run, and so the most that the
	// crash of a leader takes from the stopwatch. Renewals usually cause entries more often.
	saveInterval = 15 * time.Second

	// timerUpdates is how often the leader commits the remaining time of each single timer. An old
	// version of the library, which ignores raftfsm.PassTime, continues from this value. The update
	// also makes up for the time in which the stopwatch stood still.
	timerUpdates = 8
	// minUpdateGap is the least time between two updates of a timer. More updates would gain nothing,
	// because an election delays the timer for longer.
	minUpdateGap = 100 * time.Millisecond
	// updateGrid is the time between two commits with updates of long timers.
	updateGrid = 5 * time.Second
	// minGridGap is the least gap between updates for which a timer counts as long. Rounding down to
	// updateGrid then costs the timer at most one more update.
	minGridGap = (timerUpdates + 1) * updateGrid
)

// timersPerOp is how many timer updates cost as much as one operation.
const timersPerOp = 16

// timers runs the timers of detached grants and cooldowns on Go's monotonic clock. They are in a
// heap, so only due timers cost processor time. Term.mu guards all fields.
type timers struct {
	began time.Time     // the origin of all offsets
	saved time.Duration // when takeSave last returned true
	byID  map[uint64]*runningTimer
	heap  timerHeap
}

// runningTimer is one timer. It starts only after its entry was applied, so it never underestimates
// the remaining time.
type runningTimer struct {
	raftfsm.Timer               // the value at the start
	began         time.Duration // offset from timers.began
	next          time.Duration // when the next update is due
	at            int           // index in the heap
}

// timerHeap implements heap.Interface, ordered by next.
type timerHeap []*runningTimer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool { return h[i].next < h[j].next }

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push adds a *runningTimer.
func (h *timerHeap) Push(x any) {
	t := x.(*runningTimer)
	t.at = len(*h)
	*h = append(*h, t)
}

// Pop removes the last element.
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return t
}

// deadline returns when the timer expires.
func (t *runningTimer) deadline() time.Duration { return t.began + ms(t.Left) }

// left returns the remaining milliseconds, rounded up. It returns 0 only after the deadline.
func (t *runningTimer) left(now time.Duration) int64 {
	return int64(max(0, t.deadline()-now+time.Millisecond-1) / time.Millisecond)
}

// plan schedules the next update. For a long timer it rounds the time down, so that timers that
// began at different times share their commits.
func (t *runningTimer) plan(now time.Duration) {
	gap := max(ms(t.Left)/timerUpdates, minUpdateGap)
	next := now + gap
	if gap >= minGridGap {
		next = next.Truncate(updateGrid)
	}
	t.next = min(t.deadline(), next)
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// apply starts and stops the timers of r. It reports whether the next update is now due sooner.
//
// If an entry both stops and sets a timer of one fence, the result does not give the order. The
// timer then counts as set. That is safe, because the state machine ignores updates of unknown
// timers.
func (s *timers) apply(r *raftfsm.Result, now time.Time) (sooner bool) {
	for _, fence := range r.Disarmed {
		s.stop(fence)
	}
	for _, t := range r.Armed {
		s.stop(t.Fence)
		isNext := s.start(t, now)
		sooner = sooner || isNext
	}
	return sooner
}

// start starts t and reports whether t is the next timer to become due.
func (s *timers) start(t raftfsm.Timer, now time.Time) bool {
	if s.byID == nil {
		s.byID = make(map[uint64]*runningTimer)
	}
	began := now.Sub(s.began)
	x := &runningTimer{Timer: t, began: began}
	x.plan(began)
	s.byID[t.Fence] = x
	heap.Push(&s.heap, x)
	return x.at == 0
}

func (s *timers) stop(fence uint64) {
	if t := s.byID[fence]; t != nil {
		delete(s.byID, fence)
		heap.Remove(&s.heap, t.at)
	}
	if len(s.byID) == 0 { // free the memory
		s.byID, s.heap = nil, nil
	}
}

// resume starts a timer of the previous leader, unless this term already knows a newer value.
func (s *timers) resume(t raftfsm.Timer, now time.Time) {
	if old := s.byID[t.Fence]; old != nil {
		restartedSince := old.Armed > t.Armed
		runsAlready := old.Armed == t.Armed && old.left(now.Sub(s.began)) <= t.Left
		if restartedSince || runsAlready {
			return
		}
		s.stop(t.Fence)
	}
	s.start(t, now)
}

// anyRunning reports whether any timer runs.
func (s *timers) anyRunning() bool { return len(s.heap) > 0 }

// takeSave returns true once in each saveInterval, while timers run.
func (s *timers) takeSave(now time.Time) bool {
	at := now.Sub(s.began)
	if !s.anyRunning() || at < s.saved+saveInterval {
		return false
	}
	s.saved = at
	return true
}

// next returns when the next update or save is due, or false if no timer runs.
func (s *timers) next() (time.Time, bool) {
	if !s.anyRunning() {
		return time.Time{}, false
	}
	return s.began.Add(min(s.heap[0].next, s.saved+saveInterval)), true
}

// due returns the due updates that fit into one command, and their cost in bytes. It removes
// expired timers: either the command commits, or the term ends and the next leader resumes them.
func (s *timers) due(now time.Time) (out []raftfsm.Timer, size int) {
	at := now.Sub(s.began)
	for len(s.heap) > 0 && len(out) < raftfsm.MaxTimers && size < maxCommandBytes {
		t := s.heap[0]
		if t.next > at {
			break
		}
		update := t.Timer
		update.Left = t.left(at)
		out = append(out, update)
		size += len(t.Key)
		if update.Left == 0 {
			size += t.Keys * wire.BytesPerOp // each key counts as an operation
			s.stop(t.Fence)
			continue
		}
		t.plan(at)
		heap.Fix(&s.heap, 0)
	}
	return out, size
}

// resumeTimers continues the previous leader's timers from their committed remaining time. It
// releases mu between chunks, so that entries can be applied.
func (t *Term) resumeTimers(view *raftfsm.View) {
	from := time.Now().Add(resumeMargin)
	resume := func(chunk []raftfsm.Timer) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, timer := range chunk {
			t.timers.resume(timer, from)
		}
		t.batch.stopwatch.setRunning(true)
	}
	for chunk := range slices.Chunk(view.Timers(), raftfsm.MaxTimers) {
		resume(chunk)
	}
}

func (t *Term) dueTimers() (timers []raftfsm.Timer, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timers.due(time.Now())
}

// SaveTime commits the time that has passed, so that a handover takes none from the timers. It
// waits for at most slowCommit.
func (t *Term) SaveTime(ctx context.Context) {
	if t.hasTimers() {
		ctx, cancel := context.WithTimeout(ctx, slowCommit)
		defer cancel()
		_ = t.Barrier(ctx) // a failure costs no more than a crash
	}
}

func (t *Term) hasTimers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timers.anyRunning()
}

func (t *Term) takeSave() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timers.takeSave(time.Now())
}

// proposeTimers proposes the updates of all due timers, and an entry for the stopwatch if one is
// due.
func (t *Term) proposeTimers() {
	if t.takeSave() {
		t.batch.add(item{canWait: true, done: func(raftfsm.Reply, error) {}})
	}
	for {
		timers, size := t.dueTimers()
		if len(timers) == 0 {
			return
		}
		t.batch.add(item{
			cmd: raftfsm.UpdateTimers{Term: t.Number, Timers: timers}, size: wire.Cost{Ops: len(timers) / timersPerOp, Bytes: size}, done: func(raftfsm.Reply, error) {},
		})
	}
}

// Extend commits call, and returns its outcome.
func (t *Term) Extend(ctx context.Context, call wire.ExtendCall) (wire.Code, error) {
	t.raiseFormatIf(raftfsm.ExtendVersion, t.ServersRead)
	if t.Format() < raftfsm.ExtendVersion {
		// A deposed leader cannot judge the servers. The barrier makes its caller ask the next one.
		return wire.CodeOldServer, t.Barrier(ctx)
	}
	reply, err := t.Propose(ctx, raftfsm.Extend(call))
	return reply.Code, err
}

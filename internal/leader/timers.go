package leader

import (
	"cmp"
	"container/heap"
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Detached grants, which outlive their session, and cooldowns, which keep a released key
// unavailable, both expire after a set time. The state machine has no clock, and two leaders'
// clocks can't be compared, so the leader counts each timer down and commits the remaining time.
// The next leader continues from there.
//
// Invariant: a timer may expire late, but never early. A leader only starts a timer after applying
// the log entry that set it, rounds the remaining time up, and adds resumeMargin to every timer
// that it inherits. An early expiry would free a detached lock that its holder is still relying on.
//
// The leader commits time in two ways. Each entry carries the time since the previous one, which
// counts against all timers (see stopwatch), and raftfsm.UpdateTimers sets or expires individual
// timers.

const (
	// saveInterval is the longest that the leader goes without an entry while timers are running,
	// which bounds how much elapsed time is lost if it crashes. Renewals usually produce entries more
	// often than that.
	saveInterval = 15 * time.Second

	// timerUpdates is how many times the leader commits an individual timer's remaining time over the
	// timer's life. Unlike raftfsm.PassTime, these updates account for any time during which the
	// stopwatch was paused.
	timerUpdates = 8
	// minUpdateGap is the minimum interval between a timer's updates. More frequent ones would gain
	// nothing, because an election delays the timer by more than this anyway.
	minUpdateGap = 100 * time.Millisecond
	// A long timer's updates are scheduled at multiples of updateGrid, so that the updates of many
	// timers share one commit.
	updateGrid = 5 * time.Second
	// minGridGap decides which timers count as long: if a timer's updates are at least this far apart,
	// their times are rounded down to a multiple of updateGrid. The rounding then costs the timer at
	// most one extra update over its life.
	minGridGap = (timerUpdates + 1) * updateGrid
)

// timersPerOp is how many timer updates cost as much as one operation.
const timersPerOp = 16

// timers runs the timers for detached grants and cooldowns, on Go's monotonic clock. They are kept
// in a heap, so only those that are due cost CPU time. Term.mu guards all fields.
type timers struct {
	began time.Time     // origin of all time offsets in this struct and in runningTimer
	saved time.Duration // when takeSave last returned true
	byID  map[uint64]*runningTimer
	heap  timerHeap
}

// runningTimer counts down one detached grant or cooldown. The countdown only starts after the log
// entry that set the timer has been applied, so it never underestimates the remaining time.
type runningTimer struct {
	raftfsm.Timer               // a copy of the timer as it was when it started
	began         time.Duration // when the timer started, relative to timers.began
	next          time.Duration // when the next update is due
	at            int           // index in the heap
}

// timerHeap implements heap.Interface, ordering timers by when their next update is due.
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

// plan schedules the next commit of the timer's remaining time. For a long timer it rounds down to
// a multiple of updateGrid, so that timers that began at different times share their commits.
func (t *runningTimer) plan(now time.Duration) {
	gap := max(ms(t.Left)/timerUpdates, minUpdateGap)
	next := now + gap
	if gap >= minGridGap {
		next = next.Truncate(updateGrid)
	}
	t.next = min(t.deadline(), next)
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// apply starts and stops the timers that a log entry set or cancelled. It reports whether the next
// timer update is now due sooner.
//
// If one entry both cancels and sets the same timer, the result doesn't show which came first, so
// we treat the timer as set. That is safe, because the state machine ignores updates to unknown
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

// start starts a timer, and reports whether it needs an update before any other timer does.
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

// resume starts a timer inherited from the previous leader, unless this term already has a newer
// value for it.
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

func (s *timers) anyRunning() bool { return len(s.heap) > 0 }

// takeSave reports whether the caller should commit the elapsed time now. It returns true at most
// once per saveInterval, and only while timers are running.
func (s *timers) takeSave(now time.Time) bool {
	at := now.Sub(s.began)
	if !s.anyRunning() || at < s.saved+saveInterval {
		return false
	}
	s.saved = at
	return true
}

// next returns when the leader must next commit a timer update or the elapsed time. It returns
// false if no timer is running.
func (s *timers) next() (time.Time, bool) {
	if !s.anyRunning() {
		return time.Time{}, false
	}
	return s.began.Add(min(s.heap[0].next, s.saved+saveInterval)), true
}

// due returns the timer updates that are due, up to the limit of one command, and their cost in
// bytes. It removes expired timers right away. That is safe because either the command commits, or
// the term ends and the next leader resumes those timers.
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
			size += t.Keys * wire.BytesPerOp // freeing a key costs as much as an operation
			s.stop(t.Fence)
			continue
		}
		t.plan(at)
		heap.Fix(&s.heap, 0)
	}
	return out, size
}

// resumeTimers continues the previous leader's timers from their committed remaining time. It works
// in chunks and releases t.mu between them, so that log entries can be applied meanwhile.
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

// SaveTime commits the time that has passed since the last log entry, so that a leadership transfer
// doesn't prolong the timers of detached grants and cooldowns. It waits for at most slowCommit.
func (t *Term) SaveTime(ctx context.Context) {
	if t.hasTimers() {
		ctx, cancel := context.WithTimeout(ctx, slowCommit)
		defer cancel()
		_ = t.Barrier(ctx) // on failure, timers run late, just as after a crash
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

// proposeTimers proposes the updates of all due timers. Once per saveInterval while timers are
// running, it also proposes an empty entry, which commits the elapsed time.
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

// MayYetRestore reports whether the lock with handle h could still be restored from an earlier
// cluster. That is possible until the first grant.
func (t *Term) MayYetRestore(h wire.Handle) bool {
	v := t.View()
	return v.IsNew() && !v.HasStandIn(h.Fence)
}

// AwaitRestoreOf blocks while MayYetRestore is true.
func (t *Term) AwaitRestoreOf(ctx context.Context, h wire.Handle) error {
	for t.MayYetRestore(h) {
		if err := base.Sleep(ctx, base.PollInterval, t.done); err != nil || t.HasEnded() {
			return cmp.Or(err, ErrNotLeader)
		}
	}
	return nil
}

// BeginExtend proposes the extension of a detached lock. The returned function waits for the
// commit, and returns the result code.
func (t *Term) BeginExtend(call wire.ExtendCall) (finish func(context.Context) (wire.Code, error)) {
	answered := t.enqueue(item{cmd: raftfsm.Extend{Handle: call.Handle, Time: call.Time}})
	return func(ctx context.Context) (wire.Code, error) {
		reply, err := t.await(ctx, answered)
		return reply.Code, err
	}
}

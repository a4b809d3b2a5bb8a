package session

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// maxLost bounds the lost locks that wait for a slow observer. It is the number of locks that one
	// session can hold. The observer misses further ones, but the metrics still count them.
	maxLost = 1 << 20

	// flushTimeout limits how long a stopping Cluster waits for a slow observer. The documentation of
	// distlock.Observer promises this value.
	flushTimeout = time.Second
)

// Observer receives Calls. Its methods never run with a mutex held.
type Observer interface {
	Waited(context.Context, *Call)
	Held(context.Context, *Call)
}

type subscription struct {
	Observer
	stopped atomic.Bool
}

// Observers reports lock calls to the observers of a process, and counts the failed calls. It is
// safe for concurrent use. The zero value has no observer.
//
// While there is an observer, each lock call has a Call:
//
//  1. The root package creates the Call with Begin.
//  2. The Manager fills in the blocking holder and the grant.
//  3. The root package calls End, which runs the functions Waited.
//  4. When Done closes, the Manager calls Call.ended under its mutex. So the functions Held run
//     later: in Call.afterUnlock, or for a lost lock on the goroutine of Observers.
type Observers struct {
	Logger  *slog.Logger  // receives the panics of observers; may be nil; set before the first use
	Spawner *base.Spawner // set before the first use

	entries  atomic.Pointer[[]*subscription] // nil if empty; replaced with mu held, and never modified
	failures [len(failureReasons)]atomic.Uint64

	mu      sync.Mutex    // guards the fields below
	lost    []*Call       // wait for reportLost
	flushed chan struct{} // closed when reportLost returns; nil while it does not run
}

// Add reports the lock calls that begin from now on to observer, until stop is called.
func (o *Observers) Add(observer Observer) (stop func()) {
	e := &subscription{Observer: observer}
	o.update(e)
	return func() {
		e.stopped.Store(true)
		o.update()
	}
}

// update appends entries and removes the stopped ones.
func (o *Observers) update(entries ...*subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old := o.entries.Load(); old != nil {
		entries = slices.Concat(*old, entries)
	}
	entries = slices.DeleteFunc(entries, func(e *subscription) bool { return e.stopped.Load() })
	if len(entries) > 0 {
		o.entries.Store(&entries)
	} else {
		o.entries.Store(nil)
	}
}

// Begin returns the Call for a lock call that begins now, or nil if there is no observer.
func (o *Observers) Begin(ctx context.Context, keys ...string) *Call {
	entries := o.entries.Load()
	if entries == nil {
		return nil
	}
	c := &Call{Began: time.Now(), ctx: ctx, observers: o, entries: entries}
	c.Keys = append(c.oneKey[:0], keys...)
	return c
}

// End reports the result of a lock call. c is the result of Begin. err is a pointer, so that the
// caller can defer End.
func (o *Observers) End(c *Call, err *error) {
	if *err != nil {
		countReason(o.failures[:], failureReasons[:], *err)
	}
	if c == nil || *err == nil && c.Fence == 0 { // a call without a result has panicked
		return
	}
	c.Waited = time.Since(c.Began)
	c.Err = *err
	c.report(Observer.Waited)
	if !c.state.CompareAndSwap(callWaiting, callReturned) { // the lock is already lost
		c.report(Observer.Held)
	}
}

// Failures returns the number of failed lock calls for every reason.
func (o *Observers) Failures() []metrics.Count { return reasonCounts(o.failures[:], failureReasons[:]) }

func (o *Observers) queueLost(c *Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.lost) < maxLost {
		o.lost = append(o.lost, c)
	}
	if o.flushed == nil {
		o.flushed = make(chan struct{})
		o.Spawner.Go(o.reportLost) // ends when the queue is empty; Flush waits for it
	}
}

func (o *Observers) reportLost() {
	c := o.nextLost()
	defer func() {
		if c != nil { // an observer has called runtime.Goexit
			o.Spawner.Go(o.reportLost) // replaces this goroutine; Flush waits for it
		}
	}()
	for ; c != nil; c = o.nextLost() {
		c.report(Observer.Held)
	}
}

// nextLost removes the first Call from the queue. After a nil result, reportLost must return.
func (o *Observers) nextLost() *Call {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.lost) == 0 {
		close(o.flushed)
		o.lost, o.flushed = nil, nil
		return nil
	}
	c := o.lost[0]
	o.lost[0] = nil
	o.lost = o.lost[1:]
	return c
}

// Flush waits until all lost locks are reported, at most for flushTimeout.
func (o *Observers) Flush() {
	o.mu.Lock()
	flushed := o.flushed
	o.mu.Unlock()
	if flushed == nil {
		return
	}
	select {
	case <-flushed:
	case <-time.After(flushTimeout):
	}
}

// Call describes one lock call and its grant.
type Call struct {
	// These fields are complete when Observer.Waited runs.
	Keys   []string
	Began  time.Time
	Waited time.Duration
	Fence  uint64
	Err    error
	Behind string // the process that blocked the request, or ""
	Mode   wire.Mode

	state atomic.Int32

	// Only Observer.Held may read these fields.
	Held   time.Duration
	Reason error // why Done is closed

	ctx       context.Context
	observers *Observers
	entries   *[]*subscription // the observers when the call began
	oneKey    [1]string        // saves an allocation for Keys
}

// The states of a Call ensure that Held runs once, and after Waited has returned.
const (
	callWaiting  = iota // Waited has not returned
	callReturned        // the caller has the result
	callUnlocked        // afterUnlock must run Held
	callEnded
)

// ended records that Done is closed. It does not block. If byUnlock is true, the caller must call
// afterUnlock when it holds no mutex.
func (c *Call) ended(held time.Duration, reason error, byUnlock bool) {
	c.Held = held
	c.Reason = reason
	if byUnlock {
		c.state.Store(callUnlocked)
		return
	}
	if before := c.state.Swap(callEnded); before == callReturned { // otherwise End runs Held
		c.observers.queueLost(c)
	}
}

// afterUnlock runs the functions Held, unless the lock was lost or is already reported. It does
// nothing if c is nil.
func (c *Call) afterUnlock() {
	if c == nil {
		return
	}
	if c.state.CompareAndSwap(callUnlocked, callEnded) {
		c.report(Observer.Held)
	}
}

func (c *Call) report(to func(Observer, context.Context, *Call)) {
	for _, e := range *c.entries {
		if !e.stopped.Load() {
			c.reportTo(e.Observer, to)
		}
	}
}

// reportTo recovers from a panic, which would leak the lock or end the process.
func (c *Call) reportTo(o Observer, to func(Observer, context.Context, *Call)) {
	defer func() {
		if p := recover(); p != nil && c.observers.Logger != nil {
			c.observers.Logger.Error("an observer panicked: locks are not affected; fix the Observer, using the stack trace in the error",
				"error", fmt.Sprintf("%v\n%s", p, debug.Stack()))
		}
	}()
	to(o, c.ctx, c)
}

// blockingHolder returns the process that blocks the request of o, or "". Only observers see the
// result, and no decision depends on it.
//
// The name is in Outcome.Holder, except in two older formats that have it only in the text. One is
// the message of a leader below wire.HolderRevision. The other is a stored failure, which answers
// the resend of a TryLock: all released formats of a snapshot store only its text.
func blockingHolder(o *wire.Outcome) string {
	if o.Holder != "" {
		return o.Holder
	}
	return holderInText(o.Text)
}

// holderInText returns the process that the text of an outcome names, or "".
func holderInText(text string) string {
	rest, ok := strings.CutPrefix(wire.WithoutKey(text), "held by ")
	if !ok {
		return ""
	}
	quoted, _ := strconv.QuotedPrefix(rest)
	name, _ := strconv.Unquote(quoted) // "" if the text was truncated
	return name
}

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
	// maxLost bounds the queue of lost locks waiting to be reported to a slow observer. It equals the
	// number of locks that one session can hold. The observer misses any beyond that, but the metrics
	// still count them.
	maxLost = 1 << 20

	// flushTimeout limits how long a stopping Cluster waits for a slow observer. The documentation of
	// distlock.Observer states this value, so keep the two in sync.
	flushTimeout = time.Second
)

// Observer is notified when a lock call returns (Waited) and when its lock is released or lost
// (Held). Its methods never run with a mutex held.
type Observer interface {
	Waited(context.Context, *Call)
	Held(context.Context, *Call)
}

type subscription struct {
	Observer
	stopped atomic.Bool
}

// Observers reports lock calls to a process's observers, and counts failed calls. It is safe for
// concurrent use. The zero value has no observers.
//
// While any observer is registered, each lock call has a Call:
//
//  1. The root package creates the Call with Begin.
//  2. The Manager fills in the blocking holder and the grant.
//  3. The root package calls End, which runs the Waited callbacks.
//  4. When Done closes, the Manager calls Call.ended. It holds its mutex at that point, so the
//     Held callbacks run later: in Call.afterUnlock, or in reportLost for a lost lock.
type Observers struct {
	Logger  *slog.Logger  // logs observer panics; may be nil; set before first use
	Spawner *base.Spawner // set before the first use

	entries  atomic.Pointer[[]*subscription] // the observers, or nil; copy-on-write under mu
	failures [len(failureReasons)]atomic.Uint64

	mu      sync.Mutex    // guards the fields below
	lost    []*Call       // lost locks that reportLost has yet to report
	flushed chan struct{} // closed when reportLost returns; nil while it isn't running
}

// Add reports all subsequent lock calls to observer, until stop is called.
func (o *Observers) Add(observer Observer) (stop func()) {
	e := &subscription{Observer: observer}
	o.update(e)
	return func() {
		e.stopped.Store(true)
		o.update()
	}
}

// update adds the given subscriptions, and removes those that were stopped.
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

// End reports the result of a lock call, given the Call that Begin returned. It takes a pointer to
// the error, so that the caller can defer End.
func (o *Observers) End(c *Call, err *error) {
	if *err != nil {
		countReason(o.failures[:], failureReasons[:], *err)
	}
	if c == nil || *err == nil && c.Fence == 0 { // neither an error nor a token: the call panicked
		return
	}
	c.Waited = time.Since(c.Began)
	c.Err = *err
	c.report(Observer.Waited)
	if !c.state.CompareAndSwap(callWaiting, callReturned) { // the lock is already lost
		c.report(Observer.Held)
	}
}

// Failures returns the number of failed lock calls, by reason.
func (o *Observers) Failures() []metrics.Count { return reasonCounts(o.failures[:], failureReasons[:]) }

func (o *Observers) queueLost(c *Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.lost) < maxLost {
		o.lost = append(o.lost, c)
	}
	if o.flushed == nil {
		o.flushed = make(chan struct{})
		o.Spawner.Go(o.reportLost) // exits when the queue is empty; Flush waits for it
	}
}

func (o *Observers) reportLost() {
	c := o.nextLost()
	defer func() {
		if c != nil { // an observer called runtime.Goexit
			o.Spawner.Go(o.reportLost) // continue in a new goroutine, which Flush waits for
		}
	}()
	for ; c != nil; c = o.nextLost() {
		c.report(Observer.Held)
	}
}

// nextLost dequeues the next Call. If it returns nil, reportLost must exit.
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

// Flush waits up to flushTimeout for all lost locks to be reported.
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
	IsJob  bool // the request is a job's (see Request.Background)

	state atomic.Int32

	// Only Observer.Held may read these fields.
	Held   time.Duration
	Reason error // why Done is closed

	ctx       context.Context
	observers *Observers
	entries   *[]*subscription // the observers when the call began
	oneKey    [1]string        // saves an allocation for Keys
}

// A Call's state ensures that the Held callbacks run exactly once, and only after the Waited
// callbacks have returned.
const (
	callWaiting  = iota // the Waited callbacks haven't returned yet
	callReturned        // the Waited callbacks have run, and the caller has the result
	callUnlocked        // the lock was released; afterUnlock must run the Held callbacks
	callEnded
)

// ended records that the lock's Done channel is closed. It does not block. If byUnlock is true, the
// caller must call afterUnlock once it has released all mutexes.
func (c *Call) ended(held time.Duration, reason error, byUnlock bool) {
	c.Held = held
	c.Reason = reason
	if byUnlock {
		c.state.Store(callUnlocked)
		return
	}
	// If the Waited callbacks haven't returned yet, End runs the Held callbacks itself.
	if before := c.state.Swap(callEnded); before == callReturned {
		c.observers.queueLost(c)
	}
}

// afterUnlock runs the Held callbacks, unless the lock was lost or has already been reported. It
// does nothing if c is nil.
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

// reportTo runs one observer's callback. It recovers from a panic in the callback, which would
// otherwise leak the lock or crash the process.
func (c *Call) reportTo(o Observer, to func(Observer, context.Context, *Call)) {
	defer func() {
		if p := recover(); p != nil && c.observers.Logger != nil {
			c.observers.Logger.Error("an observer panicked: locks are not affected; fix the Observer, using the stack trace in the error",
				"error", fmt.Sprintf("%v\n%s", p, debug.Stack()))
		}
	}()
	to(o, c.ctx, c)
}

// blockingHolder returns the name of the process that an outcome reports as blocking the request,
// or "". The result is only used for diagnostics.
//
// The name is normally in Outcome.Holder. It has to be parsed from the message if the leader is
// replaying a stored failure in response to a resent TryLock, because snapshots store only that.
func blockingHolder(o *wire.Outcome) string {
	if o.Holder != "" {
		return o.Holder
	}
	return holderInText(o.Text)
}

// holderInText returns the process named in an outcome's message, or "".
func holderInText(text string) string {
	rest, ok := strings.CutPrefix(wire.WithoutKey(text), wire.HeldByText)
	if !ok {
		return ""
	}
	quoted, _ := strconv.QuotedPrefix(rest)
	name, _ := strconv.Unquote(quoted) // "" if the text was truncated
	return name
}

package base

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxExtension caps how much a Lag extends a timeout. Without a cap, a process that was suspended
	// for an hour would then wait hours for a dead leader.
	MaxExtension = 5 * time.Second
	// lagPeriod is the length of a sampling period. The lag is the highest sample in the current and
	// previous periods, so as long as samples keep arriving, each one applies for up to two periods.
	lagPeriod = time.Second
	// busyLatency is the run-queue latency at which a process is considered busy. At that point a
	// message waits longer for a CPU than for the network.
	busyLatency = RoundTrip
)

// Lag measures scheduling lag: how long this process's goroutines wait for a CPU. It is the
// library's only response to overload. A process that is running late itself gives the others more
// time, an idea taken from Lifeguard's "local health" (Dadgar et al., 2018).
//
// A goroutine woken by the network goes to the back of Go's run queue. Every message that a process
// waits for is therefore delayed by the lag, and a timeout is extended by that amount for each hop.
//
// The zero Lag is ready to use and safe for concurrent use. A nil Lag reports no lag.
type Lag struct {
	// Yield, if not nil, replaces runtime.Gosched. Simulations have no real run queue, so they sleep
	// here instead.
	Yield func()

	runQueueLatency atomic.Int64 // how long the latest Measure waited for a CPU, in nanoseconds

	mu                sync.Mutex    // guards the fields below
	began             time.Time     // when the current period began
	current, previous time.Duration // the longest delay in each of the last two periods
	// lateFrom is when the most recent significant delay began. A delay is significant if it is at
	// least half as long as the longest one in the last two periods.
	lateFrom time.Time
}

// Note records how late a timer woke its goroutine, given when it was due. This detects a process
// that was paused, for example by CPU throttling.
func (l *Lag) Note(due time.Time) {
	if l == nil {
		return
	}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.began) >= lagPeriod {
		l.began = now
		l.previous, l.current = l.current, 0
	}
	delay := now.Sub(due)
	l.current = max(l.current, delay)
	if 2*delay >= max(l.current, l.previous) {
		l.lateFrom = due
	}
}

// LateSince reports whether this process suffered a significant scheduling delay that began after
// t. A delay is significant if it is at least half as long as the longest one in the last two
// sampling periods, as of when it was recorded.
func (l *Lag) LateSince(t time.Time) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lateFrom.After(t)
}

// Measure calls Note, then yields to all runnable goroutines and records how long that took. Note
// alone misses CPU-bound goroutines, because Go runs a goroutine woken by a timer ahead of them.
// Call Measure before acting on a timeout, because the goroutine that would read the response may
// still be in the run queue.
func (l *Lag) Measure(due time.Time) {
	if l == nil {
		runtime.Gosched()
		return
	}
	l.Note(due)
	began := time.Now()
	l.yield()
	l.runQueueLatency.Store(int64(time.Since(began)))
	l.Note(began)
}

// Delay yields to all runnable goroutines, then returns how far the current time is past a timer's
// due time. This estimates how long a message that arrived when the timer fired would have waited
// for a CPU. Delay records nothing, so it doesn't extend any timeout.
func (l *Lag) Delay(due time.Time) time.Duration {
	if l == nil {
		return 0
	}
	l.yield()
	return time.Since(due)
}

func (l *Lag) yield() {
	if l.Yield != nil {
		l.Yield()
	} else {
		runtime.Gosched()
	}
}

// Watch calls Measure periodically until ctx is done. It measures more often while the process is
// busy, so that IsBusy turns false soon after the load drops.
func (l *Lag) Watch(ctx context.Context) {
	timer := time.NewTimer(Idle)
	defer timer.Stop()
	for {
		due := NextTick(lagPeriod)
		if l.IsBusy() {
			due = NextTick(PollInterval)
		}
		timer.Reset(time.Until(due))
		select {
		case <-timer.C:
			l.Measure(due)
		case <-ctx.Done():
			return
		}
	}
}

// RunQueueLatency returns how long the latest call to Measure waited for a CPU after yielding to
// the other runnable goroutines.
func (l *Lag) RunQueueLatency() time.Duration {
	if l == nil {
		return 0
	}
	return time.Duration(l.runQueueLatency.Load())
}

// IsBusy reports whether runnable goroutines wait at least busyLatency for a CPU. If so, code that
// handles lock requests should avoid anything that sends it to the back of Go's run queue.
func (l *Lag) IsBusy() bool { return l.RunQueueLatency() >= busyLatency }

// Extension returns how much to extend the timeout of an operation that takes the given number of
// message hops.
func (l *Lag) Extension(hops int) time.Duration {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(time.Duration(hops)*max(l.current, l.previous), MaxExtension)
}

// NextTick returns the next multiple of d on the wall clock. Pollers that align to it wake up
// together, which matters because wake-ups are most of an idle process's cost.
func NextTick(d time.Duration) time.Time {
	now := time.Now()
	return now.Add(now.Truncate(d).Add(d).Sub(now)) // unlike Truncate, Add keeps the monotonic clock
}

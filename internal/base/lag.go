package base

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxExtension bounds the time by which a Lag extends a timeout. Without a bound, a process
	// that was suspended for an hour would afterwards wait for hours for a dead leader.
	MaxExtension = 5 * time.Second
	// lagPeriod is the length of a period of samples. The lag is the greatest sample of the current
	// and the previous period, so a sample counts for up to two periods while further samples arrive.
	lagPeriod = time.Second
	// busyLap is the lap of the run queue from which a process is busy. A message then waits longer
	// for a processor than for the network.
	busyLap = RoundTrip
)

// Lag measures how long a goroutine of this process waits for a processor. It is the library's one
// reaction to overload: a process that is late itself gives the others more time. The idea is the
// "local health" of Lifeguard (Dadgar et al., 2018).
//
// A goroutine that the network wakes goes to the end of Go's run queue. So each message that a
// process waits for costs one lag, and a timeout grows by one lag for each such hop.
//
// The zero Lag is ready for use, and safe for concurrent use. A nil Lag reports no lag.
type Lag struct {
	// Yield, if not nil, replaces runtime.Gosched. A simulation has no run queue, and sleeps here.
	Yield func()

	lap atomic.Int64 // see LapTime

	mu                sync.Mutex    // guards the fields below
	began             time.Time     // when the current period began
	current, previous time.Duration // the greatest delay in each of the last two periods
	lateFrom          time.Time     // when the last delay began that was at least half of the lag
}

// Note records how late a timer has woken its goroutine. That shows a process that was stopped, for
// example by a CPU limit.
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

// LateSince reports whether a delay of at least half the present lag has begun after t.
func (l *Lag) LateSince(t time.Time) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lateFrom.After(t)
}

// Measure calls Note, lets all runnable goroutines run, and records how long that takes. Note alone
// misses busy goroutines, because Go runs a goroutine that a timer has woken before them. Call
// Measure before you act on a timeout, because the goroutine that reads the answer may be one of
// those that wait.
func (l *Lag) Measure(due time.Time) {
	if l == nil {
		runtime.Gosched()
		return
	}
	l.Note(due)
	began := time.Now()
	l.yield()
	l.lap.Store(int64(time.Since(began)))
	l.Note(began)
}

// Delay lets all runnable goroutines run, and returns the time since a timer was due. A message
// that arrived at that moment has waited as long. Delay records nothing, so it extends no
// timeout.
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

// Watch calls Measure regularly until ctx ends. It does so more often in a busy process, so that
// IsBusy is false soon after the load has ended.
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

// LapTime returns how long the latest Measure has waited for the other runnable goroutines.
func (l *Lag) LapTime() time.Duration {
	if l == nil {
		return 0
	}
	return time.Duration(l.lap.Load())
}

// IsBusy reports whether a lap of the run queue takes so long that a goroutine on the path of a
// lock should avoid the end of that queue.
func (l *Lag) IsBusy() bool { return l.LapTime() >= busyLap }

// Extension returns the time by which to extend the timeout of something that takes so many hops.
func (l *Lag) Extension(hops int) time.Duration {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(time.Duration(hops)*max(l.current, l.previous), MaxExtension)
}

// NextTick returns the next multiple of d on the wall clock. Polls that wait for it share their
// wake-ups, which are most of the cost of an idle process.
func NextTick(d time.Duration) time.Time {
	now := time.Now()
	return now.Add(now.Truncate(d).Add(d).Sub(now)) // keeps the monotonic reading
}

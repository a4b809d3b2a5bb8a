package leader

import (
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

const (
	// slowCommit is how long the stopwatch keeps running while an entry waits for its commit. It
	// covers a slow disk and a round trip between continents.
	slowCommit = 500 * time.Millisecond

	// resumeMargin is what a new leader adds to the timers that it resumes: slowCommit, and the
	// rounding to ms. The margin never enters the state, so it does not add up over many leaders.
	resumeMargin = slowCommit + time.Millisecond
)

// A stopwatch measures the time between two entries of a term, on Go's monotonic clock. While
// timers run, each entry begins with that time (raftfsm.PassTime). So the next leader knows what is
// left of all timers, and misses only the time since the last entry.
//
// The state machine thus counts a timer from the proposal of its entry, but the caller counts from
// the commit. The stopwatch keeps that difference below resumeMargin: it stands still while a
// commit is slow.
type stopwatch struct {
	mu       sync.Mutex // guards the fields below
	runs     bool
	measured time.Time     // the end of the time that elapsed covers
	elapsed  time.Duration // not yet part of an entry
	inFlight []time.Time   // when the unfinished entries were proposed, oldest first
}

// setRunning starts or stops the stopwatch.
func (s *stopwatch) setRunning(runs bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.runs = runs
}

// beginEntry records a proposal, and returns the ms that its entry lets pass.
func (s *stopwatch) beginEntry() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.inFlight = append(s.inFlight, s.measured)
	whole := s.elapsed.Milliseconds()
	s.elapsed -= ms(whole)
	return min(whole, wire.MaxTime)
}

// finishEntry records that the oldest entry in flight has its result.
func (s *stopwatch) finishEntry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.inFlight = append(s.inFlight[:0], s.inFlight[1:]...)
}

func (s *stopwatch) measureLocked() {
	now := time.Now()
	passed := now.Sub(s.measured)
	if len(s.inFlight) > 0 {
		untilSlow := s.inFlight[0].Add(slowCommit).Sub(s.measured)
		passed = min(passed, max(0, untilSlow))
	}
	if s.runs {
		s.elapsed += passed
	}
	s.measured = now
}

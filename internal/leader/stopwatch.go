package leader

import (
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

const (
	// slowCommit is the longest that the stopwatch keeps counting while an entry waits to commit. It
	// allows for a slow disk and an intercontinental round trip.
	slowCommit = 500 * time.Millisecond

	// resumeMargin is the extra time that a new leader adds to each timer that it inherits, so that
	// none expires early: slowCommit, plus a millisecond for rounding. The state machine never lets an
	// update increase a timer's remaining time, so the margin doesn't accumulate across leader
	// changes.
	resumeMargin = slowCommit + time.Millisecond
)

// A stopwatch measures the time between a term's entries, on Go's monotonic clock. While any timer
// is running, each entry starts with the elapsed time (raftfsm.PassTime). The next leader therefore
// knows how much is left of every timer, except for the time since the last entry.
//
// Invariant: the state machine never runs a timer down by more than resumeMargin beyond the time
// that has really passed since its commit. The two can differ because the state machine counts from
// when the timer's entry was proposed. We bound the difference by pausing the stopwatch whenever a
// commit takes longer than slowCommit. Otherwise a slow commit followed by a leader change could
// expire a timer early.
type stopwatch struct {
	mu       sync.Mutex // guards the fields below
	runs     bool
	measured time.Time     // when the elapsed field was last brought up to date
	elapsed  time.Duration // time not yet recorded in an entry
	inFlight []time.Time   // when the unfinished entries were proposed, oldest first
}

// setRunning starts or stops the stopwatch.
func (s *stopwatch) setRunning(runs bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.runs = runs
}

// beginEntry records a proposal, and returns the elapsed milliseconds to put in its entry.
func (s *stopwatch) beginEntry() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.inFlight = append(s.inFlight, s.measured)
	whole := s.elapsed.Milliseconds()
	s.elapsed -= ms(whole)
	return min(whole, wire.MaxTime)
}

// finishEntry records that the oldest in-flight entry has committed or failed.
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

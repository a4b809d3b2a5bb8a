package witness

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// callState is what the process has learned from its calls so far.
type callState struct {
	seen record.ObservedRecord
	// results counts the updates to the observed record.
	results uint64
	// upToDate means that the observed record is the current version, as far as this process knows.
	upToDate bool
	// The durations of the last successful load and swap. Swaps often take much longer.
	loadTook, swapTook time.Duration
	// late is closed when any call next updates the observed record, so that a waiting read can use
	// the result of an earlier, slow call. The channel is created on demand.
	late     chan struct{}
	ownNonce uint32 // the nonce of the last heartbeat that we tried to write

	expired int // the number of calls that timed out since the witness last worked

	mayWrite        bool          // write access is proven: a swap returned no error
	longestTakeover time.Duration // the largest Timeout + GracePeriod seen in a record

	loadErr error // the last call's error, if that call was a failed Load
	swapErr error // the last Swap's error; cleared once we have evidence that swaps work
	// cause is the last error that the store returned since calls started failing. It is more
	// informative than our own timeout error, but may arrive much later.
	cause   error
	repeats base.LogLimiter
	warned  bool // a failure was logged, but the recovery hasn't been yet
}

func (s *callState) failure() error {
	if s.loadErr != nil {
		return s.loadErr
	}
	return s.swapErr
}

// planCall implements newCall. The call's limits depend on how long earlier calls took.
func (st *state) planCall(ctx context.Context, kind callKind, f record.Facts, leaseLeft time.Duration) (_ *call, nextResult <-chan struct{}) {
	isSwap := kind == swapCall
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.calls.late == nil {
		st.calls.late = make(chan struct{})
	}
	took := st.calls.loadTook
	if isSwap {
		took = max(took, st.calls.swapTook)
	}
	c := &call{
		isSwap: isSwap, began: time.Now(), results: st.calls.results, before: f.Membership, ended: make(chan error, 1),
		limits: record.CallLimits(st.config.WitnessTimeout, took, leaseLeft), mayOverlap: f.MayOverlap(), pending: true,
		ackedBeat: st.lostWrites.ackedBeat,
	}
	if !c.mayOverlap {
		c.limits = c.limits.Single(st.calls.expired)
	}
	c.ctx, c.cancel = context.WithTimeout(ctx, c.limits.Lifetime)
	return c, st.calls.late
}

// collectRunning returns the calls in l that are still running, and counts those that timed out.
func (st *state) collectRunning(l *callList) []*call {
	st.mu.Lock()
	defer st.mu.Unlock()
	running, expired := l.collectPending()
	st.calls.expired += expired
	return running
}

// LastSeen returns the record as of the latest successful call.
func (st *state) LastSeen() record.ObservedRecord {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.seen
}

// Failure returns the error that this process's witness calls are failing with, or nil if they
// work.
func (st *state) Failure() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.failure()
}

// SwapsFail reports whether this process's last attempt to write the record failed, and nothing has
// shown since that writes work.
func (st *state) SwapsFail() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.swapErr != nil
}

// LongestTakeover returns the longest takeover time, Timeout plus GracePeriod, of any record that
// this process has seen.
func (st *state) LongestTakeover() time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.longestTakeover
}

func (st *state) results() uint64 {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.results
}

func (st *state) isUpToDate() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.calls.upToDate
}

// invalidateSeen forces the next update to read the record first.
func (st *state) invalidateSeen() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.calls.upToDate = false
}

func (st *state) newNonce() uint32 {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.calls.ownNonce = rand.Uint32()
	return st.calls.ownNonce
}

// forgetDurations resets the remembered durations of earlier calls after a timeout, so that later
// calls go back to the short default wait. It keeps any duration that is at least as long as the
// wait that just timed out, because the timeout doesn't contradict it.
//
// A long wait is costly if a slow database server has died: a connection pool hands out all of its
// dead idle connections before it opens a new one, and each costs a full wait. If the server is
// merely slow, its late response sets the duration again.
func (st *state) forgetDurations(waited time.Duration) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if waited > st.calls.loadTook {
		st.calls.loadTook = 0
	}
	if waited > st.calls.swapTook {
		st.calls.swapTook = 0
	}
}

// storeRefusal records that the store rejected a compare-and-swap because the record's version had
// changed. A rejection, unlike an error, also proves that this process has write access.
func (st *state) storeRefusal() {
	st.mu.Lock()
	defer st.mu.Unlock()
	s := &st.calls
	if !s.mayWrite {
		s.mayWrite = true
		s.swapErr = nil
	}
	s.upToDate = false
}

// storeSuccess saves the record that c returned.
func (st *state) storeSuccess(c *call, reply Reply) {
	wall := st.config.WallClock()
	st.mu.Lock()
	defer st.mu.Unlock()
	s := &st.calls
	now := time.Now()
	if c.isSwap {
		s.swapTook = now.Sub(c.began)
		s.mayWrite = true
	} else {
		s.loadTook = now.Sub(c.began)
	}
	if r := reply.Record; !r.HasEnded() {
		s.longestTakeover = max(s.longestTakeover, r.Timeout+r.GracePeriod())
	}
	// A new heartbeat from another process shows that writes work again, so clear swapErr. Reading
	// back our own heartbeat isn't enough: the store may apply our writes without ever acknowledging
	// them.
	isOthersBeat := !reply.Record.SameHeartbeat(s.seen.Record) && reply.Record.Nonce != s.ownNonce
	if c.isSwap || isOthersBeat {
		s.swapErr = nil
	}
	// If another call updated the observed record while this one was running, keep the other call's
	// result, because it may be newer.
	if c.results == s.results {
		s.seen = s.seen.Observe(record.Result{Record: reply.Record, Version: reply.Version, At: now, Wall: wall, Before: c.before})
		s.results++
		s.upToDate = true
		s.loadErr = nil
		if s.late != nil {
			close(s.late)
			s.late = nil
		}
	}
}

// clearFailure resets the failure state if the witness is working again. It reports whether a
// warning was logged for that failure.
func (st *state) clearFailure() (hadWarned bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s := &st.calls
	if s.failure() != nil {
		return false
	}
	hadWarned = s.warned
	s.warned = false
	s.cause = nil
	s.expired = 0
	return hadWarned
}

// storeFailure saves the error of a failed call, and reports whether a warning should be logged. It
// ignores the error if another call has returned the record since this one started, unless calls to
// the same method (Load or Swap) are already failing.
func (st *state) storeFailure(c *call, err error, hasEnded bool) (warningDue bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s := &st.calls
	field := &s.loadErr
	if c.isSwap {
		field = &s.swapErr
	}
	isOutdated := c.results != s.results
	if isOutdated && *field == nil {
		return false
	}
	// If we have only warned about timeouts so far, log the first real error right away.
	explainsWarning := hasEnded && s.warned && s.cause == nil
	if hasEnded {
		s.cause = err
	}
	*field = cmp.Or(s.cause, err)
	st.lastFailure = seenFailure{err: *field, at: time.Now()}
	s.seen = s.seen.AfterFailure()
	s.upToDate = s.upToDate && isOutdated
	isRepeatDue := s.repeats.Allow(time.Now())
	warningDue = isRepeatDue || explainsWarning
	s.warned = s.warned || warningDue
	return warningDue
}

package witnessio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// This file makes the calls to the witness's store. A process can't tell a slow store from a dead
// connection. If it waits too long, the lease expires, but if it cancels every call early, a slow
// store never works.
//
// Only one goroutine at a time waits for a call, and only for witness.Limits.Wait. The call keeps
// running after that, and its result is still used unless a newer one has arrived. This way a slow
// witness works, and a hung connection is still replaced in time.

// callState is what the process has learned from its calls so far.
type callState struct {
	seen witness.ObservedRecord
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
	longestTakeover time.Duration // the largest Timeout + SessionTTL seen in a record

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

// call describes one call to the store.
type call struct {
	isSwap bool
	began  time.Time
	// results is the value of callState.results when the call started. If that counter has changed
	// since, another call has delivered a record that may be newer.
	results   uint64
	ackedBeat uint64 // the value of lostWrites.ackedBeat when the call started
	before    witness.Membership
	limits    witness.Limits
	// mayOverlap means that other calls may start while this one is running. Such a call may run for
	// longer before it is cancelled, because it doesn't block the other calls if it hangs.
	mayOverlap bool

	ctx    context.Context // passed to the store; also cancelled once the result is recorded
	cancel context.CancelFunc

	// acknowledged is called if the store acknowledges the swap, even if nobody is waiting any more.
	acknowledged func()
	ended        chan error // receives the result; buffered

	// Once the call is in a callList, callList.mu guards the fields below. The call stays in the list
	// until inStore and pending are both false.
	number  uint64 // the call's sequence number in the list
	inStore bool   // the store's method hasn't returned, whether or not ctx is done
	pending bool   // the Witness still counts the call as running; cleared after ctx is done
}

// withCallLock runs the given function while holding the call lock, so that no other goroutine is
// waiting on the witness.
func (w *Witness) withCallLock(ctx context.Context, calls func() error) error {
	select {
	case w.callLock <- struct{}{}:
		defer func() { <-w.callLock }()
		return calls()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// callKind identifies the Store method that a call uses.
type callKind uint8

const (
	loadCall callKind = iota
	swapCall
)

// newCall returns a call that starts now, and a channel that is closed when any call next updates
// the observed record.
func (w *Witness) newCall(kind callKind) (_ *call, nextResult <-chan struct{}) {
	isSwap := kind == swapCall
	f := w.Facts()
	leaseLeft := w.Lease.Left(f.Cluster)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls.late == nil {
		w.calls.late = make(chan struct{})
	}
	took := w.calls.loadTook
	if isSwap {
		took = max(took, w.calls.swapTook)
	}
	c := &call{
		isSwap: isSwap, began: time.Now(), results: w.calls.results, before: f.Membership, ended: make(chan error, 1),
		limits: witness.CallLimits(w.cfg.WitnessTimeout, took, leaseLeft), mayOverlap: f.MayOverlap(), pending: true,
		ackedBeat: w.lostWrites.ackedBeat,
	}
	if !c.mayOverlap {
		c.limits = c.limits.Single(w.calls.expired)
	}
	c.ctx, c.cancel = context.WithTimeout(w.ctx, c.limits.Lifetime)
	return c, w.calls.late
}

// readAndReconcile reads the record and passes it to the Host, which abandons this process's
// cluster if the record shows that another cluster has replaced it. A process must not act on a
// record before that check.
func (w *Witness) readAndReconcile(ctx context.Context) error {
	if err := w.read(ctx); err != nil {
		return err
	}
	return w.host.Reconcile(ctx, w.Facts())
}

// read loads the record into LastSeen. It returns nil as soon as any call returns the record, even
// an earlier call that finishes late.
func (w *Witness) read(ctx context.Context) error {
	results := w.results()
	if err := w.awaitCallSlot(ctx); err != nil || w.results() != results {
		return err
	}
	c, nextResult := w.newCall(loadCall)
	w.client.load(c, w.replyHandler(c))
	return w.await(ctx, c, nextResult)
}

func (w *Witness) results() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.results
}

func (w *Witness) isUpToDate() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.upToDate
}

// invalidateSeen forces the next update to read the record first.
func (w *Witness) invalidateSeen() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls.upToDate = false
}

// await blocks until the call finishes, the given channel is closed, ctx is done, or c.limits.Wait
// has passed. If that limit passes first, await records the call as failed but leaves it running.
func (w *Witness) await(ctx context.Context, c *call, enough <-chan struct{}) error {
	timer := time.NewTimer(c.limits.Wait)
	defer timer.Stop()
	select {
	case err := <-c.ended:
		return err
	case <-enough:
		return nil
	case <-ctx.Done():
		w.invalidateSeen()
		return ctx.Err()
	case <-timer.C:
	}
	w.forgetDurations(c.limits.Wait)
	name := "Load"
	if c.isSwap {
		name = "Swap"
	}
	return w.fail(c, fmt.Errorf("%s has not returned within %v", name, c.limits.Wait), callStillRuns)
}

// forgetDurations resets the remembered durations of earlier calls after a timeout, so that later
// calls go back to the short default wait. It keeps any duration that is at least as long as the
// wait that just timed out, because the timeout doesn't contradict it.
//
// A long wait is costly if a slow database server has died: a connection pool hands out all of its
// dead idle connections before it opens a new one, and each costs a full wait. If the server is
// merely slow, its late response sets the duration again.
func (w *Witness) forgetDurations(waited time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if waited > w.calls.loadTook {
		w.calls.loadTook = 0
	}
	if waited > w.calls.swapTook {
		w.calls.swapTook = 0
	}
}

// replyHandler returns the callback that handles c's reply.
func (w *Witness) replyHandler(c *call) func(Reply) {
	return func(reply Reply) {
		// Node.Go does nothing once the node is shutting down, but by then the caller's context is done,
		// so nobody is left waiting.
		w.node.Go(func() { // exits promptly
			err := w.recordReply(c, reply)
			c.cancel()
			c.ended <- err
		})
	}
}

// recordReply updates the call state with c's reply, and returns the call's result.
func (w *Witness) recordReply(c *call, reply Reply) error {
	isRefused := c.isSwap && reply.Version == ""
	switch {
	case w.ctx.Err() != nil, errors.Is(c.ctx.Err(), context.Canceled): // we cancelled the call
		return context.Canceled
	case reply.Err != nil:
		return w.fail(c, reply.Err, callHasEnded)
	case c.acknowledged != nil && !isRefused:
		c.acknowledged()
	}
	hadFailed := w.Failure() != nil
	wasUnverified := w.Unverified()
	if isRefused {
		w.storeRefusal()
	} else {
		w.checkForLostWrite(c, reply.Record.Beat)
		w.storeSuccess(c, reply)
	}
	hadWarned := w.clearFailure()
	if hadWarned {
		w.cfg.Logger.Info("the witness works again")
	}
	if hadFailed && w.Failure() == nil || wasUnverified != w.Unverified() {
		w.node.Announce()
		w.node.Notify()
	}
	if isRefused {
		return errRecordChanged
	}
	if reply.Version != "" {
		w.beginLocating()
	}
	return nil
}

// storeRefusal records that the store rejected a compare-and-swap because the record's version had
// changed. A rejection, unlike an error, also proves that this process has write access.
func (w *Witness) storeRefusal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.calls
	if !s.mayWrite {
		s.mayWrite = true
		s.swapErr = nil
	}
	s.upToDate = false
}

// storeSuccess saves the record that c returned.
func (w *Witness) storeSuccess(c *call, reply Reply) {
	wall := w.cfg.WallClock()
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.calls
	now := time.Now()
	if c.isSwap {
		s.swapTook = now.Sub(c.began)
		s.mayWrite = true
	} else {
		s.loadTook = now.Sub(c.began)
	}
	if r := reply.Record; !r.HasEnded() {
		s.longestTakeover = max(s.longestTakeover, r.Timeout+r.SessionTTL)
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
		s.seen = s.seen.Observe(witness.Result{Record: reply.Record, Version: reply.Version, At: now, Wall: wall, Before: c.before})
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
func (w *Witness) clearFailure() (hadWarned bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.calls
	if s.failure() != nil {
		return false
	}
	hadWarned = s.warned
	s.warned = false
	s.cause = nil
	s.expired = 0
	return hadWarned
}

// printableText truncates and sanitizes the message of err, which comes from user code, for use in
// logs and on the dashboard.
func printableText(err error) string {
	text := err.Error()
	return wire.Printable(strings.ToValidUTF8(text[:min(len(text), 2*wire.MaxReason)], "?"))
}

// failureKind is the reason why a call is treated as failed.
type failureKind uint8

const (
	callHasEnded  failureKind = iota // the call returned an error
	callStillRuns                    // we stopped waiting, but the call is still running
)

// fail records that c failed with err, and returns the error for the caller.
func (w *Witness) fail(c *call, err error, kind failureKind) error {
	if errors.Is(err, base.ErrInvalid) && !w.LastSeen().IsRead() { // retrying won't help
		w.node.Fail(fmt.Errorf("Config.Witness: %w", err))
		return err
	}
	err = errors.New("cannot use the witness: " + printableText(err))
	hadWorked := w.Failure() == nil
	warningDue := w.storeFailure(c, err, kind == callHasEnded)
	if hadWorked && w.Failure() != nil {
		w.node.Announce()
	}
	if warningDue {
		w.cfg.Logger.Warn("a call of the witness has failed; this process will retry; "+
			"if this persists, fix the witness, because locks work only until the cluster's lease expires",
			"error", err)
	}
	return err
}

// storeFailure saves the error of a failed call, and reports whether a warning should be logged. It
// ignores the error if another call has returned the record since this one started, unless calls to
// the same method (Load or Swap) are already failing.
func (w *Witness) storeFailure(c *call, err error, hasEnded bool) (warningDue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.calls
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
	w.lastFailure = seenFailure{err: *field, at: time.Now()}
	s.seen = s.seen.AfterFailure()
	s.upToDate = s.upToDate && isOutdated
	isRepeatDue := s.repeats.Allow(time.Now())
	warningDue = isRepeatDue || explainsWarning
	s.warned = s.warned || warningDue
	return warningDue
}

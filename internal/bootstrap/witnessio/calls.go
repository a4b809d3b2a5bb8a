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

// A process cannot tell a slow store from a dead connection. If it waits too long, the lease runs
// out. If it abandons each call early, a slow store never works.
//
// This file calls the store of the witness. One goroutine at a time waits for a call, and only for
// witness.Limits.Wait. The call lives on after that, and its result still counts, unless a newer
// one has come in. So a slow witness works, and a connection that hangs is replaced in time.

// callState is what the calls so far have shown.
type callState struct {
	seen     witness.Seen
	results  uint64 // counts the changes of seen
	upToDate bool   // seen has the stored version, as far as this process knows
	// These are the durations of the last calls that have succeeded. A swap often takes much longer.
	loadTook, swapTook time.Duration
	late               chan struct{} // closed by the next result, or nil if no read waits for that
	ownStamp           uint32        // of the last beat that this process has tried to write

	expired int // the calls that have outlived their context since the witness last worked

	mayWrite        bool          // see witness.Facts
	longestTakeover time.Duration // see Witness.LongestTakeover

	loadErr error // of the last call, if that was a Load
	swapErr error // of the last Swap, until some swap is known to work
	// cause is the last error that the store has returned while the calls fail. It says more than
	// the end of a wait, but may come much later.
	cause   error
	repeats base.Repeats
	warned  bool // the log has a failure, and not yet its end
}

func (s *callState) failure() error {
	if s.loadErr != nil {
		return s.loadErr
	}
	return s.swapErr
}

// call describes one call of the store.
type call struct {
	isSwap  bool
	began   time.Time
	results uint64 // callState.results when it began
	before  witness.Membership
	limits  witness.Limits
	// mayOverlap means that the call has the long lifetime of one that others may overlap.
	mayOverlap bool

	ctx    context.Context // of the store; it also ends when the result has been recorded
	cancel context.CancelFunc

	// acknowledged is called if the store acknowledges the swap, also if nobody waits any more.
	acknowledged func()
	ended        chan error // gets the result; it has room for that

	// callList.mu guards these once the call is listed. The call stays listed while a flag is set.
	number  uint64 // a later call has a greater one
	inStore bool   // the method of the store has not returned, whether or not ctx has ended
	pending bool   // a Witness has made the call, and has not yet noticed the end of ctx
}

// withCallLock runs calls while no other goroutine waits for the witness.
func (w *Witness) withCallLock(ctx context.Context, calls func() error) error {
	select {
	case w.callLock <- struct{}{}:
		defer func() { <-w.callLock }()
		return calls()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// callKind says which method of the store a call uses.
type callKind uint8

const (
	loadCall callKind = iota
	swapCall
)

// newCall returns a call that begins now, and a channel that the next result closes.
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
	}
	if !c.mayOverlap {
		c.limits = c.limits.Single(w.calls.expired)
	}
	c.ctx, c.cancel = context.WithTimeout(w.ctx, c.limits.Lifetime)
	return c, w.calls.late
}

// readAndReconcile reads the record, and passes it to the Host, which gives up the cluster of this
// process if another one has replaced it. A process must not act on a record before that check.
func (w *Witness) readAndReconcile(ctx context.Context) error {
	if err := w.read(ctx); err != nil {
		return err
	}
	return w.host.Reconcile(ctx, w.Facts())
}

// read loads the record into LastSeen. It returns nil when a call has shown the record. That may be
// an earlier one that ends late.
func (w *Witness) read(ctx context.Context) error {
	results := w.results()
	if err := w.makeRoom(ctx); err != nil || w.results() != results {
		return err
	}
	c, nextResult := w.newCall(loadCall)
	w.client.load(c, w.ending(c))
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

// distrustSeen makes the next update read the record.
func (w *Witness) distrustSeen() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls.upToDate = false
}

// await waits for the end of c, or until enough is closed.
func (w *Witness) await(ctx context.Context, c *call, enough <-chan struct{}) error {
	timer := time.NewTimer(c.limits.Wait)
	defer timer.Stop()
	select {
	case err := <-c.ended:
		return err
	case <-enough:
		return nil
	case <-ctx.Done():
		w.distrustSeen()
		return ctx.Err()
	case <-timer.C:
	}
	w.forgetDurations(c.limits.Wait)
	name := "Load"
	if c.isSwap {
		name = "Swap"
	}
	return w.fail(c, fmt.Errorf("its %s has not returned within %v", name, c.limits.Wait), callStillRuns)
}

// forgetDurations gives the next calls the short wait again, after a longer one was in vain. A slow
// server may have died, and a pool then offers each dead idle connection before it opens a new one.
// If the server is only slow, its late answer restores the duration. A wait that was shorter than
// a duration says nothing against it.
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

// ending returns the function that takes the reply of c.
func (w *Witness) ending(c *call) func(Reply) {
	return func(reply Reply) {
		// Host.Go does nothing once the node stops, and the caller's context has ended then.
		w.node.Go(func() { // ends at once
			err := w.end(c, reply)
			c.cancel()
			c.ended <- err
		})
	}
}

// end records the reply of c.
func (w *Witness) end(c *call, reply Reply) error {
	isRefused := c.isSwap && reply.Version == ""
	switch {
	case w.ctx.Err() != nil, errors.Is(c.ctx.Err(), context.Canceled): // by this process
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
		w.storeSuccess(c, reply)
	}
	hadWarned := w.endFailure()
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

// storeRefusal stores that a swap has found another version. The first such answer shows that this
// process may write.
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

// storeSuccess stores the record that c has shown.
func (w *Witness) storeSuccess(c *call, reply Reply) {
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
	// The beat of another process shows that swaps work. An own one may lack its acknowledgement.
	isOthersBeat := !reply.Record.SameBeat(s.seen.Record) && reply.Record.Stamp != s.ownStamp
	if c.isSwap || isOthersBeat {
		s.swapErr = nil
	}
	if c.results == s.results { // otherwise seen may be newer
		s.seen = s.seen.Next(witness.Result{Record: reply.Record, Version: reply.Version, At: now, Before: c.before})
		s.results++
		s.upToDate = true
		s.loadErr = nil
		if s.late != nil {
			close(s.late)
			s.late = nil
		}
	}
}

// endFailure forgets a failure that is over. It reports whether the log has warned of it.
func (w *Witness) endFailure() (hadWarned bool) {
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

// printableText returns the text of err, which comes from the user's code, for messages and pages.
func printableText(err error) string {
	text := err.Error()
	return wire.Printable(strings.ToValidUTF8(text[:min(len(text), 2*wire.MaxReason)], "?"))
}

// failureKind says why a call counts as failed.
type failureKind uint8

const (
	callHasEnded  failureKind = iota // the call has returned an error
	callStillRuns                    // only the wait for the call is over
)

// fail records the error of c, and returns it.
func (w *Witness) fail(c *call, err error, kind failureKind) error {
	if errors.Is(err, base.ErrInvalid) && !w.LastSeen().IsRead() { // no retry helps
		w.node.Fail(fmt.Errorf("Config.Witness: %w", err))
		return err
	}
	err = errors.New("the witness does not work: " + printableText(err))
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

// storeFailure stores err, unless a call of its kind has succeeded since c began. It reports
// whether a warning is due.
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
	// The log has only said so far that calls do not return.
	explainsWarning := hasEnded && s.warned && s.cause == nil
	if hasEnded {
		s.cause = err
	}
	*field = cmp.Or(s.cause, err)
	s.seen = s.seen.AfterFailure()
	s.upToDate = s.upToDate && isOutdated
	isRepeatDue := s.repeats.Due(time.Now())
	warningDue = isRepeatDue || explainsWarning
	s.warned = s.warned || warningDue
	return warningDue
}

package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// state is the progress of a request, as far as this process knows.
type state uint8

const (
	waiting   state = iota // the request has no answer yet
	detaching              // granted, and the leader was asked to detach the grant from the session
	granted                // the grant has arrived, but the caller has not taken it yet
	held                   // returned to the caller; Done is open
	finishing              // released, cancelled, revoked or expired; the leader has not answered
	finished               // removed from Manager.reqs
)

// requestKind is the purpose of a request. It selects the request's first operation.
type requestKind uint8

const (
	kindLock    requestKind = iota // OpAcquire or OpRequest
	kindForce                      // OpForce
	kindRelease                    // OpRelease
	kindAdopt                      // OpAdopt
	kindReturn                     // OpReturn
)

// Grant is one request of this process, from its start to its end. The caller gets the Grant only
// after the leader has granted the request. Its methods are safe for concurrent use.
type Grant struct {
	m    *Manager
	call *Call // nil if the request has no observer
	// key and fence change only until the caller gets the Grant. The caller reads them without m.mu.
	key   string // the first key; "" while only a handle identifies the grant
	fence uint64

	givesUpAt time.Duration         // the caller's deadline, since m.started; 0 if none
	taker     atomic.Pointer[Taker] // set by Track, until the next search or Done

	kind       requestKind
	try        bool
	measured   bool // the request counts in the metrics
	async      bool // see Request.Async
	background bool // see Request.Background

	state   state // guarded by m.mu, like all fields below
	sent    bool  // an operation may have reached the leader under the current session
	checked bool  // the holder has called Err
	woken   bool  // the caller was woken, and has not run yet
	confirm bool  // in state finishing, send OpConfirm before OpFinish
	expire  bool  // in state finishing, send OpExpire instead of OpFinish
	// release makes Drain wait for the end of the request. It is set if the caller has unlocked the
	// grant, or if the context of a detached Lock ended after the grant.
	release   bool
	hasHandle bool   // Handle was called, so any process may end the grant
	sawOutage bool   // the request has waited for a leader, or for the end of a grace period
	queuedMs  uint16 // its time in the queue, if that was at most standbyWait
	seq       uint64
	takenAt   time.Duration // when the caller took the grant, on cfg.Clock
	origin    *owner        // the session that got the grant; nil if not granted, or adopted
	extras    *extras       // nil for most requests

	wake chan struct{} // wakes the caller that waits for a change of state; nil if no caller waits
	done chan struct{} // the channel that Done returns; created on demand
	err  error         // why Done is closed; nil while it is open

	contexts *contexts // created on demand by Context; reset to nil when Done closes
}

// extras holds the fields that few requests need. Manager.mu guards them, except that mode and keys
// follow the rule of Grant.key.
type extras struct {
	req      *Request             // nil for a plain request (see isPlain), and once it is held
	under    *Grant               // see Request
	options  *wire.RequestOptions // sent with the current sequence number; nil for OpAcquire
	handle   *wire.Handle         // set for OpRelease, OpAdopt, OpReturn and an adopted grant
	keys     []string             // set if the request is not plain, or the grant was adopted
	mode     wire.Mode
	outlives bool // see Request

	beganUnlinked bool          // the request began while there was no link
	orderlyCancel bool          // see isOrderlyCancel
	postponed     bool          // see grace.go
	unreachable   bool          // see forgotten.go
	overtaken     bool          // see overtaken.go
	working       bool          // see WorkContext
	overran       bool          // see lost.go
	unawaited     bool          // see newReturnLocked
	began         time.Duration // when the request began; set only with beganUnlinked
	blocker       blocker       // set while the request waits in a queue, or is postponed
	blockage      blockage      // see tally.go

	ttl      time.Duration // starts when Lock returns; 0 means none
	deadline time.Duration // see byDeadline; on cfg.Clock, and valid while index > 0
	index    int           // position in Manager.timers plus one; 0 if the grant is not in the heap

	detached    *detached     // set when the first OpSetTimeLimit is sent
	restarts    uint8         // see maxRestarts; counted across all grants of one lock call
	downgrading bool          // an OpDowngrade is unanswered
	changed     chan struct{} // closed when an update is answered or Done closes; nil if unused

	ended  chan struct{} // closed when a release ends; created on demand by concurrent Release calls
	result error         // in state finished, the error of the request or of its release
}

// extrasLocked returns g.extras, which it creates on demand.
func (g *Grant) extrasLocked() *extras {
	if g.extras == nil {
		g.extras = &extras{}
	}
	return g.extras
}

// resultLocked returns the result of the finished request g, or of its release.
func (g *Grant) resultLocked() error {
	if g.extras == nil {
		return nil
	}
	return g.extras.result
}

// Key returns the locked key, or the first of several keys.
func (g *Grant) Key() string { return g.key }

// Keys returns all locked keys in ascending order.
func (g *Grant) Keys() []string {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	return g.keysLocked()
}

func (g *Grant) keysLocked() []string {
	if g.extras == nil || g.extras.keys == nil {
		return []string{g.key}
	}
	return slices.Clone(g.extras.keys)
}

// Mode returns the mode in which the grant holds its keys.
func (g *Grant) Mode() wire.Mode {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	return g.modeLocked()
}

func (g *Grant) modeLocked() wire.Mode {
	if g.extras == nil {
		return wire.Exclusive
	}
	return g.extras.mode
}

// Fence returns the fence of the grant.
func (g *Grant) Fence() uint64 { return g.fence }

// Handle returns a handle with which any process can Release or Adopt the grant. The handle is
// valid until the grant ends.
func (g *Grant) Handle() wire.Handle {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.hasHandle = true
	return g.handleLocked()
}

func (g *Grant) handleLocked() wire.Handle {
	switch {
	case g.extras != nil && g.extras.handle != nil:
		return *g.extras.handle
	case g.origin == nil: // g was never granted
		return wire.Handle{}
	}
	return wire.NewHandle(g.origin.nonce, wire.Origin{Session: g.origin.session, Seq: g.seq}, g.fence)
}

// Done returns a channel that is closed when the holder must stop relying on the grant.
func (g *Grant) Done() <-chan struct{} {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.checkNowLocked()
	if g.done == nil {
		g.done = make(chan struct{})
		if g.err != nil {
			close(g.done)
		}
	}
	return g.done
}

// Context returns a context with the values of parent. It ends with parent, or just before Done
// closes; its cause is then Err.
func (g *Grant) Context(parent context.Context) context.Context {
	return g.derived().derive(parent) // without the mutex: the methods of parent may call the Manager
}

// derived returns g.contexts, which it creates on demand.
func (g *Grant) derived() *contexts {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	return g.derivedLocked()
}

func (g *Grant) derivedLocked() *contexts {
	g.m.checkNowLocked()
	if g.contexts == nil {
		g.contexts = &contexts{cause: g.err}
	}
	return g.contexts
}

// Err returns why Done is closed: ErrUnlocked, ErrExpired, ErrForced, ErrMoved, ErrSessionLost, or
// an error that matches ErrClosed. It returns nil while Done is open.
func (g *Grant) Err() error {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.checkNowLocked()
	g.checked = true
	return g.err
}

// Release ends the grant. It closes Done and then sends the release, even if ctx has ended; ctx
// bounds only the wait for the answer. Once the release is committed, this call and all later calls
// return nil. If ctx ends first, the error wraps ctx.Err(). The release then continues, and another
// call waits for the same release.
//
// For a lost grant, the error matches ErrNotHeld and Err. If the session is lost before the answer
// arrives, the error matches ErrNotHeld and ErrSessionLost. It is then unknown whether the key was
// freed at once, but the grant ends with the session at the latest.
//
// A detached grant outlives its session, and its Done closes before its time limit. For such a
// grant Release returns the same errors. It still releases the grant at the leader, by its handle,
// as soon as there is a session. Release waits briefly for that (see awaitReturn), and Drain waits
// until it is done.
func (g *Grant) Release(ctx context.Context) error {
	err := g.releaseAndWait(ctx)
	if errors.Is(err, base.ErrNotHeld) {
		g.awaitReturn(ctx)
	}
	g.call.afterUnlock()
	return err
}

// lastWait is how long Finish waits if its context has already ended. A signal ends the context of
// a program that is about to exit, and an unsent release would block the key for a SessionTTL.
const lastWait = 100 * time.Millisecond

// Finish is Release after finished work. It fails only if the grant was lost before the call,
// because the fate of the release says nothing about the work. A release that outlasts ctx
// continues like that of an Async grant.
func (g *Grant) Finish(ctx context.Context) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lastWait)
		defer cancel()
	}
	err := g.Release(ctx)
	if err == nil {
		return nil
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	if !g.release {
		return err
	}
	if g.state != finished {
		g.m.releasing[g] = struct{}{}
	}
	return nil
}

func (g *Grant) releaseAndWait(ctx context.Context) error {
	m := g.m
	wake, ended, err := g.beginRelease()
	switch {
	case wake != nil:
		err := g.awaitRelease(ctx, wake)
		m.wakes.Put(wake)
		return err
	case ended == nil:
		return err
	}
	select {
	case <-ended:
		m.mu.Lock()
		defer m.mu.Unlock()
		return g.resultLocked()
	case <-ctx.Done():
		return m.waitEnded(g, ctx.Err())
	}
}

// beginRelease closes Done and queues the release, unless that has happened. It returns the channel
// on which the caller must wait: the pooled wake for the first caller, and ended for the others. If
// both are nil, result is final.
func (g *Grant) beginRelease() (wake chan struct{}, ended <-chan struct{}, result error) {
	m := g.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkNowLocked()
	if g.isHeld() {
		g.release = true
		m.unlocking++
		m.closeDoneLocked(g, base.ErrUnlocked)
		m.enqueueLocked(g)
		if g.async {
			m.releasing[g] = struct{}{}
		}
	}
	switch {
	case !g.release: // the grant was lost
		m.reportOverrunLocked(g)
		err := g.notHeld("unlock", g.err)
		if m.closed == nil && g.needsReturn() {
			r := m.newReturnLocked(g)
			m.addLocked(r)
			m.enqueueLocked(r)
		}
		return nil, nil, err
	case g.async:
		return nil, nil, nil
	case g.state == finished:
		return nil, nil, g.resultLocked()
	case g.wake == nil:
		g.wake = m.wakes.Get().(chan struct{})
		return g.wake, nil, nil
	}
	return nil, g.endedLocked(), nil
}

// endedLocked returns a channel that is closed when the release of g, which is unfinished, ends.
func (g *Grant) endedLocked() <-chan struct{} {
	x := g.extrasLocked()
	if x.ended == nil {
		x.ended = make(chan struct{})
	}
	return x.ended
}

// AwaitReleases blocks until the releases of Async grants that have begun so far have ended. A read
// needs that, because it can overtake them. A request does not: it queues behind them.
func (m *Manager) AwaitReleases(ctx context.Context) error {
	for _, ended := range m.pendingReleases() {
		select {
		case <-ended:
		case <-ctx.Done():
			return fmt.Errorf("%w: an earlier unlock is not committed yet: %w", base.ErrNoQuorum, ctx.Err())
		}
	}
	return nil
}

// pendingReleases returns a channel for each unfinished release of an Async grant.
func (m *Manager) pendingReleases() (ended []<-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for g := range m.releasing {
		ended = append(ended, g.endedLocked())
	}
	return ended
}

func (g *Grant) awaitRelease(ctx context.Context, wake chan struct{}) error {
	for {
		select {
		case <-wake:
			// If g is not finished, the token was for the previous user of the pooled channel.
			if isFinished, result := g.releaseResult(wake); isFinished {
				return result
			}
		case <-ctx.Done():
			if isFinished, result := g.releaseResult(nil); isFinished {
				return result
			}
			return g.m.waitEnded(g, ctx.Err())
		}
	}
}

// releaseResult returns the result of the release, if it is finished. Otherwise its end will wake
// the channel wake, which is nil if the caller stops waiting.
func (g *Grant) releaseResult(wake chan struct{}) (isFinished bool, result error) {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.resumeLocked(g)
	if g.state == finished {
		return true, g.resultLocked()
	}
	g.wake = wake
	return false, nil
}

// notifyLocked wakes the callers that wait in awaitUpdate.
func (g *Grant) notifyLocked() {
	if g.extras != nil && g.extras.changed != nil {
		close(g.extras.changed)
		g.extras.changed = nil
	}
}

// isHeld reports whether Done is open.
func (g *Grant) isHeld() bool { return g.state == held }

// isRecord reports whether g is part of the record of a job.
func (g *Grant) isRecord() bool { return strings.HasPrefix(g.key, wire.RecordPrefix) }

// unlocks reports whether g ends a lock of any process, so that Drain waits for it.
func (g *Grant) unlocks() bool {
	endsLock := g.release || g.kind == kindForce || g.kind == kindRelease
	return endsLock && (g.extras == nil || !g.extras.unawaited)
}

// isDetached reports whether the leader may have detached g from the session.
func (g *Grant) isDetached() bool { return g.extras != nil && g.extras.detached != nil }

// needsReturn reports whether the leader may still keep the lost grant g, and no OpReturn for g
// exists.
func (g *Grant) needsReturn() bool {
	if !g.isDetached() || g.extras.detached.returned != nil {
		return false
	}
	return errors.Is(g.err, base.ErrSessionLost) || errors.Is(g.err, base.ErrExpired)
}

// notHeld returns the error for a call on a lost grant. The caller must hold m.mu, as for describe
// and name.
func (g *Grant) notHeld(verb string, why error) error {
	return fmt.Errorf("%s %s: %w: %w", verb, g.name(), base.ErrNotHeld, why)
}

// describe returns the action and the keys of the request, for error messages.
func (g *Grant) describe() string {
	verb := "lock"
	switch {
	case g.release:
		verb = "unlock"
	case g.kind == kindForce:
		verb = "force unlock"
	case g.kind == kindRelease:
		verb = "release"
	case g.kind == kindAdopt:
		verb = "adopt"
	}
	return verb + " " + g.name()
}

// name identifies the keys or the grant in error messages.
func (g *Grant) name() string {
	switch {
	case g.key == "" && g.extras != nil && g.extras.handle != nil:
		return fmt.Sprintf("the grant with fence %d", g.extras.handle.Fence)
	case g.isRecord(): // its key means nothing to the application
		return "the record of a job"
	case g.extras != nil && len(g.extras.keys) > 1:
		return fmt.Sprintf("%q and %d more", g.key, len(g.extras.keys)-1)
	}
	return strconv.Quote(g.key)
}

// isOrderlyCancel reports whether g stops waiting because a job stops or the process leaves. The
// cluster's statistics must not count g as a waiter that gave up, because they should show only the
// keys for which callers wait too long.
func (g *Grant) isOrderlyCancel() bool {
	return g.fence == 0 && g.extras != nil && g.extras.orderlyCancel
}

// appendOps appends the operations that g must send in its current state.
func (g *Grant) appendOps(ops []wire.Op) []wire.Op {
	switch g.state {
	case waiting:
		if !g.isPostponed() {
			return append(ops, g.firstOp())
		}
	case detaching, granted, held:
		if g.extras != nil {
			return g.appendUpdates(ops)
		}
	case finishing:
		switch {
		case g.confirm:
			// OpConfirm ends the grant as a revoked grant, but has no outcome. The OpFinish after it
			// provides the outcome.
			return append(ops, g.op(wire.OpConfirm), wire.Op{Kind: wire.OpFinish, Seq: g.seq})
		case g.expire:
			return append(ops, g.op(wire.OpExpire))
		case g.isOrderlyCancel():
			ops = append(ops, wire.Op{Kind: wire.OpForget, Seq: g.seq})
		}
		return append(ops, g.op(wire.OpFinish))
	}
	return ops
}

// appendUpdates appends the unanswered updates of g; see update.go.
func (g *Grant) appendUpdates(ops []wire.Op) []wire.Op {
	x := g.extras
	if x.downgrading {
		ops = append(ops, g.downgradeOp())
	}
	if d := x.detached; d != nil && d.acked < d.revision {
		ops = append(ops, d.op(g.seq))
	}
	return ops
}

func (g *Grant) downgradeOp() wire.Op { return g.op(wire.OpDowngrade) }

// op returns an operation on all keys of g.
func (g *Grant) op(kind wire.OpKind) wire.Op {
	o := wire.Op{Kind: kind, Seq: g.seq}
	if g.extras != nil && len(g.extras.keys) > 1 {
		o.Keys = len(g.extras.keys)
	}
	return o
}

// firstOp returns the operation that starts the request g.
func (g *Grant) firstOp() wire.Op {
	var options *wire.RequestOptions
	if g.extras != nil {
		options = g.extras.options
	}
	switch {
	case g.kind == kindForce:
		return wire.Op{Kind: wire.OpForce, Seq: g.seq, Key: g.key, Options: options}
	case g.kind == kindRelease:
		return wire.Op{Kind: wire.OpRelease, Seq: g.seq, Options: options}
	case g.kind == kindAdopt:
		return wire.Op{Kind: wire.OpAdopt, Seq: g.seq, Options: options}
	case g.kind == kindReturn:
		return wire.Op{Kind: wire.OpReturn, Seq: g.seq, Options: options}
	case options != nil:
		return wire.Op{Kind: wire.OpRequest, Seq: g.seq, Try: g.try, Options: options}
	}
	return wire.Op{Kind: wire.OpAcquire, Seq: g.seq, Key: g.key, Try: g.try}
}

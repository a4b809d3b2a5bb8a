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

// state is a request's progress, as far as this process knows. The table lists every transition.
//
// "Pending" stands for waiting, detaching or granted, the states in which the caller is still
// blocked. "First op" is the operation for the request's kind (see requestKind), and "retry" is the
// first op under a new sequence number. While there is no link, nothing is sent, and the next link
// sends whatever the state calls for by then (see appendOps).
//
//	From       Event                                 To         Sent
//	---------  ------------------------------------  ---------  -------------------------
//	(new)      the call begins                       waiting    first op
//	waiting    OutQueued                             waiting    -
//	waiting    blocker refresh is due                waiting    first op again
//	waiting    OutFailed: grace period               waiting    OpForget; later, retry
//	waiting    the policy holds it back               waiting    OpForget; later, retry
//	waiting    the policy refuses it                  finished   -
//	waiting    a session is established              waiting    first op, renumbered
//	waiting    OutGranted, OutAdopted                granted    -
//	waiting    OutGranted for a detached lock        detaching  OpSetTimeLimit
//	waiting    OutFailed: CodeLimit                  finished   OpFinish [1] [2]
//	waiting    any other OutFailed [3]               finished   OpForget
//	waiting    OutSettled for a force or release     finished   OpForget
//	waiting    OutEnded for a return                 finished   -
//	detaching  OutUpdated                            granted    -
//	detaching  OutUpdated, and needsRestartLocked    detaching  OpSetTimeLimit
//	detaching  OutEnded                              waiting    retry
//	granted    OutEnded                              waiting    retry
//	granted    the witness was too slow              detaching  OpSetTimeLimit
//	granted    the witness fails, with a cooldown    waiting    OpFinish [1] or OpReturn; retry
//	granted    the witness has no room               finishing  OpFinish
//	granted    the caller takes the grant            held       -
//	pending    OutRevoked for a lock or return       waiting    OpConfirm, OpFinish [1]; retry [7]
//	pending    OutRevoked for an adoption            finished   OpConfirm, OpFinish [1]
//	pending    ctx is done                           finishing  OpFinish [2] [4]
//	pending    ctx is done, and there is no session  finished   -
//	pending    session lost: lock, return or unsent  waiting    retry [5] [7]
//	pending    session lost: any other request       finished   -
//	held       Downgrade                             held       OpDowngrade
//	held       Extend of a detached grant            held       OpSetTimeLimit
//	held       Release                               finishing  OpFinish
//	held       the TTL expires                       finishing  OpExpire
//	held       OutRevoked                            finishing  OpConfirm, OpFinish
//	held       a detached grant's deadline passes    finished   - [6]
//	held       OutEnded                              finished   - [6]
//	held       session lost                          finished   - [6]
//	finishing  OutEnded                              finished   -
//	finishing  session lost                          finished   - [5]
//	any        the Manager closes                    finished   see withdrawal
//
// Notes:
//
//	[1] Sent by a placeholder Grant, which starts in finishing under the old sequence number.
//	    unknownOutcomeLocked and withdrawal create such placeholders too.
//	[2] An adoption sends OpExpire instead.
//	[3] Except CodeSessionEnded, which in any state means that the session is lost.
//	[4] Preceded by OpForget if isOrderlyCancel.
//	[5] A detached grant also gets an OpReturn, if it was unlocked or no caller ever took it.
//	[6] If the grant is detached, a later Release sends an OpReturn.
//	[7] A Request.Final that was sent finishes instead, without a retry or an OpReturn.
//
// An OpReturn is a request of its own, which starts in waiting. An outcome that isn't listed leaves
// the state unchanged.
//
// Invariant: Done closes before we send anything that frees the key. The only way out of held is
// closeDoneLocked, which moves to finishing (the rows from held to finished pass through it), and a
// held grant only sends updates. Otherwise the next holder could start before this one had been
// signalled to stop.
type state uint8

const (
	waiting   state = iota // no final outcome yet
	detaching              // a detached lock is granted, but its time limit is unconfirmed
	granted                // the grant has arrived, but the caller has not taken it yet
	held                   // returned to the caller; Done is open
	finishing              // released, cancelled, revoked or expired; awaiting OutEnded
	finished               // removed from Manager.requests
)

// requestKind is the purpose of a request. It selects the request's first operation.
type requestKind uint8

const (
	kindLock    requestKind = iota // acquires a lock, with OpAcquire or OpRequest
	kindForce                      // revokes a key's grant, whoever holds it (OpForce)
	kindRelease                    // releases any process's grant by its handle (OpRelease)
	kindAdopt                      // moves a grant to this process by its handle (OpAdopt)
	kindReturn                     // releases our own lost detached grant (OpReturn)
)

// Grant represents one of this process's requests throughout its life. The caller only sees it once
// the leader has granted the request. Its methods are safe for concurrent use.
type Grant struct {
	m    *Manager
	call *Call // nil if the request has no observer
	// key and fence never change once the caller has the Grant, so it can read them without m.mu.
	key   string // the request's first key; "" while only the grant's handle is known
	fence uint64

	// callerDeadline is the deadline of the caller's context, relative to m.started, or 0.
	callerDeadline time.Duration
	// acquireSite is where the program acquired the lock, for leak warnings. It is set by Track, and
	// cleared when the leak detector first visits the grant or when Done closes.
	acquireSite atomic.Pointer[AcquireSite]

	kind         requestKind
	try          bool
	measured     bool // the request is included in the metrics
	async        bool // Release doesn't wait for the leader
	isPersistent bool // the lock is detached or has a cooldown, and the Manager has a Carryover
	background   bool // the request was made by a background job, such as a cron job

	state   state // guarded by m.mu, like all fields below
	sent    bool  // an operation may have reached the leader under the current session
	checked bool  // true if the holder has called Err
	woken   bool  // the caller was woken, but hasn't run yet
	confirm bool  // in state finishing, send OpConfirm before OpFinish
	expire  bool  // in state finishing, send OpExpire instead of OpFinish
	// release makes Drain wait for the request to finish. It is set when the caller unlocks the grant,
	// or when a detached Lock call is cancelled after its request was granted.
	release   bool
	sawOutage bool   // the request had to wait for a leader or a grace period
	queuedMs  uint16 // time spent waiting for the key, in ms; 0 if under minWait or not tallied
	seq       uint64
	takenAt   time.Duration // when the caller took the grant, on cfg.Clock
	origin    *owner        // the session that got the grant; nil if never granted or if adopted
	extras    *extras       // rarely needed fields; nil for most requests

	wake chan struct{} // wakes the caller when the state changes; nil if nobody is waiting
	done chan struct{} // the channel that Done returns; created on demand
	err  error         // why Done is closed; nil while it is open

	contexts *contexts // created on demand by Context; reset to nil when Done closes
}

// extras holds the fields that few requests need, which keeps Grant small. Manager.mu guards them,
// but keys never changes once the caller has the Grant, so the caller can read it without the
// mutex.
type extras struct {
	// req is the caller's request. It is nil for a request without options (see isPlain), and is
	// cleared once the grant is held.
	req      *Request
	parent   *Grant               // the enclosing lock, if this request is nested in one
	options  *wire.RequestOptions // the first operation's options; nil for OpAcquire
	handle   *wire.Handle         // set for OpRelease, OpAdopt, OpReturn and an adopted grant
	keys     []string             // the request's keys; nil for a single-key request without options
	mode     wire.Mode
	outlives bool // the request isn't cancelled when the enclosing lock is released

	beganUnlinked bool          // the request began while there was no link
	orderlyCancel bool          // don't count a cancellation as a timeout in the statistics
	postponed     bool          // the request is waiting out a grace period or the cluster's policy
	unreachable   bool          // true if the program dropped the lock without unlocking it
	hasHandle     bool          // Handle was called, so any process may release the grant
	overtaken     bool          // a storage guard saw a higher fencing token while we held the lock
	working       bool          // the holder has called WorkContext
	overran       bool          // we already reported that the work outlasted the lock
	unawaited     bool          // Drain doesn't wait for this release (see newReturnLocked)
	began         time.Duration // when the request began; only set if beganUnlinked is true
	blocker       blocker       // what keeps the request waiting, for error messages
	blockage      blockage      // what first blocked the request, for the dashboard's statistics

	ttl time.Duration // how long the grant lasts after Lock returns; 0 means no limit
	// deadline is when the grant expires or, while the request waits, when to ask the leader again who
	// is blocking it. It is on cfg.Clock, and only valid while index is not 0.
	deadline time.Duration
	index    int // position in the deadline heap plus one; 0 if the grant is not in the heap

	detached    *detached     // a detached grant's time limit; nil until it is first sent
	restarts    uint8         // how often a slow confirmation restarted the detached timer
	isRecorded  bool          // the witness covers the grant, or needn't
	mayBeStored bool          // the witness may have a copy of the lock
	cooldown    time.Duration // from the request; never changes
	downgrading bool          // an OpDowngrade is unacknowledged
	changed     chan struct{} // closed when the leader confirms an update or Done closes; may be nil

	ended  chan struct{} // closed when the release finishes; created on demand
	result error         // once finished, the error of the request or of its release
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

// Fence returns the grant's fencing token.
func (g *Grant) Fence() uint64 { return g.fence }

// Handle returns a handle with which any process can Release or Adopt the grant. It is valid for as
// long as the grant exists.
func (g *Grant) Handle() wire.Handle {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.extrasLocked().hasHandle = true
	return g.handleLocked()
}

// HasHandle reports whether h identifies the grant. The tokens don't tell, because an adopted grant
// has a later one than its handle.
func (g *Grant) HasHandle(h wire.Handle) bool {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	return g.handleLocked() == h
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

// Context returns a child of parent that is cancelled just before Done closes, with Err as its
// cause.
func (g *Grant) Context(parent context.Context) context.Context {
	// Call derive without holding m.mu, because parent's methods may call back into the Manager.
	return g.derived().derive(parent)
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

// Release closes Done and then sends the release to the leader, even if ctx is already done; ctx
// only bounds the wait for the acknowledgement. Once the release is committed, this call and all
// later ones return nil. If ctx is done first, the error wraps ctx.Err(). The release then
// continues in the background, and another call waits for that same release.
//
// If the grant was already lost, the error matches ErrNotHeld and Err. If the session is lost
// before the acknowledgement arrives, the error matches ErrNotHeld and ErrSessionLost. In that case
// we don't know whether the key was freed immediately, but it will be when the session expires, at
// the latest.
//
// A detached grant outlives its session, and its Done closes before its time limit. Release returns
// the same errors for such a grant, but still releases it at the leader, by its handle, as soon as
// there is a session. Release waits briefly for that (see awaitReturn), and Drain waits until it is
// done.
func (g *Grant) Release(ctx context.Context) error {
	err := g.releaseAndWait(ctx)
	if errors.Is(err, base.ErrNotHeld) {
		g.awaitReturn(ctx)
	}
	if g.isPersistent || g.kind == kindAdopt {
		g.recordRelease(ctx, err == nil)
	}
	g.call.afterUnlock()
	return err
}

// lastWait is how long Finish waits if its context is already done. That typically means that the
// program received a signal and is about to exit, and an unsent release would block the key for a
// SessionTTL.
const lastWait = 100 * time.Millisecond

// Finish is like Release, but for a caller that has completed its work. It only fails if the grant
// was lost before the call, because whether the release succeeds has no bearing on the work. A
// release that outlasts ctx continues in the background, as for an Async grant.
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
		g.m.requests.releaseInBackground(g)
	}
	return nil
}

func (g *Grant) releaseAndWait(ctx context.Context) error {
	m := g.m
	wake, ended, err := g.beginRelease()
	switch {
	case wake != nil:
		err := g.awaitRelease(ctx, wake)
		m.wakeups.recycle(wake)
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
		return m.waitError(g, ctx.Err())
	}
}

// beginRelease closes Done and queues the release, unless that has already happened. It returns a
// channel for the caller to wait on: the first caller gets the pooled wake channel, and concurrent
// callers get the shared ended channel. If both channels are nil, there is nothing to wait for, and
// the returned error is the final result.
func (g *Grant) beginRelease() (wake chan struct{}, ended <-chan struct{}, result error) {
	m := g.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkNowLocked()
	if g.isHeld() {
		m.requests.beginUnlock(g)
		m.closeDoneLocked(g, base.ErrUnlocked)
		m.outbox.add(g)
		if g.async {
			m.requests.releaseInBackground(g)
		}
	}
	switch {
	case !g.release: // the grant was lost
		m.meter.reportOverrun(g)
		err := g.notHeld("unlock", g.err)
		if !m.closing.isClosed() && g.needsReturn() {
			r := m.newReturnLocked(g)
			m.addLocked(r)
			m.outbox.add(r)
		}
		return nil, nil, err
	case g.async:
		return nil, nil, nil
	case g.state == finished:
		return nil, nil, g.resultLocked()
	case g.wake == nil:
		g.wake = m.wakeups.channel()
		return g.wake, nil, nil
	}
	return nil, g.endedLocked(), nil
}

// endedLocked returns a channel that is closed when g's release finishes. g must not be finished
// yet.
func (g *Grant) endedLocked() <-chan struct{} {
	x := g.extrasLocked()
	if x.ended == nil {
		x.ended = make(chan struct{})
	}
	return x.ended
}

// AwaitReleases blocks until all background releases that have been started so far have finished. A
// read has to call it first, because it could otherwise overtake those releases. A lock request
// doesn't have to, because it is queued behind them.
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

// pendingReleases returns a channel for each unfinished background release.
func (m *Manager) pendingReleases() (ended []<-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests.backgroundReleases()
}

func (g *Grant) awaitRelease(ctx context.Context, wake chan struct{}) error {
	for {
		select {
		case <-wake:
			// Wake channels are pooled, so if g isn't finished, this wakeup was left over from the channel's
			// previous user.
			if isFinished, result := g.releaseResult(wake); isFinished {
				return result
			}
		case <-ctx.Done():
			if isFinished, result := g.releaseResult(nil); isFinished {
				return result
			}
			return g.m.waitError(g, ctx.Err())
		}
	}
}

// releaseResult returns the release's result if it has finished. Otherwise it registers the given
// channel to be signalled when the release finishes. The caller passes nil if it is no longer
// waiting.
func (g *Grant) releaseResult(wake chan struct{}) (isFinished bool, result error) {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.wakeups.resume(g)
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

// isHeld reports whether the caller holds the lock: it has taken the grant, and Done is still open.
func (g *Grant) isHeld() bool { return g.state == held }

// isRecord reports whether g is an internal lock that a background job uses to store its state.
func (g *Grant) isRecord() bool { return strings.HasPrefix(g.key, wire.RecordPrefix) }

// unlocks reports whether g releases a lock, whether ours or another process's. Drain waits for
// such requests.
func (g *Grant) unlocks() bool {
	endsLock := g.release || g.kind == kindForce || g.kind == kindRelease
	return endsLock && (g.extras == nil || !g.extras.unawaited)
}

// isDetached reports whether the leader may have detached g from the session.
func (g *Grant) isDetached() bool { return g.extras != nil && g.extras.detached != nil }

// needsReturn reports whether g is a lost detached grant that still has to be released by its
// handle: the leader may still have it, and no OpReturn has been created for it yet.
func (g *Grant) needsReturn() bool {
	if !g.isDetached() || g.extras.detached.returned != nil {
		return false
	}
	return errors.Is(g.err, base.ErrSessionLost) || errors.Is(g.err, base.ErrExpired)
}

// notHeld returns the error for a call on a lost grant. The caller must hold m.mu, which
// Grant.describe and Grant.name also require.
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
	case g.isRecord(): // the key is internal, and means nothing to the application
		return "the record of a job"
	case g.extras != nil && len(g.extras.keys) > 1:
		return fmt.Sprintf("%q and %d more", g.key, len(g.extras.keys)-1)
	}
	return strconv.Quote(g.key)
}

// isOrderlyCancel reports whether g was cancelled because the background job or standby that
// requested it is stopping, or because the process is leaving. The cluster's statistics mustn't
// count that as a timeout, because they are meant to show the keys that callers wait too long for.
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
			// OpConfirm completes the revocation but produces no outcome, so we follow it with an OpFinish,
			// which does.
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

// appendUpdates appends g's OpDowngrade and OpSetTimeLimit, if the leader has yet to acknowledge
// them.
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

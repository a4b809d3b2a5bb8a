package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Request describes a lock to acquire.
type Request struct {
	Keys          []string // 1 to wire.MaxKeys distinct keys in ascending order
	Mode          wire.Mode
	Limit, Weight uint32 // a semaphore's size and the units requested; only for wire.Units
	Try           bool   // fail instead of waiting for a key
	// Each duration is at most wire.MaxTime; 0 means none. The leader counts whole milliseconds. A
	// Detached lock has no TTL.
	TTL, Cooldown, Detached time.Duration
	Value                   []byte // data shown with the holder in listings; don't modify it later
	CallSite                string // the caller's source location, for diagnostics
	Parent                  *Grant // the enclosing lock, from the same Manager; may be nil
	// Outlives is true if the request isn't cancelled when the enclosing lock (Parent) is released.
	// That lock's holder is then not considered to be waiting for the request, so the two can't form a
	// deadlock.
	Outlives bool

	Call       *Call // collects what is reported to observers; may be nil
	Unmeasured bool  // leave the lock out of the metrics; for locks that jobs use internally
	Async      bool  // Release does not wait for the leader; see AwaitReleases
	// Background marks a request made by a background job, such as a cron job. The request's wait time
	// is left out of the metrics, and cancelling the request doesn't count as a timeout.
	Background bool
	// Final marks a Detached request that stores data, which others may act on as soon as it is
	// granted. Once it is sent, the Manager never repeats it, and only withdraws it if ctx is done. It
	// fails with ErrSessionLost, with ErrForced if it is revoked, or with ErrReclaimed.
	Final bool

	usesReserve bool // a detached request may use the leader's reserved memory (see WithReserve)
}

// ErrReclaimed means that the leader granted a Request.Final while this process was disconnected,
// and then released it again. Other processes may have seen the grant in the meantime.
var ErrReclaimed = errors.New("the leader has reclaimed the grant")

type reserveKey struct{}

// WithReserve returns a context that lets detached locks use the memory that the leader otherwise
// reserves for ordinary locks. It is meant for a process that acquires a single lock in order to
// run a command, as "distlock run" does.
func WithReserve(ctx context.Context) context.Context {
	return context.WithValue(ctx, reserveKey{}, true)
}

// AcquireObserved blocks until key is granted, ctx is done or the Manager closes. Requests are
// granted in FIFO order. With try, it returns ErrHeld instead of waiting for the key, but still
// waits for a leader and for any grace period. If the session is lost, the request rejoins the back
// of the queue under the next session. The details for observers go into call, which may be nil.
//
// When ctx is done, it returns immediately. The error wraps ctx.Err(), and also ErrNoQuorum if
// there was no leader. The request is withdrawn, or released if the grant won the race.
func (m *Manager) AcquireObserved(ctx context.Context, key string, try bool, call *Call) (*Grant, error) {
	g := &Grant{m: m, key: key, try: try, call: call, measured: true}
	if err := m.await(ctx, g); err != nil {
		return nil, err
	}
	return g, nil
}

// Lock is like AcquireObserved, but accepts every kind of request.
func (m *Manager) Lock(ctx context.Context, r Request) (*Grant, error) {
	if err := r.validate(); err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	g := &Grant{m: m, key: r.Keys[0], try: r.Try, call: r.Call, measured: !r.Unmeasured, async: r.Async, background: r.Background}
	g.isPersistent = m.cfg.Carryover != nil && r.persistsFor() > 0
	if r.Call != nil {
		r.Call.Mode = r.Mode
	}
	switch {
	case !r.isPlain():
		kept := r // copy r, so that it doesn't escape to the heap for plain requests
		kept.usesReserve = r.Detached != 0 && ctx.Value(reserveKey{}) != nil
		g.extras = &extras{req: &kept, parent: r.Parent, outlives: r.Outlives, keys: r.Keys, mode: r.Mode, ttl: r.TTL, cooldown: r.Cooldown}
	case r.Parent != nil:
		g.extras = &extras{parent: r.Parent, outlives: r.Outlives}
	}
	if r.Background {
		g.extrasLocked().orderlyCancel = true // safe without m.mu, as g isn't shared yet
	}
	if err := m.await(ctx, g); err != nil {
		return nil, err
	}
	return g, nil
}

// isPlain reports whether r is for one exclusive key, with no options except perhaps Try or Parent.
// Such a request can be sent as a compact OpAcquire, unless it is nested in another lock.
func (r *Request) isPlain() bool {
	oneExclusiveKey := len(r.Keys) == 1 && r.Mode == wire.Exclusive
	hasTimes := r.TTL != 0 || r.Cooldown != 0 || r.Detached != 0
	hasDescription := len(r.Value) > 0 || r.CallSite != ""
	return oneExclusiveKey && !hasTimes && !hasDescription
}

// validate rejects a request that the leader couldn't decode. Such a request would break the link,
// and then every later link too, because the Manager would keep resending it.
func (r *Request) validate() error {
	switch {
	case len(r.Keys) == 0:
		return fmt.Errorf("%w: no key", base.ErrInvalid)
	case len(r.Keys) > wire.MaxKeys:
		return fmt.Errorf("%w: %d keys at once, at most %d", base.ErrLimit, len(r.Keys), wire.MaxKeys)
	case r.Mode > wire.Units:
		return fmt.Errorf("%w: mode %d", base.ErrInvalid, r.Mode)
	case !wire.ValidUnits(r.Mode, r.Limit, r.Weight):
		return fmt.Errorf("%w: %d units of %d", base.ErrInvalid, r.Weight, r.Limit)
	case len(r.Value) > wire.MaxValue:
		return fmt.Errorf("%w: a value of %d bytes, at most %d", base.ErrLimit, len(r.Value), wire.MaxValue)
	case len(r.CallSite) > wire.MaxWhere:
		return fmt.Errorf("%w: a source location of %d bytes, at most %d", base.ErrLimit, len(r.CallSite), wire.MaxWhere)
	}
	for i, k := range r.Keys {
		switch {
		case k == "" || i > 0 && k <= r.Keys[i-1]:
			return fmt.Errorf("%w: keys must be non-empty and in ascending order", base.ErrInvalid)
		case len(k) > wire.MaxKey:
			return fmt.Errorf("%w: a key of %d bytes, at most %d", base.ErrLimit, len(k), wire.MaxKey)
		}
	}
	for _, d := range []time.Duration{r.TTL, r.Cooldown, r.Detached} {
		if err := validateDuration(d); err != nil {
			return err
		}
	}
	return nil
}

func validateDuration(d time.Duration) error {
	switch {
	case d < 0:
		return fmt.Errorf("%w: a duration of %s", base.ErrInvalid, d)
	case d > wire.MaxTime*time.Millisecond:
		return fmt.Errorf("%w: a duration of %s, at most %s", base.ErrLimit, d, wire.MaxTime*time.Millisecond)
	}
	return nil
}

// millis converts d to milliseconds, the leader's unit. It rounds up, so a positive d never becomes
// 0.
func millis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// buildOptions builds the wire options of g. It runs whenever g gets a sequence number.
func (rs *requests) buildOptions(g *Grant) {
	x := g.extras
	if x == nil || g.kind != kindLock {
		return
	}
	under := rs.parentSeq(x)
	r := x.req
	switch {
	case r == nil && under == 0:
		x.options = nil
	case r == nil:
		x.options = &wire.RequestOptions{Keys: []string{g.key}, Under: under}
	default:
		x.options = &wire.RequestOptions{
			Keys: r.Keys, Mode: r.Mode, Limit: r.Limit, Weight: r.Weight, Under: under,
			TTL: millis(r.TTL), Cooldown: millis(r.Cooldown), Value: r.Value, Where: r.CallSite,
			Detaches: r.Detached != 0 && !r.usesReserve,
		}
	}
}

// parentSeq returns the sequence number of the innermost enclosing lock that hasn't finished
// yet, or 0 if there is none.
func (rs *requests) parentSeq(x *extras) uint64 {
	for x != nil && x.parent != nil && !x.outlives {
		if g := x.parent; rs.bySeq[g.seq] == g {
			return g.seq
		}
		x = x.parent.extras
	}
	return 0
}

package distlock

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// LockOption configures one lock request. The request returns ErrInvalid if an option is nil, has
// an invalid value or conflicts with another option. A value above its bound is ErrLimit.
type LockOption func(*lockOptions)

// lockOptions collects the LockOptions of a request. A zero field was not set.
type lockOptions struct {
	try      bool // the call is TryLock or TryLockAll
	shared   bool
	limit    int
	weight   int
	ttl      time.Duration
	detached time.Duration
	cooldown time.Duration
	wait     time.Duration
	value    []byte
	caller   bool
	async    bool
	errs     input.Errors
}

// Upper bounds of a request.
const (
	maxLimit    = wire.MaxUnits
	maxLockTime = wire.MaxTime * time.Millisecond // for TTL, Detached, Cooldown and Wait
	maxValue    = wire.MaxValue                   // bytes
	maxLockAll  = wire.MaxKeys                    // keys of one LockAll
)

// Shared requests a shared lock. A key has many shared holders or one exclusive holder. Shared
// cannot be combined with Limit.
func Shared() LockOption { return func(o *lockOptions) { o.shared = true } }

// Limit uses the key as a semaphore: up to n units are granted at once, n from 1 to 2^31-1. As
// long as the key is in use, a request of another kind returns ErrInvalid.
//
// Each request is judged by its own n, in the order of arrival, so a rolling update can change n. A
// lower n holds only when the last process with the old one has stopped.
//
// While a voter or standby runs a release without this rule, another n returns ErrInvalid too.
func Limit(n int) LockOption {
	return func(o *lockOptions) {
		o.limit = n
		checkUnits(&o.errs, "Limit", n)
	}
}

// Weight sets how many units of a semaphore the grant takes, from 1 (the default) to the limit. It
// requires Limit.
func Weight(n int) LockOption {
	return func(o *lockOptions) {
		o.weight = n
		checkUnits(&o.errs, "Weight", n)
	}
}

// TTL makes the lock expire d after Lock has returned, even if the process still runs. Lock.Extend
// restarts the timer. d is more than zero and at most 30 days.
func TTL(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.ttl = d
		checkTime(&o.errs, "TTL", d, 1)
	}
}

// Detached makes the lock outlive the process that took it. The key stays locked for d after Lock
// has returned, unless the lock is unlocked, or released or adopted by its Handle. A process that
// dies while Lock waits leaves no detached lock. If the process dies just before Lock returns, the
// key may stay locked for d.
//
// Lock.Done closes when four fifths of d have passed, and when the process loses its session. The
// key stays locked then. Unlock still releases it, but returns an error that matches ErrNotHeld. d
// is more than zero and at most 30 days. When memory runs short, detached locks get ErrLimit before
// other locks do: see Config.MaxState. A cluster without DataDir forgets them when it starts
// afresh.
//
// The leader measures d without the wall clock, so the lock never ends early. It ends half a second
// late if the leader has changed meanwhile, and up to 15s later for each crash of a leader. Time
// without a leader may not count. The same holds for a Cooldown. A second commit starts d, so Lock
// takes twice as long as for other locks.
func Detached(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.detached = d
		checkTime(&o.errs, "Detached", d, 1)
	}
}

// Cooldown keeps the key locked for d after the lock ended without its holder's Unlock, because the
// holder's code may still be running. That is the case after expiry, a lost session, ForceUnlock,
// Revoke and Release, and if the process leaves while it holds the lock. An Unlock that never
// reached the cluster counts as a lost session. Adopt does not end a lock, so no cooldown runs. d
// is at most 30 days; zero means no cooldown.
//
// If a process loses its session just when its TryLock is granted, the cooldown of that grant runs,
// although the caller never had the lock. The call can then return ErrBusy for its own lost grant.
func Cooldown(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.cooldown = d
		checkTime(&o.errs, "Cooldown", d, 0)
	}
}

// Wait limits how long Lock, LockAll and Do wait for the key, to d. ctx limits the waiting as well,
// and in Do also the work under the lock. When d has passed, the error matches
// context.DeadlineExceeded, and ErrBusy if others had the key. For TryLock, d limits the wait for
// a cluster that grants locks. d is more than zero and at most 30 days.
func Wait(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.wait = d
		if d <= 0 {
			o.errs.Invalid("Wait", d, "it must be more than zero; use TryLock to avoid waiting")
			return
		}
		checkTime(&o.errs, "Wait", d, 1)
	}
}

// Value attaches a copy of b to the grant. Cluster.Locks returns it in Holder.Value. b has at most
// 4 KiB.
func Value(b []byte) LockOption {
	n := len(b)
	b = bytes.Clone(b[:min(n, maxValue)])
	return func(o *lockOptions) {
		o.value = b
		if n > maxValue {
			o.errs.Limit("Value of %d bytes; at most %d", n, maxValue)
		}
	}
}

// Caller records the file and line of the call that takes the lock, and of up to three calls that
// led to it, as in "shop/locks.go:12 from shop/orders.go:40". They appear in Holder.Caller
// and in the errors of requests that wait for the key. A direct go statement, as in
// "go c.RunSingleton(...)", has no line; wrap the call in a function.
func Caller() LockOption { return func(o *lockOptions) { o.caller = true } }

// AsyncUnlock makes Unlock, and the end of Do, return as soon as Done is closed and the release is
// queued. The caller then waits for one commit, that of Lock, instead of two.
//
// Later calls of this process see the release. Other processes may see the key held for one more
// commit. So do not use it for a key that others take with TryLock: a client's next request can
// reach another process before the release, and get ErrBusy there.
//
// Leave waits for such releases. Unlock still fails for a lock that was lost, but not if the
// session is lost or the process ends before the commit. The key may then stay locked until the
// session or the time of Detached ends, and its Cooldown runs.
func AsyncUnlock() LockOption { return func(o *lockOptions) { o.async = true } }

func checkUnits(errs *input.Errors, option string, n int) {
	switch {
	case n < 1:
		errs.Invalid(option, n, "it must be at least 1")
	case n > maxLimit:
		errs.Limit("%s of %d; at most %d", option, n, maxLimit)
	}
}

func checkTime(errs *input.Errors, option string, d, least time.Duration) {
	switch {
	case d < 0 && least == 0:
		errs.Invalid(option, d, "it must not be negative")
	case d < least:
		errs.Invalid(option, d, "it must be more than zero; leave the option out for none")
	case d > maxLockTime:
		errs.Limit("%s of %v; at most 30 days", option, d)
	}
}

// buildLockOptions applies opts. Its error lists all problems and matches ErrInvalid or ErrLimit.
func buildLockOptions(opts []LockOption) (lockOptions, error) {
	var o lockOptions
	for i, opt := range opts {
		if opt == nil {
			o.errs.Invalid("LockOption", "nil", "it is number %d of %d; leave it out", i+1, len(opts))
			continue
		}
		opt(&o)
	}
	o.checkConflicts()
	return o, o.errs.Err()
}

// buildDefaults applies Config.Defaults, and adds their errors to errs.
func buildDefaults(errs *input.Errors, defaults []LockOption) *lockOptions {
	if len(defaults) == 0 {
		return nil
	}
	o, err := buildLockOptions(defaults)
	if err != nil {
		errs.Invalid("Config.Defaults", "option", "%w", err)
	}
	names := []string{"Shared", "Limit", "Weight", "Detached", "Cooldown", "Value"}
	for i, set := range []bool{o.shared, o.limit != 0, o.weight != 0, o.detached != 0, o.cooldown != 0, len(o.value) > 0} {
		if set {
			errs.Invalid("Config.Defaults", names[i], "only Wait, TTL, Caller and AsyncUnlock fit every key; pass it to the call")
		}
	}
	return &o
}

// fillFrom sets the options that o lacks to their defaults.
func (o *lockOptions) fillFrom(defaults *lockOptions) {
	o.wait = cmp.Or(o.wait, defaults.wait)
	o.caller = o.caller || defaults.caller
	// An exit can lose a queued release, and a try of another process can overtake it.
	needsCommittedRelease := o.detached > 0 || o.cooldown > 0 || o.try
	if !needsCommittedRelease {
		o.async = o.async || defaults.async
	}
	if o.detached == 0 {
		o.ttl = cmp.Or(o.ttl, defaults.ttl)
	}
}

func (o *lockOptions) checkConflicts() {
	if o.shared && o.limit != 0 {
		o.errs.Invalid("Shared", "with Limit", "a semaphore has no shared holders; use one of them")
	}
	if o.weight > 0 && o.limit == 0 {
		o.errs.Invalid("Weight", o.weight, "it counts units of a Limit, and there is none; add Limit")
	}
	if o.detached > 0 && o.ttl > 0 {
		o.errs.Invalid("TTL", o.ttl, "a Detached lock already has a duration; use one of them")
	}
	if o.limit > 0 && o.weight > o.limit {
		o.errs.Invalid("Weight", o.weight, "it could never be granted under Limit %d; use at most that", o.limit)
	}
}

// request converts o to a request without keys.
func (o *lockOptions) request(sessions *session.Manager) session.Request {
	r := session.Request{Try: o.try, TTL: o.ttl, Cooldown: o.cooldown, Detached: o.detached, Value: o.value, Async: o.async}
	switch {
	case o.shared:
		r.Mode = wire.Shared
	case o.limit > 0:
		r.Mode = wire.Units
		r.Limit = uint32(o.limit)
		r.Weight = uint32(max(o.weight, 1))
	}
	if o.caller {
		r.Where = sessions.CallSite()
	}
	return r
}

// checkKey returns an error unless key has 1 to 1,024 bytes. All byte values are allowed.
func checkKey(key string) error {
	switch {
	case key == "":
		return fmt.Errorf("%w key: it is empty; use at least one byte", ErrInvalid)
	case len(key) > wire.MaxKey:
		return fmt.Errorf("%w: a key of %d bytes; at most %d: use a hash of it", ErrLimit, len(key), wire.MaxKey)
	}
	return nil
}

package distlock

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/wire"
)

// LockOption configures a lock request. The request fails with ErrInvalid if an option is nil,
// invalid or conflicts with another, and with ErrLimit if a value exceeds its maximum.
type LockOption func(*lockOptions)

// lockOptions collects a request's LockOptions. A zero field means that the option wasn't given.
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
	errs     settings.Errors
}

// Limits on a single request.
const (
	maxLimit    = wire.MaxUnits
	minLockTime = time.Millisecond                // for TTL, Detached and Cooldown
	maxLockTime = wire.MaxTime * time.Millisecond // for TTL, Detached, Cooldown and Wait
	maxValue    = wire.MaxValue                   // bytes
	maxLockAll  = wire.MaxKeys                    // keys of one LockAll
)

// Shared requests a shared (read) lock. A key can have many shared holders or one exclusive holder.
// Shared cannot be combined with Limit.
func Shared() LockOption { return func(o *lockOptions) { o.shared = true } }

// Limit treats the key as a semaphore with n units, from 1 to 2^31-1. While the key is in use,
// requests for any other kind of lock return ErrInvalid.
//
// Use the same n for a key everywhere. Each request is checked against its own n, in FIFO order, so
// a caller with a higher n can exceed the others' limit. You can change n in a rolling update. A
// lower n is only enforced once every process using the old value has stopped.
func Limit(n int) LockOption {
	return func(o *lockOptions) {
		o.limit = n
		checkUnits(&o.errs, "Limit", n)
	}
}

// Weight sets how many semaphore units to acquire, from 1 (the default) up to the limit. It
// requires Limit.
func Weight(n int) LockOption {
	return func(o *lockOptions) {
		o.weight = n
		checkUnits(&o.errs, "Weight", n)
	}
}

// TTL expires the lock d after Lock returns, even if the process is still running. Lock.Extend
// resets the timer. d must be between 1ms and 30 days. The lock can still be lost sooner; for a
// minimum hold time, use [Detached].
//
// An expiry during Do or before Unlock is logged as a warning. To let a lock expire on purpose,
// don't unlock it.
func TTL(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.ttl = d
		checkTime(&o.errs, "TTL", d)
	}
}

// Detached keeps the key locked for d, even if the process is paused, is partitioned or exits. Use
// it for work that cannot notice a lost lock, or for a lock that must outlive its process. You can
// still unlock it early, and any process can release, extend or adopt it through its [Handle].
//
// Choose d so that your slowest work finishes within 80% of it. The rest is a margin for clock
// drift. d must be between 1ms and 30 days.
//
// Done closes after 80% of d, or when the process loses its session. The key then stays locked.
// Unlock still releases it, but returns an error matching ErrNotHeld.
//
// The lock also outlasts its cluster, so a long one needs storage. If d plus the Cooldown exceeds
// SessionTTL, configure a Witness or a DataDir, or the call fails with ErrInvalid. It fails with
// ErrLimit if that storage or Config.MaxState is nearly full. The manual covers the [costs].
//
// That applies to a single process and on loopback too, because a restart would free the key early.
// Only distlocktest accepts any duration, so a call can pass there and fail in production.
//
// [costs]: https://github.com/godistlock/distlock/blob/main/docs/detached.md
func Detached(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.detached = d
		checkTime(&o.errs, "Detached", d)
	}
}

// Cooldown keeps the key locked for d after the lock is lost, since the holder's code may still be
// running. It applies after expiry, session loss, ForceUnlock, Revoke and Release, and when the
// process leaves while holding the lock. It doesn't apply after Adopt, or after an Unlock that
// reaches the cluster. Nothing ends a cooldown early.
//
// d must be between 1ms and 30 days; zero disables the cooldown. A cooldown outlasts its cluster in
// the same way as a [Detached] lock, with the same errors and costs.
func Cooldown(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.cooldown = d
		switch {
		case d < 0:
			o.errs.Invalid("Cooldown", d, "it must not be negative")
		case d > 0:
			checkTime(&o.errs, "Cooldown", d)
		}
	}
}

// Wait sets a timeout for acquiring the key in Lock, LockAll, Do and DoAll. Unlike a deadline on
// ctx, which also applies, it does not limit the work inside Do. On timeout, the error matches
// context.DeadlineExceeded, plus ErrBusy if the key was in use. For TryLock, it bounds the wait for
// the cluster to become available. d must be positive and at most 30 days.
func Wait(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.wait = d
		if d <= 0 {
			o.errs.Invalid("Wait", d, "it must be positive; use TryLock to avoid waiting")
			return
		}
		// A short wait is safe, and is often what remains of a deadline.
		checkTime(&o.errs, "Wait", max(d, minLockTime))
	}
}

// Value attaches a copy of b, up to 4 KiB, to the lock. Cluster.Locks returns it in Holder.Value.
// A Witness stores the value of a Detached lock encrypted, and only if there is a Config.Secret.
// Otherwise a new cluster restores that lock without its value.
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

// Caller records the file and line that acquired the lock and up to three of its callers, as in
// "shop/locks.go:12 from shop/orders.go:40". They appear in Holder.Caller and in the errors
// returned to waiters. A bare go statement such as "go c.RunSingleton(...)" has no call site; wrap
// it in a function.
func Caller() LockOption { return func(o *lockOptions) { o.caller = true } }

// AsyncUnlock makes Unlock and Do return as soon as Done is closed and the release is queued, so
// the caller waits for one commit instead of two. Leave waits for pending releases.
//
// Later calls from this process observe the release unless the lock or its session is lost first.
// Other processes may see the key as held for one more commit, so avoid the option for keys that
// they acquire with TryLock.
//
// Unlock can't report a session loss or exit before the release commits. The key may then stay
// locked until the session or Detached lock expires, followed by any Cooldown.
func AsyncUnlock() LockOption { return func(o *lockOptions) { o.async = true } }

func checkUnits(errs *settings.Errors, option string, n int) {
	switch {
	case n < 1:
		errs.Invalid(option, n, "it must be at least 1")
	case n > maxLimit:
		errs.Limit("%s of %d; at most %d", option, n, maxLimit)
	}
}

// checkTime validates a duration for which a key stays locked. One below minLockTime has almost
// certainly lost its unit, and the key would be free before the caller's work begins.
func checkTime(errs *settings.Errors, option string, d time.Duration) {
	switch {
	case d <= 0:
		errs.Invalid(option, d, "it must be positive; omit the option if you don't need it")
	case d < minLockTime:
		errs.Invalid(option, d, "it must be at least %v; a plain number counts nanoseconds, so give it a unit, as in 30*time.Second", minLockTime)
	case d > maxLockTime:
		errs.Limit("%s of %v; at most 30 days", option, d)
	}
}

// buildLockOptions applies opts. Its error lists all problems and matches ErrInvalid or ErrLimit.
func buildLockOptions(opts []LockOption) (lockOptions, error) {
	var o lockOptions
	for i, opt := range opts {
		if opt == nil {
			o.errs.Invalid("LockOption", "nil", "it is option %d of %d; omit it", i+1, len(opts))
			continue
		}
		opt(&o)
	}
	o.checkConflicts()
	return o, o.errs.Err()
}

// buildDefaults applies Config.Defaults, and adds their errors to errs.
func buildDefaults(errs *settings.Errors, defaults []LockOption) *lockOptions {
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
			errs.Invalid("Config.Defaults", names[i], "only Wait, TTL, Caller and AsyncUnlock can apply to every key; pass it to the call")
		}
	}
	return &o
}

// fillFrom fills in o's unset options from defaults.
func (o *lockOptions) fillFrom(defaults *lockOptions) {
	o.wait = cmp.Or(o.wait, defaults.wait)
	o.caller = o.caller || defaults.caller
	// AsyncUnlock isn't a safe default for every lock: a queued release is lost if the process exits,
	// and another process's TryLock can overtake it.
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
		o.errs.Invalid("Weight", o.weight, "it counts units of a Limit, but none is set; add Limit")
	}
	if o.detached > 0 && o.ttl > 0 {
		o.errs.Invalid("TTL", o.ttl, "a Detached lock already has a duration; use only one of them")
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
		r.CallSite = sessions.CallSite()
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

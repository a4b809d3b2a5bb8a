package distlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// Locker has the methods of *Cluster that take locks. Adding a method is a breaking change.
//
// In a unit test, use distlocktest.NewLocker. A mock cannot make a working [Lock].
type Locker interface {
	// Lock waits until key is granted or ctx ends. See [Cluster.Lock].
	Lock(ctx context.Context, key string, opts ...LockOption) (*Lock, error)
	// TryLock fails with ErrBusy where Lock would wait for others. See [Cluster.TryLock].
	TryLock(ctx context.Context, key string, opts ...LockOption) (*Lock, error)
	// LockAll takes all keys with one fence, or none. See [Cluster.LockAll].
	LockAll(ctx context.Context, keys []string, opts ...LockOption) (*Lock, error)
	// Do calls fn while it holds key. See [Cluster.Do].
	Do(ctx context.Context, key string, fn func(ctx context.Context, fence Fence) error, opts ...LockOption) error
}

var _ Locker = (*Cluster)(nil)

// Lock is one grant. It is safe for concurrent use.
//
// Only a lock call makes a Lock, and the methods of a nil or empty one panic. A test gets real ones
// without a cluster from distlocktest.NewLocker.
type Lock struct {
	cluster *Cluster
	grant   *session.Grant
	keys    *[]string // the distinct keys of LockAll in the caller's order; otherwise nil
	outer   *Lock     // the lock in which this one is nested, or nil
	taker   session.Taker
}

// granted returns the grant of l. It panics if no lock call has made l, because methods such as
// Fence have no error, and an invented result would let a test pass that takes no lock.
func (l *Lock) granted() *session.Grant {
	if l == nil || l.grant == nil {
		panic("distlock: this Lock is nil or empty: check the error of the lock call; " +
			"in a test, use distlocktest.NewLocker instead of a mock")
	}
	return l.grant
}

// Key returns the locked key. For a lock from LockAll, it returns the first key.
func (l *Lock) Key() string {
	grant := l.granted()
	if l.keys != nil {
		return (*l.keys)[0]
	}
	return grant.Key()
}

// Keys returns all locked keys, without duplicates.
func (l *Lock) Keys() []string {
	grant := l.granted()
	if l.keys != nil {
		return slices.Clone(*l.keys)
	}
	return grant.Keys()
}

// Mode returns the kind of the lock. It is SharedMode after Downgrade.
func (l *Lock) Mode() Mode { return modes[l.granted().Mode()] }

// Fence returns the lock's fencing token, which is greater than those of all earlier grants in the
// cluster. Pass it to the protected resource, and let the resource reject smaller fences (see
// Guard). Nothing else protects against a holder that was paused until its lock expired.
func (l *Lock) Fence() Fence { return Fence(l.granted().Fence()) }

// Done returns a channel that is closed when the caller can no longer rely on the lock. It is
// closed before the next holder is granted the key, if this process is not paused and the rates of
// the clocks differ by less than a fifth.
func (l *Lock) Done() <-chan struct{} { return l.granted().Done() }

// Err returns nil until Done is closed. Then it returns an error that matches ErrUnlocked,
// ErrExpired, ErrForced, ErrMoved, ErrSessionLost or ErrClosed.
func (l *Lock) Err() error { return l.granted().Err() }

// Context returns a context that ends with parent, and with l before the next holder is granted the
// key. Its cause is then l.Err(), or ErrLeaving if Leave is about to take l away. Locks that are
// taken with it count as nested (see Cluster.Lock), and FenceFrom returns l's fence. It costs no
// goroutine, and memory until it ends. The methods of parent must not call this package.
func (l *Lock) Context(parent context.Context) context.Context {
	return withLock(l.granted().Context(parent), l)
}

// Unlock closes Done, sends the release, and blocks until the release is committed. ctx limits only
// the wait: if ctx ends, Unlock returns its error and the release continues. A later Unlock waits
// for the same release. After a successful Unlock, further calls return nil, so you can defer
// Unlock and also call it early. With the option AsyncUnlock, it does not block.
//
// If the lock was lost, the error matches ErrNotHeld and the reason that Err returns. A Detached
// lock may stay locked in the cluster after ErrExpired or ErrSessionLost. Unlock then releases it
// in the background, unless another process has adopted it.
func (l *Lock) Unlock(ctx context.Context) error { return l.granted().Release(ctx) }

// Extend makes the lock expire ttl from now, even if it had no TTL. ttl is more than zero and at
// most 30 days. If the lock was lost, the error matches ErrNotHeld and the reason that Err returns.
//
// For a Detached lock, Extend blocks until the new time is committed or ctx ends. A call that timed
// out may still be committed later, and so shorten the lock. Until the commit, Done follows the
// earlier of the two times. Other locks have a local timer, so Extend returns at once.
func (l *Lock) Extend(ctx context.Context, ttl time.Duration) error {
	grant := l.granted()
	var errs input.Errors
	checkTime(&errs, "Extend", ttl, 1)
	if err := errs.Err(); err != nil {
		return err
	}
	return grant.Extend(ctx, ttl)
}

// Downgrade turns an exclusive lock into a shared one, atomically and with the same fence. Waiting
// shared requests are granted in the same step. Downgrade blocks until the change is committed. If
// ctx ends first, the change still happens.
//
// Downgrade returns nil for a shared lock and ErrInvalid for a semaphore. If the lock was lost, the
// error matches ErrNotHeld and the reason that Err returns.
func (l *Lock) Downgrade(ctx context.Context) error { return l.granted().Downgrade(ctx) }

// Handle returns the lock's handle. The handle cannot be derived from the fence. It stays the same
// after Adopt, and is valid until the grant ends.
func (l *Lock) Handle() Handle { return Handle(l.granted().Handle().String()) }

// Handle is opaque text that identifies a grant. Any process of the cluster that has the handle can
// pass it to Cluster.Release, Cluster.Extend or Cluster.Adopt.
type Handle string

func (h Handle) parse() (wire.Handle, error) {
	w, err := wire.ParseHandle(string(h))
	if err != nil {
		return wire.Handle{}, fmt.Errorf("%w handle of %d bytes: it does not come from Lock.Handle", ErrInvalid, len(h))
	}
	return w, nil
}

// Lock blocks until a majority has stored the grant of key, or until ctx ends. Requests for a key
// are served first come, first served. The lock is held until Unlock, also after ctx has ended. If
// the program drops the Lock without Unlock, Config.Logger gets a warning with the call site.
//
// If ctx ends or the time of Wait is up, Lock returns at once and leaves nothing behind. The error
// matches the context's error, and also ErrNoQuorum if no leader was known, or else ErrBusy if
// others had the key. It names the holder shortly before the deadline, or after a cancel, the
// holder when the wait began. If the process loses its session, the request queues again. The same
// happens if its turn comes after its connection has been closed for 250 ms, because a dead waiter
// must not block the key. One call gives at most one grant, even if a reply is lost.
//
// A context from Lock.Context or Do makes the request nested. If that context already holds key
// exclusively, Lock returns ErrDeadlock at once. If nested requests wait for each other in a
// cycle, the youngest gets ErrDeadlock within a second. Cycles through a semaphore (see Limit)
// are not found, so give such requests a deadline. A context that does not end with the lock, such
// as that of context.WithoutCancel, is not nested. Use it for a goroutine that outlives the holder
// and needs the same key. The holder must not wait for that goroutine, because no error would end
// that deadlock.
//
// A key has 1 to 1,024 bytes. Other errors match ErrInvalid, ErrLimit, ErrLeaving or ErrClosed.
func (c *Cluster) Lock(ctx context.Context, key string, opts ...LockOption) (*Lock, error) {
	l, err := c.acquire(ctx, key, false, opts)
	return tracked(ctx, l), err
}

// TryLock takes key without waiting for others. The error matches [ErrBusy] if others have or await
// the key, if its Cooldown runs, or if ctx itself holds it. No other error says that the key is in
// use.
//
// TryLock usually blocks for one commit. It also waits for a leader, and for the end of a new
// cluster's grace period, but never in the key's queue. If ctx ends or the time of Wait is up, the
// error matches the context's error and never ErrBusy. Without a leader it matches ErrNoQuorum too.
//
// To run something once per interval, use RunCron: after Unlock, the next caller gets the key at
// once.
func (c *Cluster) TryLock(ctx context.Context, key string, opts ...LockOption) (*Lock, error) {
	l, err := c.acquire(ctx, key, true, opts)
	return tracked(ctx, l), err
}

// tracked returns l, which may be nil, and arranges the warning for a forgotten Unlock. The method
// that the application has called must call it directly.
func tracked(ctx context.Context, l *Lock) *Lock {
	if l != nil {
		l.grant.Track(ctx, &l.taker, 2)
	}
	return l
}

func (c *Cluster) acquire(ctx context.Context, key string, try bool, opts []LockOption) (_ *Lock, err error) {
	call := c.observers.Begin(ctx, key)
	defer c.observers.End(call, &err)
	if err := c.usable(); err != nil {
		return nil, fmt.Errorf("lock %q: %w", key, err)
	}
	if err := checkKey(key); err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	hasOptions := len(opts) > 0 || c.defaults != nil
	if !hasOptions && LockFrom(ctx) == nil {
		grant, err := c.sessions.AcquireObserved(ctx, key, try, call)
		if err != nil {
			return nil, c.explainLock(err)
		}
		return &Lock{cluster: c, grant: grant}, nil
	}
	r, wait, err := c.request(try, opts)
	if err != nil {
		return nil, fmt.Errorf("lock %q: %w", key, err)
	}
	r.Keys = []string{key}
	r.Call = call
	outer := c.nest(ctx, &r)
	grant, err := c.take(ctx, r, wait)
	if err != nil {
		return nil, err
	}
	return &Lock{cluster: c, grant: grant, outer: outer}, nil
}

// explainLock is explain for a lock call. If the call timed out during startup, it also says how to
// avoid that: a service that exits on this error restarts the grace period each time it comes back.
func (c *Cluster) explainLock(err error) error {
	isStarting := c.node != nil && !c.wasReady.Load()
	if isStarting && errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrBusy) {
		return fmt.Errorf("%w; this process is still starting, so call WaitReady before the first lock", c.explain(err))
	}
	return c.explain(err)
}

// explain adds the current cause to an error that matches ErrNoQuorum.
func (c *Cluster) explain(err error) error {
	if !errors.Is(err, ErrNoQuorum) || c.node == nil { // distlocktest.NewLocker has no node
		return err
	}
	if !isClosed(c.joined) {
		return c.explainJoin(err)
	}
	if why := c.node.Dashboard.Waiting(); why != "" {
		return fmt.Errorf("%w; %s", err, why)
	}
	return c.node.Dashboard.WithNetworkFault(err)
}

// request builds a request from opts and Config.Defaults. wait is the value of the option Wait, or
// 0.
func (c *Cluster) request(try bool, opts []LockOption) (r session.Request, wait time.Duration, err error) {
	o, err := buildLockOptions(opts)
	if err != nil {
		return session.Request{}, 0, err
	}
	o.try = try
	if c.defaults != nil {
		o.fillFrom(c.defaults)
	}
	return o.request(c.sessions), o.wait, nil
}

// nest tells r the lock whose context ctx is, and returns that lock, or nil.
func (c *Cluster) nest(ctx context.Context, r *session.Request) *Lock {
	outer, _ := ctx.Value(grantKey{}).(contextGrant)
	r.Under = c.enclosing(outer.lock)
	r.Outlives = r.Under != nil && session.Outlives(ctx, outer.ctx)
	return outer.lock
}

// enclosing returns the innermost grant of c among l and the locks in which l is nested, or nil.
func (c *Cluster) enclosing(l *Lock) *session.Grant {
	for ; l != nil; l = l.outer {
		if l.cluster == c {
			return l.grant
		}
	}
	return nil
}

// LockAll takes all keys at once, with one fence. It blocks until they are granted or ctx ends, and
// holds none of them while it waits. Requests in opposite orders do not deadlock. Others may take
// the free keys meanwhile, but after 32 such grants the request gets priority.
//
// The options apply to all keys. A key named twice counts once, and more than 64 keys are ErrLimit.
// The other errors are those of Lock.
func (c *Cluster) LockAll(ctx context.Context, keys []string, opts ...LockOption) (*Lock, error) {
	l, err := c.acquireAll(ctx, keys, false, opts)
	return tracked(ctx, l), err
}

// TryLockAll takes all keys at once, or none. It fails with [ErrBusy] whenever LockAll would have
// to wait for others, and otherwise behaves like TryLock.
func (c *Cluster) TryLockAll(ctx context.Context, keys []string, opts ...LockOption) (*Lock, error) {
	l, err := c.acquireAll(ctx, keys, true, opts)
	return tracked(ctx, l), err
}

func (c *Cluster) acquireAll(ctx context.Context, keys []string, try bool, opts []LockOption) (_ *Lock, err error) {
	call := c.observers.Begin(ctx, keys...)
	defer c.observers.End(call, &err)
	if err := c.usable(); err != nil {
		return nil, fmt.Errorf("lock all: %w", err)
	}
	named, sorted, err := distinctKeys(keys)
	if err != nil {
		return nil, fmt.Errorf("lock all: %w", err)
	}
	r, wait, err := c.request(try, opts)
	if err != nil {
		return nil, fmt.Errorf("lock all %q and so on: %w", named[0], err)
	}
	r.Keys = sorted
	r.Call = call
	outer := c.nest(ctx, &r)
	if call != nil {
		call.Keys = append(call.Keys[:0], named...)
	}
	grant, err := c.take(ctx, r, wait)
	if err != nil {
		return nil, err
	}
	return &Lock{cluster: c, grant: grant, keys: &named, outer: outer}, nil
}

// take blocks until r is granted or ctx ends. A positive wait is an additional timeout.
func (c *Cluster) take(ctx context.Context, r session.Request, wait time.Duration) (*session.Grant, error) {
	if wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	grant, err := c.sessions.Lock(ctx, r)
	if err != nil {
		return nil, c.explainLock(err)
	}
	return grant, nil
}

// distinctKeys validates keys and removes duplicates. It returns them in the caller's order and
// sorted.
func distinctKeys(keys []string) (named, sorted []string, err error) {
	if len(keys) == 0 {
		return nil, nil, fmt.Errorf("%w: no key is named; pass at least one", ErrInvalid)
	}
	named = make([]string, 0, min(len(keys), maxLockAll))
	seen := make(map[string]bool, len(keys))
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return nil, nil, err
		}
		if !seen[key] {
			seen[key] = true
			named = append(named, key)
		}
	}
	if len(named) > maxLockAll {
		return nil, nil, fmt.Errorf("%w: %d keys at once; at most %d: use one key that covers them", ErrLimit, len(named), maxLockAll)
	}
	sorted = slices.Clone(named)
	slices.Sort(sorted)
	return named, sorted, nil
}

// Do locks key, calls fn, and unlocks key when fn returns or panics. ctx limits both the wait and
// fn; use Wait to limit only the wait. The context of fn also ends when the lock is lost, and
// shortly before Leave takes the lock away.
//
// If Do does not get the key, it returns the error of Lock, and fn has not run. If the lock was
// still held when fn returned, Do returns the result of fn, whatever becomes of the release.
// Otherwise the error also matches ErrNotHeld and the reason.
//
// Let fn return the error of its guard. If that has admitted a greater fence although the exclusive
// lock is still held, another cluster probably uses the resource. Config.Logger then gets a
// warning, and the dashboard counts the call as failed. That works with the guards of this package
// and of contrib, but not across HTTP or gRPC.
//
// Do waits for the release until ctx ends or the session expires, and for 100 ms if ctx has ended
// before. After that, the release goes on in the background, as with AsyncUnlock.
//
// For a job that runs as long as the process, use RunSingleton.
func (c *Cluster) Do(ctx context.Context, key string, fn func(ctx context.Context, fence Fence) error, opts ...LockOption) (err error) {
	l, err := c.acquire(ctx, key, false, opts)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			l.grant.NoteTimeout()
		}
		l.grant.NoteError(err)
		if lost := l.grant.Finish(ctx); lost != nil {
			err = errors.Join(err, lost)
		}
	}()
	return fn(withLock(l.grant.WorkContext(ctx), l), l.Fence())
}

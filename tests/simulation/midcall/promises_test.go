//go:build long || slowbuild

package midcall_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
)

// A promise checks part of a call's doc comment.
type promise struct {
	name  string
	kind  kind
	check func(*trial)
}

func allPromises() (all []promise) {
	only := func(k kind, name string, check func(*trial)) { all = append(all, promise{name, k, check}) }
	both := func(name string, check func(*trial)) {
		only(ordinary, name, check)
		only(detached, name, check)
	}

	for _, a := range acquirers {
		both(a.name+" of a free key", a.freeKey)
		both(a.name+" of a busy key", a.busyKey)
		both(a.name+" of a key that is being released", a.releasedKey)
		only(ordinary, a.name+" starts the TTL", a.startsTTL)
		only(detached, a.name+" starts the expiry", a.startsExpiry)
	}

	both("Do with short work", does(false))
	both("Do with work that outlasts the fault", does(true))
	only(detached, "Do with work that outlasts the expiry", doOverruns)

	both("Unlock", unlocks())
	both("Unlock with AsyncUnlock", unlocks(distlock.AsyncUnlock()))
	both("Unlock with a Cooldown", unlockSkipsCooldown)
	both("Unlock after the fault", unlocksAfterRecovery)
	only(detached, "Unlock after the expiry", unlockOverruns)

	only(ordinary, "Lock.Extend", extendResetsTTL)
	only(detached, "Lock.Extend renews", extends(lockExtend, onVictim, expiry))
	only(detached, "Lock.Extend shortens", extends(lockExtend, onVictim, expiry/4))
	both("Downgrade", downgrades)

	for _, s := range []side{onVictim, byVictim} {
		only(detached, fmt.Sprint("Cluster.Extend renews, ", s), extends(clusterExtend, s, expiry))
		only(detached, fmt.Sprint("Cluster.Extend shortens, ", s), extends(clusterExtend, s, expiry/4))
		both(fmt.Sprint("Release, ", s), ends(release, s, distlock.ErrUnlocked))
		both(fmt.Sprint("ForceUnlock, ", s), ends(forceUnlock, s, distlock.ErrForced))
		both(fmt.Sprint("Revoke, ", s), ends(revoke, s, distlock.ErrForced))
		both(fmt.Sprint("Adopt, ", s), adopts(s))
	}
	return all
}

// An acquirer is one of the calls that return a Lock.
type acquirer struct {
	name     string
	try, all bool
}

var acquirers = []acquirer{
	{name: "Lock"},
	{name: "TryLock", try: true},
	{name: "LockAll", all: true},
	{name: "TryLockAll", try: true, all: true},
}

func (a acquirer) keys(t *trial) []string {
	if a.all {
		return []string{t.key, t.key + "-second"}
	}
	return []string{t.key}
}

// acquire makes the call under test on the victim.
func (a acquirer) acquire(t *trial, opts []distlock.LockOption, documented ...error) (lock *distlock.Lock, err error) {
	t.call(func() error {
		switch {
		case a.try && a.all:
			lock, err = t.victim.TryLockAll(t.ctx, a.keys(t), opts...)
		case a.all:
			lock, err = t.victim.LockAll(t.ctx, a.keys(t), opts...)
		case a.try:
			lock, err = t.victim.TryLock(t.ctx, t.key, opts...)
		default:
			lock, err = t.victim.Lock(t.ctx, t.key, opts...)
		}
		return err
	}, documented...)
	return lock, err
}

// A free key is never busy. The call yields one grant for all its keys, or leaves nothing behind.
func (a acquirer) freeKey(t *trial) {
	lock, err := a.acquire(t, t.options())
	if err != nil {
		t.want(!a.try || !errors.Is(err, distlock.ErrBusy), "got %q, want no ErrBusy", err)
		if !t.mayStrand() {
			t.wantFreeAfterRecovery(a.keys(t)...)
		}
		return
	}
	next := t.queueBehind(lock)
	for _, key := range a.keys(t) {
		err := t.other.CheckFence(t.background, key, lock.Fence())
		t.want(err == nil || lock.Err() != nil, "CheckFence(%q) = %v while Done is open, want nil", key, err)
	}
	t.releaseAfterRecovery(lock)
	next()
	t.wantFreeAfterRecovery(a.keys(t)...)
}

// A busy key is never granted. The call returns within its Wait, holds no other key meanwhile, and
// withdraws its request.
func (a acquirer) busyKey(t *trial) {
	const wait = 2 * time.Second
	holder := t.hold(t.other, heldAt)
	t.waits = !a.try
	_, err := a.acquire(t, t.options(distlock.Wait(wait)), distlock.ErrBusy, context.DeadlineExceeded)
	t.want(err != nil, "got a lock, want an error")
	t.want(t.returnedAt <= t.callAt+wait, "the call returned, want that within %v", wait)
	if isAny(err, context.Canceled, context.DeadlineExceeded) {
		t.want(!a.try || !errors.Is(err, distlock.ErrBusy), "got %q, want no ErrBusy with the context's error", err)
	} else {
		t.want(a.try || !errors.Is(err, distlock.ErrBusy), "got %q, want the context's error too", err)
	}
	t.sleepUntil(recoveredAt)
	if a.all {
		t.wantFreeAfterRecovery(a.keys(t)[1])
	}
	err = holder.Unlock(t.background)
	t.want(err == nil, "the holder's Unlock = %v, want nil", err)
	t.wantFreeAfterRecovery(t.key)
}

// The key changes hands during the fault. It has one holder at a time, and is not left behind.
func (a acquirer) releasedKey(t *trial) {
	holder := t.hold(t.other, heldAt)
	time.AfterFunc(t.callAt+hop-t.now(), func() { holder.Unlock(t.background) })
	var documented []error
	if a.try {
		documented = append(documented, distlock.ErrBusy)
	}
	lock, err := a.acquire(t, t.options(), documented...)
	if err == nil {
		t.want(holder.Err() != nil, "got the key, want the previous holder's Done to close first")
		t.want(lock.Fence() > holder.Fence(), "got token %d, want more than %d", lock.Fence(), holder.Fence())
		t.releaseAfterRecovery(lock)
	}
	if err == nil || !t.mayStrand() {
		t.wantFreeAfterRecovery(a.keys(t)...)
	}
}

// A TTL counts from the return of the call, however long that took.
func (a acquirer) startsTTL(t *trial) {
	lock, err := a.acquire(t, []distlock.LockOption{distlock.TTL(expiry)})
	if err != nil {
		return
	}
	next := t.queueBehind(lock)
	t.wantExpiresAt(lock, t.returnedAt+expiry)
	next()
}

// A detached lock's expiry counts from a moment during the call, whatever becomes of the process.
// A slow reply restarts the timer, so a single fault cannot use up the caller's time.
func (a acquirer) startsExpiry(t *trial) {
	lock, err := a.acquire(t, []distlock.LockOption{distlock.Detached(expiry)})
	if err != nil {
		return
	}
	freedAt := t.queueBehind(lock)()
	earliest := max(t.callAt+expiry, t.returnedAt+expiry*8/10)
	t.want(freedAt >= earliest, "the call returned at %v and the key was freed at %v, want %v or later", t.returnedAt, freedAt, earliest)
}

var errWork = errors.New("the work's own error")

// Do returns the work's result, joined with ErrNotHeld and the reason exactly if the lock was lost.
// It releases the key either way.
func does(outlastsFault bool) func(*trial) {
	return func(t *trial) {
		t.waits = outlastsFault
		var lock *distlock.Lock
		var lost error
		var next func() time.Duration
		work := func(ctx context.Context, _ distlock.Fence) error {
			lock = distlock.LockFrom(ctx)
			if outlastsFault {
				next = t.queueBehind(lock)
				t.sleepUntil(recoveredAt)
			}
			lost = lock.Err()
			t.want(lost == nil || ctx.Err() != nil, "the lock was lost with %q, want the work's context to be cancelled", lost)
			return errWork
		}
		err := t.call(func() error { return t.victim.Do(t.ctx, t.key, work, t.options()...) }, errWork)

		switch {
		case lock == nil:
			t.want(err != nil, "Do = nil without calling the work, want an error")
		case lost == nil:
			t.want(err == errWork, "Do = %v, want only the work's error", err)
		default:
			t.want(errors.Is(err, errWork), "Do = %v, want it to match the work's error", err)
			t.wantLoss("Do", err, lock)
		}
		// A process that has stopped cannot release a detached lock when the work returns.
		stranded := t.mayStrand() || t.kind == detached && errors.Is(lost, distlock.ErrClosed)
		if outlastsFault && lock != nil {
			if stranded {
				t.releaseAfterRecovery(lock)
			} else if t.ctx.Err() == nil {
				t.want(t.isReleased(lock), "Do returned %q, want the release to be committed by then", err)
			}
			next()
		}
		if !stranded {
			t.wantFreeAfterRecovery(t.key)
		}
	}
}

// A lock that is acquired at overrunAt for overrunExpiry closes Done just before the fault, but
// keeps its key until after it.
const (
	overrunAt     = -17 * time.Second
	overrunExpiry = 20 * time.Second
)

// wantLostLockReleased checks a call that has unlocked an expired detached lock. While connected,
// it waits for the release, so that the process can exit right afterwards.
func (t *trial) wantLostLockReleased(call string, err error, lock *distlock.Lock) {
	const longestWait = 2 * time.Second
	t.wantLoss(call, err, lock)
	t.want(t.returnedAt <= t.callAt+longestWait, "%s returned, want that within %v", call, longestWait)
	if t.returnedAt < 0 {
		t.want(t.isReleased(lock), "%s returned while connected, want the release to be committed by then", call)
	}
}

func doOverruns(t *trial) {
	t.sleepUntil(overrunAt)
	var lock *distlock.Lock
	err := t.victim.Do(t.ctx, t.key, func(ctx context.Context, _ distlock.Fence) error {
		lock = distlock.LockFrom(ctx)
		t.sleepUntil(t.callAt)
		return nil
	}, distlock.Detached(overrunExpiry))
	t.returnedAt = t.now()
	if lock == nil {
		t.want(false, "Do before the fault = %v, want it to call the work", err)
		return
	}
	t.wantLostLockReleased("Do", err, lock)
}

func unlockOverruns(t *trial) {
	lock := t.hold(t.victim, overrunAt, distlock.Detached(overrunExpiry))
	err := t.call(func() error { return lock.Unlock(t.ctx) }, distlock.ErrNotHeld)
	t.wantLostLockReleased("Unlock", err, lock)
}

// Unlock closes Done, and the release goes on even if the call fails. A repeated request never
// releases the next holder's lock.
func unlocks(opts ...distlock.LockOption) func(*trial) {
	return func(t *trial) {
		lock := t.hold(t.victim, heldAt, t.options(opts...)...)
		next := t.queueBehind(lock)
		err := t.call(func() error { return lock.Unlock(t.ctx) }, distlock.ErrSessionLost)
		t.want(lock.Err() != nil, "Unlock returned, want Done to be closed")
		stoppedBefore := errors.Is(lock.Err(), distlock.ErrClosed)
		if stoppedBefore {
			t.wantLoss("Unlock", err, lock)
		}
		if t.mayStrand() || t.kind == detached && stoppedBefore {
			t.releaseAfterRecovery(lock)
		}
		next()
	}
}

// Unlock returns nil only once the release is committed, and then no cooldown applies. A second
// call waits for the same release.
func unlockSkipsCooldown(t *trial) {
	lock := t.hold(t.victim, heldAt, t.options(distlock.Cooldown(time.Hour))...)
	first := t.call(func() error { return lock.Unlock(t.ctx) }, distlock.ErrSessionLost)
	t.want(first != nil || t.isReleased(lock), "Unlock = nil, want the release to be committed by then")
	second := lock.Unlock(t.background)
	if second != nil {
		t.want(first != nil, "Unlock = nil and then %q, want nil again", second)
		t.want(isAny(second, distlock.ErrSessionLost, distlock.ErrClosed), "the second Unlock = %v, want nil unless the session is gone", second)
		return
	}
	t.want(t.isReleased(lock), "the second Unlock = nil, want the release to be committed by then")
	t.wantFreeAfterRecovery(t.key)
}

// The fault hits Lock, and the holder only unlocks once it is connected again. Unlock reports a
// loss, and leaves no lock behind.
func unlocksAfterRecovery(t *trial) {
	lock, err := acquirer{}.acquire(t, t.options())
	if err != nil {
		return
	}
	t.sleepUntil(recoveredAt)
	lost := lock.Err()
	err = lock.Unlock(t.background)
	if lost == nil {
		t.want(err == nil, "Unlock = %v, want nil", err)
	} else {
		t.wantLoss("Unlock", err, lock)
	}
	if t.kind == detached && t.fate != survives {
		t.want(!t.isReleased(lock), "the key is free, want the lock to outlive its process")
		return
	}
	t.want(t.isReleased(lock), "Unlock returned %v, want the release to be committed by then", err)
}

// An ordinary lock has a local timer, so Extend needs no cluster.
func extendResetsTTL(t *trial) {
	const ttl = 5 * time.Second
	lock := t.hold(t.victim, heldAt, distlock.TTL(expiry))
	next := t.queueBehind(lock)
	err := t.call(func() error { return lock.Extend(t.ctx, ttl) })
	t.want(t.returnedAt == t.callAt, "Extend returned, want that immediately")
	if err == nil {
		t.wantExpiresAt(lock, t.callAt+ttl)
	}
	next()
}

type extendFunc func(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock, d time.Duration) error

func lockExtend(ctx context.Context, _ *distlock.Cluster, lock *distlock.Lock, d time.Duration) error {
	return lock.Extend(ctx, d)
}

func clusterExtend(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock, d time.Duration) error {
	return caller.Extend(ctx, lock.Handle(), d)
}

// A detached lock lasts until its new expiry. If Extend fails, it lasts until the earlier of the
// old and the new one.
func extends(extend extendFunc, s side, d time.Duration) func(*trial) {
	return func(t *trial) {
		holder, caller := t.parties(s)
		lock := t.hold(holder, heldAt, distlock.Detached(expiry))
		next := t.queueBehind(lock)
		err := t.call(func() error { return extend(t.ctx, caller, lock, d) }, distlock.ErrNotHeld)
		t.want(!errors.Is(err, distlock.ErrNotHeld) || lock.Err() != nil, "Extend = %v, want no ErrNotHeld while Done is open", err)
		earliest := t.callAt + d
		if err != nil {
			earliest = min(earliest, heldAt+expiry)
		}
		freedAt := next()
		t.want(freedAt >= earliest, "Extend = %v and the key was freed at %v, want %v or later", err, freedAt, earliest)
	}
}

// Downgrade admits the waiting reader, keeps the token, and lets no writer in. After a cancelled
// call, a second one finishes the job.
func downgrades(t *trial) {
	lock := t.hold(t.victim, heldAt, t.options()...)
	fence := lock.Fence()
	reader := make(chan error, 1)
	go func() {
		reader <- t.other.Do(t.background, t.key, func(context.Context, distlock.Fence) error {
			t.want(t.now() >= t.callAt, "a reader got the key, want it to wait for Downgrade")
			return nil
		}, distlock.Shared())
	}()
	t.sleepUntil(heldAt / 2) // the writer must queue behind the reader
	writer := t.queueBehind(lock)

	err := t.call(func() error { return lock.Downgrade(t.ctx) }, distlock.ErrNotHeld)
	if errors.Is(err, context.Canceled) {
		err = lock.Downgrade(t.background)
	}
	if err == nil {
		t.want(lock.Mode() == distlock.SharedMode, "Mode() = %v, want SharedMode", lock.Mode())
		t.want(lock.Fence() == fence, "Fence() = %d, want %d", lock.Fence(), fence)
		t.sleepUntil(recoveredAt)
		t.want(len(reader) == 1, "the reader is still waiting, want Downgrade to admit it")
	} else {
		t.wantLoss("Downgrade", err, lock)
	}
	t.releaseAfterRecovery(lock)
	err = <-reader
	t.want(err == nil, "the reader's Do = %v, want nil", err)
	writer()
}

type endFunc func(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock) error

func release(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock) error {
	return caller.Release(ctx, lock.Handle())
}

func forceUnlock(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock) error {
	return caller.ForceUnlock(ctx, lock.Key())
}

func revoke(ctx context.Context, caller *distlock.Cluster, lock *distlock.Lock) error {
	return caller.Revoke(ctx, lock.Key(), lock.Fence())
}

// A call that ends another process's lock returns nil only after Done has closed. It spares the
// next holder, who has to wait for the whole cooldown. The lock is held when the call starts, so
// ErrNotHeld would be wrong even if the request is repeated.
func ends(end endFunc, s side, reason error) func(*trial) {
	const cooldown = 2 * time.Second
	return func(t *trial) {
		holder, caller := t.parties(s)
		lock := t.hold(holder, heldAt, t.options(distlock.Cooldown(cooldown))...)
		done, next := t.whenDone(lock), t.queueBehind(lock)
		err := t.call(func() error { return end(t.ctx, caller, lock) }, distlock.ErrSessionLost)
		if err == nil {
			t.wantEnded(lock, reason)
			t.want(t.isReleased(lock), "the call returned nil, want the release to be committed by then")
		}
		t.releaseAfterRecovery(lock)
		gap := next() - done()
		t.want(gap >= cooldown, "the next holder got the key %v after Done closed, want at least %v", gap, cooldown)
	}
}

// wantEnded checks that Done has closed for reason, unless the holder lost its session first.
func (t *trial) wantEnded(lock *distlock.Lock, reason error) {
	t.want(isAny(lock.Err(), reason, distlock.ErrSessionLost, distlock.ErrClosed), "the call returned nil while Err() = %v, want %q", lock.Err(), reason)
}

// Adopt returns after the previous holder's Done has closed, with a new token and the same handle.
// Nobody gets the key in between, and the previous holder's Unlock doesn't affect the new one.
func adopts(s side) func(*trial) {
	return func(t *trial) {
		holder, caller := t.parties(s)
		old := t.hold(holder, heldAt, t.options()...)
		next := t.queueBehind(old)
		var lock *distlock.Lock
		err := t.call(func() (err error) {
			lock, err = caller.Adopt(t.ctx, old.Handle())
			return err
		}, distlock.ErrSessionLost)
		if err != nil {
			t.releaseAfterRecovery(old)
			next()
			return
		}
		t.wantEnded(old, distlock.ErrMoved)
		t.want(lock.Fence() > old.Fence(), "Fence() = %d, want more than %d", lock.Fence(), old.Fence())
		t.want(lock.Handle() == old.Handle(), "Handle() = %q, want %q", lock.Handle(), old.Handle())
		done := t.whenDone(lock)
		t.wantLoss("the previous holder's Unlock", old.Unlock(t.background), old)

		t.sleepUntil(recoveredAt)
		if lost := lock.Err(); lost != nil {
			t.want(caller == t.victim && isAny(lost, distlock.ErrSessionLost, distlock.ErrClosed), "the adopted lock ended with %q, want it to last as long as its session", lost)
			t.want(t.isReleased(lock), "the adopted lock has outlived its session, want it to be an ordinary lock")
		}
		lock.Unlock(t.background)
		freedAt, doneAt := next(), done()
		t.want(freedAt >= doneAt, "the next holder got the key at %v, want the adopter's Done to close first, at %v", freedAt, doneAt)
	}
}

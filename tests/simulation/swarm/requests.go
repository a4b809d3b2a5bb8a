//go:build long || slowbuild

package swarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// All of the application's lock requests go through this file. Requests are represented as data, so
// that the checkers know which guarantees apply to each.

// LockRequest holds the arguments of a lock call, or Config.Defaults. A zero field means that the
// option isn't set.
type LockRequest struct {
	world.Claim
	Keys                          []string
	try                           bool
	wait, ttl, detached, cooldown time.Duration
	value                         string
	caller, async                 bool
	ignoresDone                   bool // the holder keeps renewing the lock after Done has closed
}

// Only returns a key list that contains just key.
func Only(key string) []string { return []string{key} }

// lastingRequest returns a request with a long Wait and TTL, so that Config.Defaults can't cut it
// short.
func lastingRequest(keys ...string) LockRequest {
	return LockRequest{Keys: keys, wait: time.Hour, ttl: time.Hour}
}

func (r LockRequest) options() (opts []distlock.LockOption) {
	add := func(isSet bool, option distlock.LockOption) {
		if isSet {
			opts = append(opts, option)
		}
	}
	add(r.Shared, distlock.Shared())
	add(r.Limit > 0, distlock.Limit(r.Limit))
	add(r.Weight > 0, distlock.Weight(r.Weight))
	add(r.wait > 0, distlock.Wait(r.wait))
	add(r.ttl > 0, distlock.TTL(r.ttl))
	add(r.detached > 0, distlock.Detached(r.detached))
	add(r.cooldown > 0, distlock.Cooldown(r.cooldown))
	add(r.value != "", distlock.Value([]byte(r.value)))
	add(r.caller, distlock.Caller())
	add(r.async, distlock.AsyncUnlock())
	return opts
}

// withDefaults applies defaults to r, following the documentation of Config.Defaults.
func (r LockRequest) withDefaults(defaults LockRequest) LockRequest {
	r.wait = cmp.Or(r.wait, defaults.wait)
	r.caller = r.caller || defaults.caller
	if r.detached == 0 {
		r.ttl = cmp.Or(r.ttl, defaults.ttl)
	}
	if !r.hasTimer() && !r.try {
		r.async = r.async || defaults.async
	}
	return r
}

// hasTimer reports whether the leader may keep the keys locked after the holder has gone.
func (r LockRequest) hasTimer() bool { return r.detached > 0 || r.cooldown > 0 }

func (r LockRequest) describeDefaults() string {
	return fmt.Sprintf("{Wait %s, TTL %s%s%s}", r.wait, r.ttl, world.IfTrue(r.caller, ", Caller"), world.IfTrue(r.async, ", AsyncUnlock"))
}

func (r LockRequest) send(ctx context.Context, c *distlock.Cluster) (*distlock.Lock, error) {
	switch {
	case len(r.Keys) > 1 && r.try:
		return c.TryLockAll(ctx, r.Keys, r.options()...)
	case len(r.Keys) > 1:
		return c.LockAll(ctx, r.Keys, r.options()...)
	case r.try:
		return c.TryLock(ctx, r.Keys[0], r.options()...)
	}
	return c.Lock(ctx, r.Keys[0], r.options()...)
}

// lock sends r and checks the result. It returns nil if the request fails.
func (k *Worker) lock(r LockRequest) *Hold { return k.LockIn(k.Ctx, r) }

// LockIn requests a lock and passes the result to the checkers. It returns nil if no lock was
// acquired.
func (k *Worker) LockIn(ctx context.Context, r LockRequest) *Hold {
	call := k.begin(r)
	lock, err := r.send(ctx, k.Cluster)
	if err != nil {
		k.failed(ctx, call, err)
		return nil
	}
	return k.granted(call, lock)
}

// begin must be called before a lock call. Pass the call's result to granted or failed.
func (k *Worker) begin(r LockRequest) *lockCall {
	if r.hasTimer() {
		k.swarm.noteExpiry(cmp.Or(r.detached, time.Duration(k.swarm.longestTTL.Load())) + r.cooldown)
	}
	return k.swarm.refusals.begin(k.Process, r.withDefaults(k.swarm.Plan.defaults))
}

func (k *Worker) granted(call *lockCall, lock *distlock.Lock) *Hold {
	h := k.swarm.Checker.granted(k.Process, call.Claim, call.asked, lock)
	h.call = call
	k.swarm.refusals.granted(call, lock)
	k.checkWait(call)
	return h
}

func (k *Worker) failed(ctx context.Context, call *lockCall, err error) {
	k.swarm.refusals.failed(call, err)
	k.checkWait(call)
	hasTimeLeft := ctx.Err() == nil && (call.wait == 0 || time.Since(call.began) < call.wait)
	outer := distlock.LockFrom(ctx)
	switch {
	case call.try && errors.Is(err, distlock.ErrHeld):
	case call.try && errors.Is(err, distlock.ErrBusy):
		k.swarm.World.Errorf("a try has waited in a queue: %v", err)
	case errors.Is(err, context.DeadlineExceeded) && hasTimeLeft:
		k.swarm.World.Errorf("a call gives up early, after %s: %v", time.Since(call.began), err)
	case errors.Is(err, distlock.ErrLimit) && k.swarm.isFilled.Load():
	case outer != nil && outer.Err() != nil: // the error came from the outer lock
	default:
		k.expect("lock", err, distlock.ErrDeadlock)
	}
}

func (k *Worker) checkWait(call *lockCall) {
	if took := time.Since(call.began); call.wait > 0 && took > call.wait {
		k.swarm.World.Errorf("a call for %q has outlasted Wait(%s): it took %s", call.Keys, call.wait, took)
	}
}

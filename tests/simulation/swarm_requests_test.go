package simulation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
)

// This file has the path of each lock request of the application. A request is data, so that the
// checks know what it was promised.

// lockRequest is the arguments of a lock call, or Config.Defaults. A zero field is not set.
type lockRequest struct {
	claim
	keys                          []string
	try                           bool
	wait, ttl, detached, cooldown time.Duration
	value                         string
	caller, async                 bool
}

func only(key string) []string { return []string{key} }

// lastingRequest returns a request whose wait and lock no default cuts short.
func lastingRequest(keys ...string) lockRequest {
	return lockRequest{keys: keys, wait: time.Hour, ttl: time.Hour}
}

func (r lockRequest) options() (opts []distlock.LockOption) {
	add := func(isSet bool, option distlock.LockOption) {
		if isSet {
			opts = append(opts, option)
		}
	}
	add(r.shared, distlock.Shared())
	add(r.limit > 0, distlock.Limit(r.limit))
	add(r.weight > 0, distlock.Weight(r.weight))
	add(r.wait > 0, distlock.Wait(r.wait))
	add(r.ttl > 0, distlock.TTL(r.ttl))
	add(r.detached > 0, distlock.Detached(r.detached))
	add(r.cooldown > 0, distlock.Cooldown(r.cooldown))
	add(r.value != "", distlock.Value([]byte(r.value)))
	add(r.caller, distlock.Caller())
	add(r.async, distlock.AsyncUnlock())
	return opts
}

// withDefaults returns what r means according to the documentation of Config.Defaults.
func (r lockRequest) withDefaults(defaults lockRequest) lockRequest {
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
func (r lockRequest) hasTimer() bool { return r.detached > 0 || r.cooldown > 0 }

func (r lockRequest) describeDefaults() string {
	return fmt.Sprintf("{Wait %s, TTL %s%s%s}", r.wait, r.ttl, ifTrue(r.caller, ", Caller"), ifTrue(r.async, ", AsyncUnlock"))
}

func (r lockRequest) send(ctx context.Context, c *distlock.Cluster) (*distlock.Lock, error) {
	switch {
	case len(r.keys) > 1 && r.try:
		return c.TryLockAll(ctx, r.keys, r.options()...)
	case len(r.keys) > 1:
		return c.LockAll(ctx, r.keys, r.options()...)
	case r.try:
		return c.TryLock(ctx, r.keys[0], r.options()...)
	}
	return c.Lock(ctx, r.keys[0], r.options()...)
}

// lock makes the request r, and checks its result. It returns nil if r fails.
func (k *swarmWorker) lock(r lockRequest) *swarmHold { return k.lockIn(k.ctx, r) }

func (k *swarmWorker) lockIn(ctx context.Context, r lockRequest) *swarmHold {
	call := k.begin(r)
	lock, err := r.send(ctx, k.c)
	if err != nil {
		k.failed(ctx, call, err)
		return nil
	}
	return k.granted(call, lock)
}

// begin is called before a lock call. Then granted or failed gets the result.
func (k *swarmWorker) begin(r lockRequest) *lockCall {
	return k.swarm.refusals.begin(k.swarmProcess, r.withDefaults(k.swarm.plan.defaults))
}

func (k *swarmWorker) granted(call *lockCall, lock *distlock.Lock) *swarmHold {
	h := k.swarm.checker.granted(k.swarmProcess, call.claim, call.asked, lock)
	h.call = call
	k.swarm.refusals.granted(call, lock)
	k.checkWait(call)
	return h
}

func (k *swarmWorker) failed(ctx context.Context, call *lockCall, err error) {
	k.swarm.refusals.failed(call, err)
	k.checkWait(call)
	hasTimeLeft := ctx.Err() == nil && (call.wait == 0 || time.Since(call.began) < call.wait)
	outer := distlock.LockFrom(ctx)
	switch {
	case call.try && errors.Is(err, distlock.ErrHeld):
	case call.try && errors.Is(err, distlock.ErrBusy):
		k.swarm.w.errorf("a try has waited in a queue: %v", err)
	case errors.Is(err, context.DeadlineExceeded) && hasTimeLeft:
		k.swarm.w.errorf("a call gives up early, after %s: %v", time.Since(call.began), err)
	case errors.Is(err, distlock.ErrLimit) && k.swarm.isFilled.Load():
	case outer != nil && outer.Err() != nil: // the error is that of the outer lock
	default:
		k.expect("lock", err, distlock.ErrDeadlock)
	}
}

func (k *swarmWorker) checkWait(call *lockCall) {
	if took := time.Since(call.began); call.wait > 0 && took > call.wait {
		k.swarm.w.errorf("a call for %q has outlasted Wait(%s): it took %s", call.keys, call.wait, took)
	}
}

package simulation_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
)

// sideCalls run in a worker of their own. So they take no turns from the calls that a focus has
// chosen, and two calls of one process overlap. They are drawn from a second random stream, so a
// new side call leaves the rest of each plan as it is.
var sideCalls = []swarmCall{
	{"TryLockAll", func(k *swarmWorker) { k.lockAndHold(lockRequest{keys: []string{k.key(), k.key()}, try: true}) }},
	{"several limits", func(k *swarmWorker) {
		units := claim{weight: 1 + k.rng.IntN(2), limit: swarmUnits - 1 + k.rng.IntN(3)}
		k.lockAndHold(lockRequest{keys: only(semaphoreKey), claim: units, try: oneIn(k.rng, 2)})
	}},
	{"Cluster.Extend", (*swarmWorker).extendByHandle},
	{"a free key", (*swarmWorker).takeFreeKey},
	{"pass a key on", (*swarmWorker).passKeyOn},
	{"Inspect", (*swarmWorker).inspectOwnLock},
	{"outlast the TTL", (*swarmWorker).outlastTTL},
}

// drawExtras adds what fits each plan, whatever its focus.
func (p *swarmPlan) drawExtras(rng *rand.Rand) {
	if oneIn(rng, 4) {
		p.maxState = leastMaxState
	}
	if !oneIn(rng, 3) {
		return
	}
	p.sideCalls = someOf(rng, 1, 4, sideCalls)
	if oneIn(rng, 2) {
		p.defaults = lockRequest{
			wait: oneOf(rng, 0, time.Second, 2*time.Second), ttl: oneOf(rng, 0, time.Second), caller: oneIn(rng, 2), async: !oneIn(rng, 3),
		}
	}
}

// freshKey returns a key that no request has named yet.
func (l *swarmWorkload) freshKey() string { return fmt.Sprint("fresh/", l.freshKeys.Add(1)) }

// anywhere returns a worker that continues the current call of k in a random process.
func (k *swarmWorker) anywhere() *swarmWorker {
	running := []*swarmProcess{k.swarmProcess}
	for _, h := range k.swarm.allHosts() {
		if p := h.application.Load(); p != nil && h.service == ownService && p.wanted.Err() == nil {
			running = append(running, p)
		}
	}
	return &swarmWorker{swarmProcess: oneOf(k.rng, running...), rng: k.rng, ctx: k.ctx}
}

func (k *swarmWorker) lockAndUnlock(r lockRequest) {
	if h := k.lock(r); h != nil {
		k.unlock(h)
	}
}

// takeFreeKey makes a request that no state of the cluster may refuse.
func (k *swarmWorker) takeFreeKey() {
	keys := only(k.freshKey())
	if oneIn(k.rng, 3) {
		keys = append(keys, k.freshKey())
	}
	k.lockAndUnlock(lockRequest{keys: keys, try: !oneIn(k.rng, 4)})
}

// passKeyOn tries a key as soon as it must be free: after Unlock, or after a TryLockAll that
// another key has refused.
func (k *swarmWorker) passKeyOn() {
	key := k.freshKey()
	k.lockAndUnlock(oneOf(k.rng,
		lockRequest{keys: only(key)},
		lockRequest{keys: only(key), try: true},
		lockRequest{keys: only(key), detached: time.Second},
		lockRequest{keys: only(key), cooldown: time.Second},
		lockRequest{keys: []string{key, keptKey}, try: true},
	))
	k.anywhere().lockAndUnlock(lockRequest{keys: only(key), try: true})
}

// extendByHandle lengthens or shortens a detached lock, often while the leader is about to end it.
// It does so only once, because a call that has failed may still take effect after a later one.
func (k *swarmWorker) extendByHandle() {
	lasts, next := 200*time.Millisecond+randomDuration(k.rng, time.Second), time.Millisecond+randomDuration(k.rng, 2*time.Second)
	h := k.lock(lockRequest{keys: only(k.freshKey()), detached: lasts})
	if h == nil {
		return
	}
	checker, ends := k.swarm.checker, h.call.began.Add(lasts)
	checker.reserve(h, ends)
	ahead := time.Duration(k.rng.Int64N(int64(oneOf(k.rng, lasts, 6*k.swarm.plan.latency))))
	if !sleepWithin(k.ctx, lasts-ahead) {
		return
	}
	other, nextEnds := k.anywhere(), time.Now().Add(next)
	if nextEnds.Before(ends) {
		ends = nextEnds
		checker.reserve(h, ends)
	}
	err := other.c.Extend(k.ctx, h.lock.Handle(), next)
	k.expect("extend by the handle", err, distlock.ErrNotHeld)
	switch {
	case h.hold == nil || !other.wouldRun() || clusterOf(other.c) != h.cluster:
	case err == nil:
		checker.reserve(h, nextEnds)
	case errors.Is(err, distlock.ErrNotHeld) && time.Now().Before(ends):
		k.swarm.w.errorf("an acknowledged grant is lost, %s before its end: %v", time.Until(ends), err)
	}
	k.lockAndUnlock(lockRequest{keys: h.call.keys}) // shows an early end
}

// inspectOwnLock checks that the cluster describes a grant as it was requested.
func (k *swarmWorker) inspectOwnLock() {
	key := k.freshKey()
	h := k.lock(lockRequest{keys: only(key), value: oneOf(k.rng, "", key), caller: oneIn(k.rng, 2)})
	if h == nil {
		return
	}
	defer k.unlock(h)
	info, err := k.c.Inspect(k.ctx, key)
	k.expect("inspect", err)
	isListed := slices.ContainsFunc(info.Holders, func(holder distlock.Holder) bool {
		return holder.Fence == h.lock.Fence() && string(holder.Value) == h.call.value && (holder.Caller != "") == h.call.caller
	})
	if err == nil && !isListed && h.lock.Err() == nil && k.wouldRun() {
		k.swarm.w.errorf("Inspect gives %+v for %+v", info, h.call.lockRequest)
	}
}

// outlastTTL checks that a lock ends after its own TTL, or else after the default one, or never.
func (k *swarmWorker) outlastTTL() {
	asked := k.host.clock.Now()
	h := k.lock(lockRequest{keys: only(k.freshKey()), ttl: oneOf(k.rng, 0, 0, 300*time.Millisecond, time.Hour)})
	if h == nil {
		return
	}
	defer k.unlock(h)
	ttl, granted := h.call.ttl, time.Now()
	isHeld := k.tryHold(k.ctx, h, 2*time.Second)
	isDue := ttl > 0 && k.host.clock.Now()-asked >= ttl
	// Half a TTL more covers a slow clock.
	isOverdue := ttl > 0 && time.Since(latest(granted, k.swarm.ledger.calmSince())) > ttl/2*3
	switch {
	case errors.Is(h.lock.Err(), distlock.ErrExpired) && !isDue:
		k.swarm.w.errorf("a lock with the TTL %s has expired after %s", ttl, time.Since(granted))
	case isHeld && isOverdue:
		k.swarm.w.errorf("a timer ends late: TTL(%s) is held after %s", ttl, time.Since(granted))
	}
}

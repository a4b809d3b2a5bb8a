//go:build long || slowbuild

package swarm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// sideCalls run in a separate worker, so that they don't displace the calls chosen by the focus,
// and so that a process has two calls in flight. They are drawn from a second random stream, so
// adding one doesn't change the rest of each plan.
var sideCalls = []Call{
	{"TryLockAll", func(k *Worker) { k.lockAndHold(LockRequest{Keys: []string{k.key(), k.key()}, try: true}) }},
	{"several limits", func(k *Worker) {
		units := world.Claim{Weight: 1 + k.rng.IntN(2), Limit: swarmUnits - 1 + k.rng.IntN(3)}
		k.lockAndHold(LockRequest{Keys: Only(semaphoreKey), Claim: units, try: world.OneIn(k.rng, 2)})
	}},
	{"Cluster.Extend", (*Worker).extendByHandle},
	{"a free key", (*Worker).takeFreeKey},
	{"pass a key on", (*Worker).passKeyOn},
	{"Inspect", (*Worker).inspectOwnLock},
	{"outlast the TTL", (*Worker).outlastTTL},
}

// drawExtras adds random features that are compatible with every focus.
func (p *Plan) drawExtras(rng *rand.Rand) {
	if world.OneIn(rng, 4) {
		p.maxState = leastMaxState
	}
	if !world.OneIn(rng, 3) {
		return
	}
	p.sideCalls = someOf(rng, 1, 4, sideCalls)
	if world.OneIn(rng, 2) {
		p.defaults = LockRequest{
			wait: world.OneOf(rng, 0, time.Second, 2*time.Second), ttl: world.OneOf(rng, 0, time.Second), caller: world.OneIn(rng, 2), async: !world.OneIn(rng, 3),
		}
	}
}

// FreshKey returns a key that no request has used yet.
func (l *Workload) FreshKey() string { return fmt.Sprint("fresh/", l.freshKeys.Add(1)) }

// anywhere returns a worker that continues k's current call in a random process.
func (k *Worker) anywhere() *Worker {
	running := []*Process{k.Process}
	for _, h := range k.swarm.AllHosts() {
		if p := h.application.Load(); p != nil && h.service == ownService && p.Wanted.Err() == nil {
			running = append(running, p)
		}
	}
	return &Worker{Process: world.OneOf(k.rng, running...), rng: k.rng, Ctx: k.Ctx}
}

func (k *Worker) lockAndUnlock(r LockRequest) {
	if h := k.lock(r); h != nil {
		k.Unlock(h)
	}
}

// takeFreeKey requests unused keys, which must never be refused, whatever state the cluster is in.
func (k *Worker) takeFreeKey() {
	keys := Only(k.FreshKey())
	if world.OneIn(k.rng, 3) {
		keys = append(keys, k.FreshKey())
	}
	k.lockAndUnlock(LockRequest{Keys: keys, try: !world.OneIn(k.rng, 4)})
}

// passKeyOn calls TryLock on a key as soon as it must be free: after Unlock, or after a TryLockAll
// that failed because of another key.
func (k *Worker) passKeyOn() {
	key := k.FreshKey()
	k.lockAndUnlock(world.OneOf(k.rng,
		LockRequest{Keys: Only(key)},
		LockRequest{Keys: Only(key), try: true},
		LockRequest{Keys: Only(key), detached: time.Second},
		LockRequest{Keys: Only(key), cooldown: time.Second},
		LockRequest{Keys: []string{key, keptKey}, try: true},
	))
	k.anywhere().lockAndUnlock(LockRequest{Keys: Only(key), try: true})
}

// extendByHandle lengthens or shortens a detached lock, often just as the leader is about to expire
// it. It only calls Extend once, because a failed call could still take effect after a later one.
func (k *Worker) extendByHandle() {
	lasts, next := 200*time.Millisecond+world.RandomDuration(k.rng, time.Second), time.Millisecond+world.RandomDuration(k.rng, 2*time.Second)
	h := k.lock(LockRequest{Keys: Only(k.FreshKey()), detached: lasts})
	if h == nil {
		return
	}
	checker, ends := k.swarm.Checker, h.call.began.Add(lasts)
	checker.reserve(h, ends)
	ahead := time.Duration(k.rng.Int64N(int64(world.OneOf(k.rng, lasts, 6*k.swarm.Plan.Latency))))
	if !world.SleepWithin(k.Ctx, lasts-ahead) {
		return
	}
	k.swarm.noteExpiry(next)
	other, nextEnds := k.anywhere(), time.Now().Add(next)
	if nextEnds.Before(ends) {
		ends = nextEnds
		checker.reserve(h, ends)
	}
	err := other.Cluster.Extend(k.Ctx, h.Lock.Handle(), next)
	k.expect("extend by the handle", err, distlock.ErrNotHeld)
	switch {
	case h.hold == nil || !other.WouldRun() || world.ClusterOf(other.Cluster) != h.cluster:
	case err == nil:
		checker.reserve(h, nextEnds)
	case errors.Is(err, distlock.ErrNotHeld) && time.Now().Before(ends):
		k.swarm.World.Errorf("an acknowledged grant is lost, %s before its end: %v", time.Until(ends), err)
	}
	k.lockAndUnlock(LockRequest{Keys: h.call.Keys}) // exposes an early expiry
}

// inspectOwnLock checks that Inspect describes a grant the way it was requested.
func (k *Worker) inspectOwnLock() {
	key := k.FreshKey()
	h := k.lock(LockRequest{Keys: Only(key), value: world.OneOf(k.rng, "", key), caller: world.OneIn(k.rng, 2)})
	if h == nil {
		return
	}
	defer k.Unlock(h)
	info, err := k.Cluster.Inspect(k.Ctx, key)
	k.expect("inspect", err)
	isListed := slices.ContainsFunc(info.Holders, func(holder distlock.Holder) bool {
		return holder.Fence == h.Lock.Fence() && string(holder.Value) == h.call.value && (holder.Caller != "") == h.call.caller
	})
	if err == nil && !isListed && h.Lock.Err() == nil && k.WouldRun() {
		k.swarm.World.Errorf("Inspect gives %+v for %+v", info, h.call.LockRequest)
	}
}

// outlastTTL checks that a lock expires after its own TTL if it has one, otherwise after the
// default TTL, and never if neither is set.
func (k *Worker) outlastTTL() {
	asked := k.Host.Clock.Now()
	h := k.lock(LockRequest{Keys: Only(k.FreshKey()), ttl: world.OneOf(k.rng, 0, 0, 300*time.Millisecond, time.Hour)})
	if h == nil {
		return
	}
	defer k.Unlock(h)
	ttl, granted := h.call.ttl, time.Now()
	isHeld := k.TryHold(k.Ctx, h, 2*time.Second)
	isDue := ttl > 0 && k.Host.Clock.Now()-asked >= ttl
	// Allow an extra half TTL for a slow clock.
	isOverdue := ttl > 0 && time.Since(Latest(granted, k.swarm.ledger.calmSince())) > ttl/2*3
	switch {
	case errors.Is(h.Lock.Err(), distlock.ErrExpired) && !isDue:
		k.swarm.World.Errorf("a lock with the TTL %s has expired after %s", ttl, time.Since(granted))
	case isHeld && isOverdue:
		k.swarm.World.Errorf("a timer ends late: TTL(%s) is held after %s", ttl, time.Since(granted))
	}
}

package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// The keys of the swarm. Those that begin with "k" have exclusive locks, which Porcupine checks.
const (
	keptKey      = "kept" // always held and waited for, so a second holder shows at once
	readersKey   = "readers"
	semaphoreKey = "semaphore"
	detachedKey  = "detached"
	movingKey    = "moving"
	cooldownKey  = "cooldown"
	anchorKey    = "anchor" // see takeAnchor
	timerKey     = "timer"  // see startTimer

	swarmUnits = 3 // of semaphoreKey
)

// swarmCall is one way in which the application uses locks.
type swarmCall struct {
	name string
	do   func(*swarmWorker)
}

func (c swarmCall) String() string { return c.name }

var swarmCalls = []swarmCall{
	{"Lock", func(k *swarmWorker) { k.lockAndHold(lockRequest{keys: only(k.key())}) }},
	{"TryLock", func(k *swarmWorker) { k.lockAndHold(lockRequest{keys: only(k.key()), try: true}) }},
	{"LockAll", func(k *swarmWorker) { k.lockAndHold(lockRequest{keys: []string{k.key(), k.key(), k.key()}}) }},
	{"cancel", func(k *swarmWorker) { // at about the time of the grant
		k.lockAndHold(lockRequest{keys: only(k.key()), wait: 1 + time.Duration(k.rng.Int64N(int64(8*k.swarm.plan.latency)))})
	}},
	{"AsyncUnlock", func(k *swarmWorker) { k.lockAndHold(lockRequest{keys: only(k.key()), async: true}) }},
	{"TTL", (*swarmWorker).expire},
	{"nested", (*swarmWorker).nest},
	{"Shared", (*swarmWorker).share},
	{"Limit", func(k *swarmWorker) {
		k.lockAndHold(lockRequest{keys: only(semaphoreKey), claim: claim{weight: 1 + k.rng.IntN(2), limit: swarmUnits}})
	}},
	{"Detached", (*swarmWorker).detach},
	{"Adopt", (*swarmWorker).move},
	{"Cooldown", (*swarmWorker).coolDown},
	{"ForceUnlock", func(k *swarmWorker) { (&load{w: k.swarm.w}).force(k.ctx, k.c, k.keyToInspect()) }},
	{"Revoke", (*swarmWorker).revoke},
	{"CheckFence", (*swarmWorker).checkFence},
	{"Holders", (*swarmWorker).readHolders},
	{"Watch", (*swarmWorker).watch},
	{"Do", (*swarmWorker).do},
	{"dashboard", (*swarmWorker).inspect},
}

// swarmWorkload is the application on all processes. All goroutines may use it.
type swarmWorkload struct {
	swarm       *swarm
	ctx         context.Context // ends the calls and the jobs
	stop        context.CancelFunc
	handle      atomic.Pointer[distlock.Handle] // of the latest lock of movingKey
	runningJobs atomic.Int32                    // singletons and shards
	shardStarts atomic.Int32                    // calls of the job with shards
	ticks       atomic.Int32                    // calls of the frequent cron job
	freshKeys   atomic.Int32                    // how many freshKey has returned
	hangs       atomic.Int32                    // cancelled jobs hang while it is above zero
}

func newSwarmWorkload(s *swarm) *swarmWorkload {
	l := &swarmWorkload{swarm: s}
	l.ctx, l.stop = context.WithCancel(s.ctx)
	return l
}

// swarmProcess is one run of the application on a host.
type swarmProcess struct {
	*swarmWorkload
	host     *swarmHost
	instance *instance
	c        *distlock.Cluster
	wanted   context.Context // ends when the process is to stop

	jobFences  sync.Map     // of the singletons and shards that it has run
	ownRuns    atomic.Int32 // its runs in progress, of all jobs
	ownShards  atomic.Int32 // those of them that are shards
	faultyRuns atomic.Int32 // those of them for which isFaulty holds
}

// follow runs the application in each process of h, until h is gone or the run ends.
func (l *swarmWorkload) follow(h *swarmHost) {
	var last *distlock.Cluster
	for starts := 0; !h.gone.Load(); {
		if !sleepWithin(l.ctx, 50*time.Millisecond) {
			return
		}
		c := h.cluster()
		if c == nil || c == last {
			continue
		}
		last, starts = c, starts+1
		if testhook.Inspect(c).Group != wrongGroup { // the keys of two groups are independent
			p := &swarmProcess{swarmWorkload: l, host: h, instance: h.present.Load(), c: c, wanted: *h.wanted.Load()}
			p.run(l.swarm.w.rngFor(h.i, starts))
		}
	}
}

// run returns when the Cluster has stopped.
func (p *swarmProcess) run(rng *rand.Rand) {
	plan := p.swarm.plan
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	defer context.AfterFunc(p.wanted, cancel)()
	p.host.application.Store(p)
	defer p.host.application.Store(nil)
	newWorker := func() *swarmWorker { return &swarmWorker{swarmProcess: p, rng: rand.New(rand.NewPCG(rng.Uint64(), 0))} }
	keeper, caller := newWorker(), newWorker()
	wg.Go(func() { keeper.keep(ctx) })
	wg.Go(func() { caller.call(ctx, plan.calls, plan.callEvery) })
	if len(plan.sideCalls) > 0 {
		side := newWorker()
		wg.Go(func() { side.call(ctx, plan.sideCalls, max(plan.callEvery, time.Second)) })
	}
	if plan.alongside != nil {
		worker := newWorker()
		wg.Go(func() { plan.alongside(ctx, worker) })
	}
	for _, job := range plan.jobs {
		wg.Go(func() { p.offer(job) })
	}
	if plan.snapshots {
		wg.Go(func() { p.host.disk.takeSnapshots(ctx, rng) })
	}
	<-p.c.Done()
	if p.wanted.Err() == nil {
		p.swarm.checker.stoppedByItself(p.host, p.c.Err())
	}
}

// expect checks that err is nil, one of also, or an error that any call may return.
func (p *swarmProcess) expect(what string, err error, also ...error) {
	if err != nil {
		allowed := append(also, context.DeadlineExceeded, context.Canceled, distlock.ErrClosed, distlock.ErrLeaving)
		(&load{w: p.swarm.w}).expect(what, err, allowed...)
	}
}

// wouldRun reports whether a real process would run now. In the simulation, the goroutines of a
// paused or killed process run on, and an only voter even grants to itself.
func (p *swarmProcess) wouldRun() bool { return !p.host.clock.Stopped() && !p.instance.Stopped() }

// swarmWorker is one goroutine of the application.
type swarmWorker struct {
	*swarmProcess
	rng *rand.Rand
	ctx context.Context // of the current call
}

// keep competes for keptKey until ctx ends. It keeps the lock for long, so a holder relies on each
// cluster until the last moment.
func (k *swarmWorker) keep(ctx context.Context) {
	request := lockRequest{keys: only(keptKey)}
	if defaults := k.swarm.plan.defaults; defaults.wait > 0 || defaults.ttl > 0 {
		request = lastingRequest(keptKey)
	}
	for k.ctx = ctx; sleepWithin(ctx, 20*time.Millisecond); {
		h := k.lock(request)
		if h == nil {
			continue
		}
		k.host.holding.Store(true)
		stillHeld := k.tryHold(ctx, h, randomDuration(k.rng, oneOf(k.rng, 2*time.Second, time.Minute, time.Minute)))
		k.host.holding.Store(false)
		if stillHeld {
			k.unlock(h)
		}
	}
}

// call makes some of calls until ctx ends.
func (k *swarmWorker) call(ctx context.Context, calls []swarmCall, longestPause time.Duration) {
	for sleepWithin(ctx, time.Millisecond+randomDuration(k.rng, longestPause)) {
		var cancel context.CancelFunc
		k.ctx, cancel = context.WithTimeout(ctx, randomDuration(k.rng, 3*k.swarm.plan.settings.ttl))
		oneOf(k.rng, calls...).do(k)
		cancel()
	}
}

// callHeavily runs two more workers that hardly pause, so that each fault hits calls in flight.
func callHeavily(ctx context.Context, k *swarmWorker) {
	calls := append(callsNamed("Lock", "TryLock", "cancel", "CheckFence"), k.swarm.plan.calls...)
	var wg sync.WaitGroup
	for range 2 {
		worker := &swarmWorker{swarmProcess: k.swarmProcess, rng: rand.New(rand.NewPCG(k.rng.Uint64(), 0))}
		wg.Go(func() { worker.call(ctx, calls, 30*time.Millisecond) })
	}
	wg.Wait()
}

// key returns k0, k1 or k2. The lower ones are more likely, so that workers compete for them.
func (k *swarmWorker) key() string { return fmt.Sprint("k", k.rng.IntN(3)/2+k.rng.IntN(4)/3) }

func (k *swarmWorker) keyToInspect() string { return oneOf(k.rng, keptKey, k.key()) }

func (k *swarmWorker) lockAndHold(r lockRequest) { k.holdBriefly(k.lock(r)) }

// tryHold keeps h for d, or until ctx ends. It reports whether the lock is still held.
func (k *swarmWorker) tryHold(ctx context.Context, h *swarmHold, d time.Duration) bool {
	if h.hold == nil {
		d = 0 // the history does not know it
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-h.lock.Done():
		k.expect("a lock that was lost", h.lock.Err(),
			distlock.ErrSessionLost, distlock.ErrForced, distlock.ErrExpired, distlock.ErrMoved, distlock.ErrUnlocked)
		if errors.Is(h.lock.Err(), distlock.ErrSessionLost) {
			k.swarm.checker.lostSession(k.swarmProcess, h)
		}
		if errors.Is(h.lock.Err(), distlock.ErrForced) {
			k.swarm.checker.forced(h)
		}
		return false
	case <-timer.C:
	case <-ctx.Done():
	}
	return true
}

func (k *swarmWorker) briefly() time.Duration {
	return randomDuration(k.rng, oneOf(k.rng, 20*time.Millisecond, 500*time.Millisecond, 3*time.Second))
}

// holdBriefly holds and unlocks h, which may be nil.
func (k *swarmWorker) holdBriefly(h *swarmHold) {
	if h == nil {
		return
	}
	if k.tryHold(k.ctx, h, k.briefly()) {
		k.unlock(h)
	}
}

func (k *swarmWorker) unlock(h *swarmHold) {
	ctx, cancel := context.WithTimeout(context.Background(), randomDuration(k.rng, 3*time.Second))
	defer cancel()
	h.releasing()
	err := h.lock.Unlock(ctx)
	k.expect("unlock", err, distlock.ErrNotHeld)
	// After an asynchronous Unlock, the key may still be held.
	if err == nil && !h.call.async && h.hold != nil && k.wouldRun() {
		k.swarm.w.history.released(h.hold, nil)
		k.swarm.refusals.forget(h.call)
	}
	if h.lock.Err() == nil {
		k.swarm.w.errorf("Unlock of %q returned (%v) and Done is open", h.lock.Key(), err)
	}
}

func (k *swarmWorker) expire() {
	h := k.lock(lockRequest{keys: only(k.key()), ttl: time.Millisecond + k.briefly()})
	if h != nil && oneIn(k.rng, 2) {
		k.expect("extend", h.lock.Extend(k.ctx, time.Millisecond+k.briefly()), distlock.ErrNotHeld)
	}
	k.holdBriefly(h)
}

// nest takes two keys in any order, so that the cluster must break cycles.
func (k *swarmWorker) nest() {
	outer := k.lock(lockRequest{keys: only(k.key())})
	if outer == nil {
		return
	}
	if k.tryHold(k.ctx, outer, randomDuration(k.rng, 300*time.Millisecond)) {
		k.holdBriefly(k.lockIn(outer.lock.Context(k.ctx), lockRequest{keys: only(k.key())}))
		k.unlock(outer)
	}
}

func (k *swarmWorker) share() {
	if oneIn(k.rng, 2) {
		k.lockAndHold(lockRequest{keys: only(readersKey), claim: claim{shared: true}})
		return
	}
	h := k.lock(lockRequest{keys: only(readersKey)})
	if h != nil && h.hold != nil && oneIn(k.rng, 2) {
		k.swarm.w.history.downgrading(h.hold)
		k.expect("downgrade", h.lock.Downgrade(k.ctx), distlock.ErrNotHeld)
	}
	k.holdBriefly(h)
}

// detach takes a detached lock, and never unlocks it.
func (k *swarmWorker) detach() {
	asked, lasts := time.Now(), 100*time.Millisecond+randomDuration(k.rng, oneOf(k.rng, time.Second, longestReservation))
	if h := k.lock(lockRequest{keys: only(detachedKey), detached: lasts}); h != nil {
		k.swarm.checker.reserve(h, asked.Add(lasts))
	}
}

// longestReservation bounds how long a detached lock or a cooldown keeps a key.
const longestReservation = 6 * time.Second

// move takes a lock and publishes its handle, or adopts or releases the lock of another worker.
func (k *swarmWorker) move() {
	handle := k.handle.Load()
	switch action := k.rng.IntN(4); {
	case handle == nil || action < 2:
		request := lockRequest{keys: only(movingKey)}
		if action == 0 {
			request.detached = time.Second
		}
		if h := k.lock(request); h != nil {
			handle := h.lock.Handle()
			k.handle.Store(&handle)
			k.holdBriefly(h)
		}
	case action == 2:
		k.expect("release", k.c.Release(k.ctx, *handle), distlock.ErrNotHeld, distlock.ErrSessionLost)
	default:
		k.adopt(*handle)
	}
}

func (k *swarmWorker) adopt(handle distlock.Handle) {
	// Config.Defaults do not apply to Adopt.
	call := k.swarm.refusals.begin(k.swarmProcess, lockRequest{keys: only(movingKey), claim: claim{adopted: true}})
	lock, err := k.c.Adopt(k.ctx, handle)
	k.expect("adopt", err, distlock.ErrNotHeld, distlock.ErrSessionLost)
	if err != nil {
		k.swarm.refusals.failed(call, err)
		return
	}
	k.holdBriefly(k.granted(call, lock))
}

// coolDown takes a lock that ends without Unlock.
func (k *swarmWorker) coolDown() {
	cooldown := randomDuration(k.rng, longestReservation/3)
	h := k.lock(lockRequest{keys: only(cooldownKey), cooldown: cooldown, ttl: time.Millisecond + k.briefly()})
	if h != nil {
		k.swarm.checker.reserve(h, time.Now().Add(cooldown))
	}
}

// revoke ends the latest grant of a key. It may repeat the call, which must spare the next holder.
func (k *swarmWorker) revoke() {
	history, key := k.swarm.w.history, k.keyToInspect()
	fence := history.latestFence(key)
	if fence == 0 {
		return
	}
	k.swarm.checker.revoking(fence)
	for range 1 + k.rng.IntN(2) {
		history.beginForce(key)
		err := k.c.Revoke(k.ctx, key, fence)
		history.endForce(key, err == nil || errors.Is(err, distlock.ErrNotHeld))
		k.expect("revoke", err, distlock.ErrNotHeld, distlock.ErrSessionLost)
		holder := history.holder(key)
		isStillHeld := holder != nil && holder.lock.Fence() == fence
		if err == nil && isStillHeld && k.wouldRun() {
			k.swarm.w.errorf("Revoke has returned before the holder knew: fence %d of %q", fence, key)
		}
	}
}

func (k *swarmWorker) checkFence() {
	history, key := k.swarm.w.history, k.keyToInspect()
	fence := history.latestFence(key)
	if fence == 0 {
		return
	}
	asked := history.beginCall()
	err := k.c.CheckFence(k.ctx, key, fence)
	k.expect("check fence", err, distlock.ErrStaleFence)
	switch {
	case !k.swarm.checker.countsAnswer(k.swarmProcess):
	case err == nil:
		history.read(asked, key, fence)
	case errors.Is(err, distlock.ErrStaleFence):
		history.stale(asked, key, fence)
	}
}

func (k *swarmWorker) readHolders() {
	history, key := k.swarm.w.history, k.keyToInspect()
	asked := history.beginCall()
	holders, err := k.c.Holders(k.ctx, key)
	k.expect("holders", err)
	if err != nil || !k.swarm.checker.countsAnswer(k.swarmProcess) {
		return
	}
	var fence distlock.Fence
	if len(holders) > 0 {
		fence = holders[0].Fence
	}
	history.read(asked, key, fence)
}

func (k *swarmWorker) readLocks() {
	history, key := k.swarm.w.history, k.keyToInspect()
	asked := history.beginCall()
	locks, err := k.c.Locks(k.ctx, key)
	k.expect("locks", err)
	if err != nil || !k.swarm.checker.countsAnswer(k.swarmProcess) {
		return
	}
	var fence distlock.Fence
	for _, l := range locks {
		if l.Key == key && len(l.Holders) > 0 {
			fence = l.Holders[0].Fence
		}
	}
	history.read(asked, key, fence)
}

// watch checks that the grants of one watch come in the order of their fences.
func (k *swarmWorker) watch() {
	events, err := k.c.Watch(k.ctx, "k")
	k.expect("watch", err)
	if err != nil {
		return
	}
	var last distlock.Fence
	for e := range events {
		switch e.Type {
		case distlock.EventMissed: // another cluster may follow
			last = 0
		case distlock.EventGranted:
			if e.Fence < last {
				k.swarm.w.errorf("a watch is out of order: fence %d follows %d", e.Fence, last)
			}
			last = e.Fence
		}
	}
}

// do runs a function under a lock.
func (k *swarmWorker) do() {
	var h *swarmHold
	call := k.begin(lockRequest{keys: only(k.key())})
	err := k.c.Do(k.ctx, call.keys[0], func(ctx context.Context, _ distlock.Fence) error {
		h = k.granted(call, distlock.LockFrom(ctx))
		k.tryHold(ctx, h, k.briefly())
		h.releasing()
		return nil
	})
	if h == nil {
		k.failed(k.ctx, call, err)
		return
	}
	k.expect("do", err, distlock.ErrNotHeld)
}

// inspect reads what an operator's tools read. They must answer in any state of the cluster.
func (k *swarmWorker) inspect() {
	path, answer := oneOf(k.rng, "/", "/metrics", "/readyz"), httptest.NewRecorder()
	k.c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(k.ctx, http.MethodGet, path, nil))
	isAnswer := answer.Code == http.StatusOK || answer.Code == http.StatusServiceUnavailable
	if !isAnswer {
		k.swarm.w.errorf("%s: got %d %q, want 200 or 503", path, answer.Code, answer.Body)
	}
	_, err := k.c.Jobs(k.ctx)
	k.expect("jobs", err)
}

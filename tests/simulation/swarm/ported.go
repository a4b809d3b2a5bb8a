//go:build long || slowbuild

package swarm

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Code ported from redsync uses a detached lock as it used a Redis lock: it ignores Done, renews in
// the background, may unlock after the expiry, and treats a failed Unlock as fatal. The history
// can't judge such a holder, because it considers a hold over once Done is closed. Instead, the
// worker reserves its key for the minimum hold time that Detached and Extend document.
//
// The first steps each aim one brief fault at a lock call or a renewal. Random faults follow.
var onPortedCode = swarmFocus{
	name: "code ported from Redis",
	fleet: func(p *Plan, _ *rand.Rand) {
		p.useSturdyFleet()
		p.Alongside = func(ctx context.Context, k *Worker) {
			for k.Ctx = ctx; world.SleepWithin(ctx, time.Millisecond+k.briefly()); {
				k.runPorted(drawPortedJob(k.rng, portedKey))
			}
		}
	},
	steps: func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "stall a renewal", do: (*Swarm).stallRenewal})
		p.addStep(rng, stepKind{name: "stall a detached Lock", do: (*Swarm).stallLock})
		p.addStep(rng, stepKind{name: "stall a detached Lock until near its deadline", do: (*Swarm).stallHurriedLock})
		p.addStep(rng, stepKind{name: "slow down a detached Lock, then partition", do: (*Swarm).slowDownLock})
		fatal := stepKind{name: "failed unlocks are fatal", do: (*Swarm).exitOnErrors}
		p.addSteps(rng, []stepKind{fatal}, []targets{everyOne}, stepTiming{count: 1, gaps: []time.Duration{time.Second}, lengths: []time.Duration{time.Minute}})
		p.drawAnySteps(rng)
	},
}

// portedJob is one critical section of ported code.
type portedJob struct {
	key                string
	wait, expiry, work time.Duration
	renews             bool
	// locked, if not nil, is called once the lock has been acquired.
	locked func(*Hold)
}

func drawPortedJob(rng *rand.Rand, key string) portedJob {
	expiry := longestReservation/2 + world.RandomDuration(rng, longestReservation/2)
	wait := world.OneOf(rng, time.Hour, time.Millisecond+world.RandomDuration(rng, expiry))
	return portedJob{key: key, wait: wait, expiry: expiry, work: world.RandomDuration(rng, 2*expiry), renews: !world.OneIn(rng, 3)}
}

// runPorted acquires the lock, simulates the work and unlocks.
func (k *Worker) runPorted(job portedJob) {
	h := k.lock(LockRequest{Keys: Only(job.key), detached: job.expiry, wait: job.wait, ignoresDone: true})
	if h == nil {
		return
	}
	defer k.swarm.refusals.abandon(h.call)
	k.swarm.Checker.reserve(h, h.call.began.Add(job.expiry))
	if job.locked != nil {
		job.locked(h)
	}

	working, finish := context.WithTimeout(k.Ctx, job.work)
	defer finish()
	if job.renews {
		k.renew(working, h, job.expiry)
	}
	<-working.Done()

	k.swarm.Checker.reserve(h, time.Now())
	if !k.tryUnlock(h) && k.errorsAreFatal.Load() {
		k.exit()
	}
}

// renew runs the manual's renewal loop until ctx is done.
func (k *Worker) renew(ctx context.Context, h *Hold, expiry time.Duration) {
	for world.SleepWithin(ctx, expiry/2) {
		began := time.Now()
		err := h.Lock.Extend(ctx, expiry)
		if errors.Is(err, distlock.ErrNotHeld) {
			began = time.Now()
			err = k.Cluster.Extend(ctx, h.Lock.Handle(), expiry)
		}
		k.expect("renew", err, distlock.ErrNotHeld)
		if err == nil && k.WouldRun() {
			k.swarm.Checker.reserve(h, began.Add(expiry))
		}
	}
}

// exitOnErrors makes a failed Unlock fatal during step, and restarts the processes that exit.
func (s *Swarm) exitOnErrors(step swarmStep) {
	const pollEvery = 100 * time.Millisecond
	end := time.Now().Add(step.lasts)
	restarted := map[*Process]bool{}
	var poll func()
	poll = func() {
		isOver := !time.Now().Before(end)
		s.work.errorsAreFatal.Store(!isOver)
		for _, r := range s.Replicas {
			if p := s.Host(r).application.Load(); p != nil && p.exited.Load() && !restarted[p] {
				restarted[p] = true
				s.Record("%s has exited after a failed Unlock", r.Name)
				s.RestartInPlace(r, false, 0)
			}
		}
		if !isOver {
			s.Later(pollEvery, poll)
		}
	}
	poll()
}

// exit stops the process immediately, as log.Fatal does, so that nothing it has queued is sent.
func (p *Process) exit() {
	p.swarm.ledger.noteFault(0, p.Host.Replica)
	p.exited.Store(true)
	p.Instance.Stop()
}

// stallRenewal partitions a holder from just before its renewal until Done has closed. The network
// is back before the lock expires.
func (s *Swarm) stallRenewal(step swarmStep) {
	job := drawPortedJob(step.rng, s.work.FreshKey())
	job.wait, job.renews, job.work = time.Hour, true, 2*job.expiry
	holder, finished := s.startContested(step, job)
	s.Wait(job.expiry * 45 / 100)
	s.isolate(holder, job.expiry*40/100+world.RandomDuration(step.rng, job.expiry/10))
	finished()
}

// stallLock partitions a process at a random point in its Lock call. Lock restarts the timer after
// such a stall, so nearly the full expiry must remain when it returns.
func (s *Swarm) stallLock(step swarmStep) {
	job := drawPortedJob(step.rng, s.work.FreshKey())
	job.wait, job.renews, job.work = time.Hour, false, job.expiry
	// Lock tolerates a delay of a tenth of the expiry on its own clock, which may be 20% slow.
	job.locked = func(h *Hold) { s.Checker.reserve(h, time.Now().Add(job.expiry-job.expiry*12/100)) }
	holder, finished := s.startContested(step, job)
	s.isolateDuringLock(step, holder, job.expiry/4+world.RandomDuration(step.rng, job.expiry/2))
	finished()
}

// stallHurriedLock is like stallLock, but the call's deadline comes soon after the stall. That is
// no reason to return a lock whose expiry the stall has used up.
func (s *Swarm) stallHurriedLock(step swarmStep) {
	job := s.drawHurriedJob(step.rng)
	stall := job.expiry/4 + world.RandomDuration(step.rng, job.expiry/2)
	job.wait = stall + world.RandomDuration(step.rng, stall)
	holder, finished := s.startContested(step, job)
	s.isolateDuringLock(step, holder, stall)
	finished()
}

// slowDownLock delays the replies to a Lock call enough that it has reason to restart the timer.
// From before that restart until after the call's deadline, nothing that the process sends arrives.
func (s *Swarm) slowDownLock(step swarmStep) {
	job := s.drawHurriedJob(step.rng)
	delay := job.expiry/8 + world.RandomDuration(step.rng, job.expiry/24)
	job.wait = 2*delay + world.RandomDuration(step.rng, job.expiry-2*delay)
	holder, finished := s.startContested(step, job)
	s.delayTo(holder, delay, 2*delay)
	s.Wait(delay + world.RandomDuration(step.rng, delay))
	s.cutFrom(holder, job.expiry)
	finished()
}

// drawHurriedJob returns a job for a Lock call with a short deadline, which the caller must set.
// The call may time out, but if it succeeds, most of the expiry must remain.
func (s *Swarm) drawHurriedJob(rng *rand.Rand) portedJob {
	job := drawPortedJob(rng, s.work.FreshKey())
	job.renews, job.work = false, job.expiry
	// Near its deadline, Lock tolerates a delay of a fifth of the expiry, again on its own clock.
	job.locked = func(h *Hold) { s.Checker.reserve(h, time.Now().Add(job.expiry-job.expiry*24/100)) }
	return job
}

// isolateDuringLock partitions holder for d, from a random point in the Lock call that it has just
// begun.
func (s *Swarm) isolateDuringLock(step swarmStep, holder []*world.Replica, d time.Duration) {
	const oneWayTrips = 8 // two commits, each of which passes through the leader and a follower
	s.Wait(time.Duration(step.rng.Int64N(int64(oneWayTrips * s.Plan.Latency))))
	s.isolate(holder, d)
}

// startContested starts job in one process of a healthy fleet. Once that process has the lock,
// another one waits for the key, which exposes an early release. finished waits for both.
func (s *Swarm) startContested(step swarmStep, job portedJob) (holder []*world.Replica, finished func()) {
	voters := s.beginEvent(step)
	newWorker := func(r *world.Replica) *Worker {
		return &Worker{Process: s.Host(r).application.Load(), rng: rand.New(rand.NewPCG(step.rng.Uint64(), 0)), Ctx: s.work.ctx}
	}
	first, rival := newWorker(voters[0]), newWorker(voters[1])
	var running sync.WaitGroup
	contested := job
	contested.locked = func(h *Hold) {
		if job.locked != nil {
			job.locked(h)
		}
		running.Go(func() { rival.lockAndUnlock(lastingRequest(job.key)) })
	}
	running.Go(func() { first.runPorted(contested) })
	return voters[:1], func() {
		s.Wait(job.work + job.expiry)
		running.Wait()
	}
}

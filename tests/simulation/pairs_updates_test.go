package simulation_test

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"
)

// This file has the updates of the table of pairs. They follow docs/deploying.md.
// Both builds are the present one; tests/compat rolls back to the releases.

// probeEvery is how often the orchestrator asks whether a new process has started.
const probeEvery = time.Second

// beginRollout replaces all processes.
func (p *pairRun) beginRollout(rng *rand.Rand) {
	p.inTurn(func(done func()) { p.renewEach(rng, p.outdateAll(), done) })
}

// beginRollback begins a rollout, and undoes it while its second process is joining.
func (p *pairRun) beginRollback(rng *rand.Rand) {
	p.inTurn(func(done func()) {
		old := p.outdateAll()
		p.renewOne(rng, old[0], func(first *replica) {
			undone := []*replica{first}
			if p.platform == deployment {
				second := p.addProcess(rng)
				p.later(probeEvery/2, func() { p.deletePod(second, true) })
			} else if second := old[1]; p.isReachable(second) && slices.Contains(p.replicas, second) {
				p.beginRenewal(rng, second)
				undone = []*replica{second, first}
			}
			p.later(probeEvery/2, func() {
				p.record("the update is rolled back")
				for _, r := range p.replicas {
					p.host(r).isOutdated = r == first
				}
				p.renewEach(rng, undone, done)
			})
		})
	})
}

// stopAndStartAll stops all reachable processes gracefully, and then starts them or new pods.
func (p *pairRun) stopAndStartAll(rng *rand.Rand) {
	p.inTurn(func(done func()) {
		all, _ := split(p.pick(rng, len(p.replicas)), p.isReachable)
		if p.platform == deployment {
			p.recreate(rng, all, done)
			return
		}
		// An operator stops the machines together, or one after the other.
		p.stopMachines(all, oneOf(rng, 1, len(all)), func() {
			for _, r := range all {
				p.startMachine(r)
			}
			done()
		})
	})
}

// recreate deletes the pods together, as the strategy Recreate of a Deployment does.
func (p *pairRun) recreate(rng *rand.Rand, pods []*replica, done func()) {
	for _, r := range pods {
		p.deletePod(r, true)
	}
	p.whenStopped(pods, func() {
		for range pods {
			p.addProcess(rng)
		}
		done()
	})
}

// stopMachines stops the processes of all, so many at a time.
func (p *pairRun) stopMachines(all []*replica, atATime int, done func()) {
	if len(all) == 0 {
		done()
		return
	}
	some, _ := split(all[:atATime], p.isReachable)
	for _, r := range some {
		p.background(r, func() { p.stop(r, true, restartsAfter) })
	}
	p.whenStopped(some, func() { p.stopMachines(all[atATime:], atATime, done) })
}

// startMachine starts the process of r, unless another event has removed it or killed its machine.
func (p *pairRun) startMachine(r *replica) {
	if slices.Contains(p.replicas, r) {
		p.start(r, 0)
	}
}

func (p *pairRun) whenStopped(some []*replica, then func()) {
	isStopping := func(r *replica) bool { return len(r.busy) > 0 }
	p.later(probeEvery, func() { p.when(func() bool { return !slices.ContainsFunc(some, isStopping) }, then) })
}

// inTurn runs update when no other one runs, as a deployment pipeline does.
func (p *pairRun) inTurn(update func(done func())) {
	p.unfinished++
	p.when(func() bool { return !p.isUpdating }, func() {
		p.isUpdating = true
		update(func() {
			p.isUpdating = false
			p.unfinished--
		})
	})
}

// when calls then as soon as a probe finds that holds is true.
func (p *pairRun) when(holds func() bool, then func()) {
	if holds() {
		then()
	} else {
		p.later(probeEvery, func() { p.when(holds, then) })
	}
}

// outdateAll returns the replicas that an update must replace, the reachable ones first.
func (p *pairRun) outdateAll() []*replica {
	for _, r := range p.replicas {
		p.host(r).isOutdated = true
	}
	return slices.Concat(split(p.replicas, p.isReachable))
}

func (p *pairRun) renewEach(rng *rand.Rand, old []*replica, done func()) {
	if len(old) == 0 {
		done()
		return
	}
	p.renewOne(rng, old[0], func(*replica) { p.renewEach(rng, old[1:], done) })
}

// renewOne replaces r, and then passes its successor to next. It does not wait for a replica that
// another event has removed.
func (p *pairRun) renewOne(rng *rand.Rand, r *replica, next func(successor *replica)) {
	isRemoved := func(r *replica) bool { return !slices.Contains(p.replicas, r) }
	p.when(func() bool { return isRemoved(r) || p.isReachable(r) }, func() {
		if isRemoved(r) {
			next(r)
			return
		}
		successor := p.beginRenewal(rng, r).next
		mayGoOn := func() bool {
			return isRemoved(successor) || p.hasStarted(successor) && (isRemoved(r) || p.isReachable(r))
		}
		p.later(probeEvery, func() {
			p.when(mayGoOn, func() {
				if p.platform == deployment && !isRemoved(successor) {
					p.deletePod(r, true)
				}
				next(successor)
			})
		})
	})
}

// hasStarted reports whether r passes the probe that the manual gives for the setup.
func (p *pairRun) hasStarted(r *replica) bool {
	c := r.cluster()
	if c == nil || len(r.busy) > 0 || r.clock.Stopped() || !p.isReachable(r) {
		return false
	}
	if p.platform == machines {
		return r.isReady()
	}
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(p.ctx, http.MethodGet, "/startupz", nil))
	return answer.Code == http.StatusOK
}

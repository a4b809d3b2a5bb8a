//go:build long || slowbuild

package pairs_test

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file has the updates of the table of pairs. They follow the setup pages.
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
		p.renewOne(rng, old[0], func(first *world.Replica) {
			undone := []*world.Replica{first}
			if p.Platform == world.Deployment {
				second := p.AddProcess(rng)
				p.Later(probeEvery/2, func() { p.deletePod(second, true) })
			} else if second := old[1]; p.isReachable(second) && slices.Contains(p.Replicas, second) {
				p.BeginRenewal(rng, second)
				undone = []*world.Replica{second, first}
			}
			p.Later(probeEvery/2, func() {
				p.Record("the update is rolled back")
				for _, r := range p.Replicas {
					p.Host(r).IsOutdated = r == first
				}
				p.renewEach(rng, undone, done)
			})
		})
	})
}

// stopAndStartAll stops all reachable processes gracefully, and then starts them or new pods.
func (p *pairRun) stopAndStartAll(rng *rand.Rand) {
	p.inTurn(func(done func()) {
		all, _ := swarm.Split(p.Pick(rng, len(p.Replicas)), p.isReachable)
		if p.Platform == world.Deployment {
			p.recreate(rng, all, done)
			return
		}
		// An operator stops the machines together, or one after the other.
		p.stopMachines(all, world.OneOf(rng, 1, len(all)), func() {
			for _, r := range all {
				p.startMachine(r)
			}
			done()
		})
	})
}

// recreate deletes the pods together, as the strategy Recreate of a Deployment does.
func (p *pairRun) recreate(rng *rand.Rand, pods []*world.Replica, done func()) {
	for _, r := range pods {
		p.deletePod(r, true)
	}
	p.whenStopped(pods, func() {
		for range pods {
			p.AddProcess(rng)
		}
		done()
	})
}

// stopMachines stops the processes of all, so many at a time.
func (p *pairRun) stopMachines(all []*world.Replica, atATime int, done func()) {
	if len(all) == 0 {
		done()
		return
	}
	some, _ := swarm.Split(all[:atATime], p.isReachable)
	for _, r := range some {
		p.Background(r, func() { p.Stop(r, true, restartsAfter) })
	}
	p.whenStopped(some, func() { p.stopMachines(all[atATime:], atATime, done) })
}

// startMachine starts the process of r, unless another event has removed it or killed its machine.
func (p *pairRun) startMachine(r *world.Replica) {
	if slices.Contains(p.Replicas, r) {
		p.Start(r, 0)
	}
}

func (p *pairRun) whenStopped(some []*world.Replica, then func()) {
	isStopping := func(r *world.Replica) bool { return len(r.Busy) > 0 }
	p.Later(probeEvery, func() { p.when(func() bool { return !slices.ContainsFunc(some, isStopping) }, then) })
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
		p.Later(probeEvery, func() { p.when(holds, then) })
	}
}

// outdateAll returns the replicas that an update must replace, the reachable ones first.
func (p *pairRun) outdateAll() []*world.Replica {
	for _, r := range p.Replicas {
		p.Host(r).IsOutdated = true
	}
	return slices.Concat(swarm.Split(p.Replicas, p.isReachable))
}

func (p *pairRun) renewEach(rng *rand.Rand, old []*world.Replica, done func()) {
	if len(old) == 0 {
		done()
		return
	}
	p.renewOne(rng, old[0], func(*world.Replica) { p.renewEach(rng, old[1:], done) })
}

// renewOne replaces r, and then passes its successor to next. It does not wait for a replica that
// another event has removed.
func (p *pairRun) renewOne(rng *rand.Rand, r *world.Replica, next func(successor *world.Replica)) {
	isRemoved := func(r *world.Replica) bool { return !slices.Contains(p.Replicas, r) }
	p.when(func() bool { return isRemoved(r) || p.isReachable(r) }, func() {
		if isRemoved(r) {
			next(r)
			return
		}
		successor := p.BeginRenewal(rng, r).Next
		mayGoOn := func() bool {
			return isRemoved(successor) || p.hasStarted(successor) && (isRemoved(r) || p.isReachable(r))
		}
		p.Later(probeEvery, func() {
			p.when(mayGoOn, func() {
				if p.Platform == world.Deployment && !isRemoved(successor) {
					p.deletePod(r, true)
				}
				next(successor)
			})
		})
	})
}

// hasStarted reports whether r passes the probe that the manual gives for the setup.
func (p *pairRun) hasStarted(r *world.Replica) bool {
	c := r.Cluster()
	if c == nil || len(r.Busy) > 0 || r.Clock.Stopped() || !p.isReachable(r) {
		return false
	}
	if p.Platform == world.Machines {
		return r.IsReady()
	}
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(p.Ctx, http.MethodGet, "/startupz", nil))
	return answer.Code == http.StatusOK
}

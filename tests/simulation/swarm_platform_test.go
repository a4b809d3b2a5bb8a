package simulation_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
)

// This file has the Platform of the swarm, and the W that a leader chooses with it.

// swarmPlatform is the distlock.Platform of one replica. It tells the truth. The server of the
// witness answers its calls, so they have the same troubles.
type swarmPlatform struct {
	swarm *swarm
	api   faultyAccess
}

// platformProcess is a process that has got an ID.
type platformProcess struct {
	host     *swarmHost
	instance *instance
}

func (p swarmPlatform) Self(ctx context.Context) (id, machine string, err error) {
	h := p.swarm.host(p.api.r)
	self := platformProcess{h, h.present.Load()}
	if err := p.call(ctx, func() {}); err != nil {
		return "", "", err
	}
	for n := 0; ; n++ {
		id = fmt.Sprintf("m%d/%d", h.i, n)
		if owner, _ := p.swarm.processes.LoadOrStore(id, self); owner == self {
			return id, h.machine, nil
		}
	}
}

func (p swarmPlatform) Gone(ctx context.Context, id string) (bool, error) {
	var isGone bool
	err := p.call(ctx, func() {
		process, isKnown := p.swarm.processes.Load(id)
		isGone = isKnown && process.(platformProcess).isSeenToHaveEnded()
	})
	return isGone && err == nil, err
}

func (p swarmPlatform) call(ctx context.Context, arrive func()) error {
	if p.api.oldPrimaryOf(p.api.r, fixture.DefaultGroup) != nil {
		return errNoWitness
	}
	return p.api.call(ctx, false, arrive)
}

func (p platformProcess) isSeenToHaveEnded() bool {
	h := p.host
	hasEnded := p.instance.Stopped() || h.exited.Load() == p.instance || h.present.Load() != p.instance
	runsOrIsDeleted := h.off.Load() == 0 || h.gone.Load()
	// The pod of a dead node stays until an operator deletes it.
	return hasEnded && runsOrIsDeleted && !h.staysListed.Load()
}

// mayLetTheLeaderChoose leaves WitnessTimeout unset in some Deployments that have a Platform.
func (p *swarmPlan) mayLetTheLeaderChoose(rng *rand.Rand) {
	canChoose := p.hasWitness() && p.hasPlatform() && p.platform == deployment
	if canChoose && oneIn(rng, 2) {
		p.settings.timeoutIsUnset = true
		p.settings.witnessTimeout = p.settings.configuredTimeout()
	}
}

func (s swarmSettings) letsTheLeaderChoose() bool { return s.platform && s.timeoutIsUnset }

// expectChosenTimeout makes the steps rely on the long W if each pod has its own machine.
func (p *swarmPlan) expectChosenTimeout() {
	if p.settings.letsTheLeaderChoose() && p.nodes == 0 {
		p.settings.witnessTimeout = longWitnessTimeout
	}
}

// awaitLongTimeout waits until the record has the long W.
func (s *swarm) awaitLongTimeout() {
	const limit = longTimeoutAfter + 2*aMoment
	if !s.waitFor(limit, func() bool { return s.storedRecord().Timeout == longWitnessTimeout }) {
		s.w.fatalf("W is not long within %s, although docs/guarantees.md promises that", limit)
	}
}

// ageVoters waits until the voters are old enough for the long W. Before that, W is short on any
// machines, so a short takeover would show nothing.
func (s *swarm) ageVoters() {
	s.awaitReady(s.replicas...)
	s.wait(longTimeoutAfter + 2*aMoment)
}

// longestTimeout returns the longest W that a leader with these settings may write.
func (p swarmPlan) longestTimeout(s swarmSettings) time.Duration {
	if s.letsTheLeaderChoose() && !p.crowdsVoters() {
		return longWitnessTimeout
	}
	return s.witnessTimeout
}

// Standbys on other machines do not keep a majority, so they must not lead to the long W.
var onOneVoter = swarmFocus{
	name: "one voter with standbys",
	fleet: func(p *swarmPlan, _ *rand.Rand) {
		p.useKubernetesSetup()
		p.size, p.voters = 3, 1
		p.settings.secret = false // TLS is expensive
	},
	steps: func(p *swarmPlan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "the node of the only voter dies", do: (*swarm).killOnlyVoter})
	},
}

func (s *swarm) killOnlyVoter(step swarmStep) {
	s.ageVoters()
	s.killMachines(step.rng, s.beginEvent(step))
	s.keepsPromise(s.replicas, defaultTimeout+s.settings.ttl+takeoverSlack)
}

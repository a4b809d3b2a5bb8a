package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
)

// Few or no seeds of the swarm draw one of these events, so each has a run of its own.
func TestVirtualPromisedEvents(t *testing.T) {
	t.Parallel()
	kubernetes, database := (*swarmPlan).useKubernetesSetup, (*swarmPlan).useDatabaseSetup
	withoutLosses := func(setup func(*swarmPlan)) func(*swarmPlan) {
		return func(p *swarmPlan) {
			setup(p)
			p.keepLocks()
		}
	}
	withoutPlatform := func(timeout time.Duration) func(*swarmPlan) {
		return func(p *swarmPlan) {
			p.useLongTimeoutSetup()
			p.settings.witnessTimeout = timeout
		}
	}
	for _, c := range []struct {
		name        string
		event       func(*swarm, swarmStep)
		setup       func(*swarmPlan)
		size, nodes int
	}{
		{"delete and apply", (*swarm).redeployWithTheAccount, kubernetes, 3, 0},
		{"delete by force", (*swarm).deleteAllByForce, kubernetes, 3, 0},
		{"a repaired crash loop", (*swarm).repairCrashLoop, kubernetes, 3, 0},
		{"new sandboxes", (*swarm).renewSandboxes, kubernetes, 3, 0},
		{"blue is killed", (*swarm).exitMostVoters, kubernetes, 5, 0},
		{"a node with two voters", (*swarm).killCrowdedNode, kubernetes, 3, 2},
		{"an outage of two minutes", (*swarm).bridgeOutage, kubernetes, 3, 0},
		{"listed dead pods", (*swarm).redeployBesideDeadPods, kubernetes, 5, 0},
		{"listed dead pods without a Platform", (*swarm).redeployBesideDeadPods, withoutPlatform(defaultTimeout), 5, 0},
		{"a crash loop", (*swarm).crashInALoop, withoutPlatform(longWitnessTimeout), 4, 0},
		{"a standby leaves", (*swarm).leaveWhileVotersRestart, withoutPlatform(longWitnessTimeout), 5, 0},
		{"a failed takeover", (*swarm).failATakeover, withoutPlatform(4 * time.Second), 5, 0},
		{"the leader dies in an outage", (*swarm).killLeaderInOutage, withoutLosses(database), 3, 0},
		{"the leader dies in a long outage", (*swarm).killLeaderInOutage, withoutLosses(withoutPlatform(longWitnessTimeout)), 3, 0},
		{"a slow witness", (*swarm).slowDownWitness, withoutLosses(database), 3, 0},
		{"the leader dies beside a slow witness", (*swarm).killLeaderBesideSlowWitness, withoutLosses(database), 3, 0},
		{"two of seven restart", (*swarm).restartTwoVoters, withoutPlatform(longWitnessTimeout), 7, 0},
		{"a restart beside a dead machine", (*swarm).restartBesideDeadMachine, kubernetes, 3, 0},
		{"a read-only account", (*swarm).updateToReadOnlyAccount, database, 3, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				p := swarmPlan{focus: c.name, size: c.size, latency: simnet.DefaultDelay, startsWithin: time.Second, calls: callsNamed("Lock")}
				p.nodes, p.silencesPods = c.nodes, w.seed%2 == 1
				c.setup(&p)
				p.expectChosenTimeout()
				p.settings.secret = false // TLS is expensive
				p.addStep(w.rng, stepKind{name: c.name, do: c.event})
				playSwarm(w, p)
			})
		})
	}
}

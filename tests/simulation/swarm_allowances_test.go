package simulation_test

import (
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
)

// An allowance is a reason for which a check of the swarm lets something pass. A sweep prints how
// many runs have needed each one.
type allowance string

// These explain a lost lock. See faultLedger.
const (
	holderWasHit    allowance = "lost lock: a fault has hit the holder's own process"
	majorityWasHit  allowance = "lost lock: most voters were dead, troubled or cut off from the holder"
	leaderWasHit    allowance = "lost lock: a fault has hit the leader, and SessionTTL is below its default"
	witnessWasHit   allowance = "lost lock: the witness was in trouble"
	clusterWasRival allowance = "lost lock: a broken condition has allowed another cluster"
)

// These call the operator. See swarm.needForOperator.
const (
	votersAreLost   allowance = "operator: most voters are gone, some without a goodbye or their DataDir"
	deadAreListed   allowance = "operator: dead machines are listed, so no roll call passes"
	reformWasCalled allowance = "operator: an earlier Reform has left processes behind"
)

// These give a recovery more time. See swarm.awaitService.
const (
	reformMustWait   allowance = "more time: Reform wants names, or all processes are still in Join"
	founderMayBeDead allowance = "more time: a first start with a witness waits for a dead founder"
)

// These concern the other checks.
const (
	diskHasFailed     allowance = "stopped Cluster: its disk has failed or hung"
	nameWasTaken      allowance = "stopped Cluster: two processes had its name"
	recordWasWrong    allowance = "stopped Cluster: it has seen another record"
	memoryClusterEnds allowance = "lost anchor: a cluster in memory has ended"
	disksWereGivenUp  allowance = "lost anchor: Reform or the loss of directories has ended a durable cluster"
)

// allowance returns the excuse that a run has if it breaks c.
func (c condition) allowance() allowance { return "broken condition: " + allowance(c) }

// The known failures break a promise of docs/guarantees.md. TestVirtualKnownFailuresStillFail makes
// sure that an entry goes with its repair.
const (
	deadPodsBlockARestart allowance = "KNOWN FAILURE: after a clean end, listed dead pods block the next cluster for good"
	crashLoopCostsW       allowance = "KNOWN FAILURE: crashes in a loop cost WitnessTimeout"
	leaverCostsW          allowance = "KNOWN FAILURE: a standby that leaves while most voters restart costs WitnessTimeout"
	unrecordedEndCostsW   allowance = "KNOWN FAILURE: a graceful stop that cannot write the record costs WitnessTimeout"
	joinersDelayATakeover allowance = "KNOWN FAILURE: after a failed takeover, processes that join the dead cluster delay the next one"
)

// knownFailures has an event that shows each of them.
var knownFailures = map[allowance]struct {
	event          func(*swarm, swarmStep)
	witnessTimeout time.Duration
}{
	deadPodsBlockARestart: {(*swarm).redeployBesideDeadPods, time.Minute},
	crashLoopCostsW:       {(*swarm).crashInALoop, time.Minute},
	leaverCostsW:          {(*swarm).leaveWhileVotersRestart, time.Minute},
	unrecordedEndCostsW:   {(*swarm).redeployWithTheAccount, time.Minute},
	joinersDelayATakeover: {(*swarm).failATakeover, 4 * time.Second},
}

// failATakeover lets new pods hear of a cluster from its last survivor. That one then dies, and so
// does a candidate that has just written the record.
func (s *swarm) failATakeover(step swarmStep) {
	leaders, _ := split(s.beginEvent(step), leads)
	survivor := leaders[0]
	for _, r := range without(s.replicas, survivor) {
		s.renew(step.rng, r, false, 3*time.Second) // the survivor knows no leader by then
	}
	s.wait(3500 * time.Millisecond)
	s.replicas = without(s.replicas, survivor)
	s.stopForGood(survivor, false, func() {})
	claim, err := witness.Claim{Cluster: wire.NewUUID()}.Record(s.storedRecord(), witness.Settings{}).Encode()
	s.w.succeeds(err)
	for swapped := false; !swapped; {
		_, version, err := s.witness.store.Load(s.ctx, fixture.DefaultGroup)
		s.w.succeeds(err)
		_, swapped, err = s.witness.store.Swap(s.ctx, fixture.DefaultGroup, version, claim)
		s.w.succeeds(err)
	}
}

// allow records that a has applied. All goroutines may call it.
func (s *swarm) allow(a allowance) {
	if _, again := s.allowed.LoadOrStore(a, true); !again {
		s.w.note("allowed: %s", a)
		s.w.run.Allow(string(a))
	}
}

func TestVirtualKnownFailuresStillFail(t *testing.T) {
	for failure, shown := range knownFailures {
		t.Run(strings.TrimPrefix(string(failure), "KNOWN FAILURE: "), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				p := swarmPlan{size: 5, latency: simnet.DefaultDelay, startsWithin: time.Second, calls: callsNamed("Lock")}
				p.useKubernetesSetup()
				p.settings.witnessTimeout = shown.witnessTimeout
				p.settings.secret = false // TLS is expensive
				p.addStep(w.rng, stepKind{name: string(failure), do: func(s *swarm, step swarmStep) {
					shown.event(s, step)
					s.abandoned = false // the fleet must still recover in the end
				}})
				if _, fails := playSwarm(w, p).allowed.Load(failure); !fails {
					w.errorf("the promise holds, so delete the allowance")
				}
			})
		})
	}
}

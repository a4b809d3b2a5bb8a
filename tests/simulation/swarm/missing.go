//go:build long || slowbuild

package swarm

import (
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// A process without Peers only knows what the witness tells it. In this focus, it finds no record
// although its cluster is granting locks.
var onADeletedRecord = swarmFocus{
	name:  "a deleted record",
	fleet: (*Plan).useOnlyTheWitness,
	steps: func(p *Plan, rng *rand.Rand) {
		kind := stepKind{name: "the record is deleted, and processes start", do: (*Swarm).deleteRecord}
		p.addSteps(rng, []stepKind{kind}, []targets{everyOne, everyOne, theLeader}, oneAtATime(1, p.Settings.witnessTimeout+p.Settings.TTL))
	},
}

// useOnlyTheWitness gives p in-memory processes that find each other through the witness. It has no
// jobs and no skewed wall clocks, because a deletion loses the jobs' state and the token ceiling.
func (p *Plan) useOnlyTheWitness(*rand.Rand) {
	p.Settings.witness, p.Settings.Durable, p.Settings.platform = true, false, false
	p.discovery, p.Expect, p.isWholeSetup = "", 0, true
	p.Size, p.jobs = min(p.Size, 4), nil
	p.troubledStart, p.wallsDiffer = false, false
}

// deleteRecord drops the witness's table just before new processes start. In most runs, step's
// targets also lose the witness, so that the leader may be unable to restore the record.
func (s *Swarm) deleteRecord(step swarmStep) {
	s.storesLocks.Store(false)
	s.awaitCalm()
	if !world.OneIn(step.rng, 4) {
		s.troubleWitness(s.beginFault(step), step, world.OneOf(step.rng, WitnessIsDown, WitnessHangs, WitnessIsLocked))
	}
	s.Record("the record is deleted")
	s.Witness.wasDropped.Store(true)
	s.Witness.store.Drop()
	for range 1 + step.rng.IntN(2) {
		added := s.AddProcess(step.rng)
		if world.OneIn(step.rng, 3) { // it then relies on the notice's date
			s.Later(world.RandomDuration(step.rng, step.lasts/2), func() { s.RestartInPlace(added, false, 0) })
		}
	}
}

// firstStartLimit returns how long the manual lets a first start take, or 0 if it needs no wait.
// If the leader chooses the timeout, nothing shows which one a deleted record had.
func (s *Swarm) firstStartLimit() time.Duration {
	record := s.StoredRecord()
	if isMissing := record.IsNotice() || record.Timeout == 0; !isMissing || s.Plan.discovery != "" {
		return 0
	}
	timeout := s.longest.witnessTimeout
	if s.Settings.LetsTheLeaderChoose() {
		timeout = world.LongWitnessTimeout
	}
	return timeout + s.longest.TTL + world.TakeoverSlack
}

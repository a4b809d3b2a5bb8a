//go:build long || slowbuild

package swarm

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// partitionFaults separate processes from each other. Most safety violations require a partition,
// so drawAnySteps always includes some.
var partitionFaults = []stepKind{
	{name: "isolate each", do: func(s *Swarm, step swarmStep) { s.isolate(s.beginFault(step), step.lasts) }},
	{name: "cut in one direction", do: (*Swarm).cutOneWay},
	{name: "cut single links", do: (*Swarm).cutLinks},
	{name: "miss an election", do: (*Swarm).missElection},
	{name: "partition", do: func(s *Swarm, step swarmStep) { s.Partition(s.beginFault(step), step.lasts) }},
	{name: "slow down, then partition", do: (*Swarm).slowDownThenPartition},
	{name: "partition, while the others restart", do: func(s *Swarm, step swarmStep) {
		s.restartOthers(step, s.beginIsland(step))
	}},
	{name: "partition, while processes are added", fits: Plan.canScale, do: func(s *Swarm, step swarmStep) {
		s.beginIsland(step)
		s.scaleUp(step)
	}},
}

var otherFaults = []stepKind{
	{name: "delay", do: (*Swarm).delay},
	{name: "lose packets", do: (*Swarm).losePackets},
	{name: "break streams", do: (*Swarm).breakStreams},
	{name: "limit sockets", do: (*Swarm).limitSockets},
	{name: "cut one link in one direction", do: (*Swarm).cutLinkOneWay},
	{name: "freeze the network", do: (*Swarm).freezeNetwork},
	{name: "pause", do: (*Swarm).pause},
	{name: "overload", do: (*Swarm).overload},
	{name: "switch machines off", do: (*Swarm).switchOff},
	{name: "kill machines for good", fits: Plan.canScale, do: func(s *Swarm, step swarmStep) { s.killMachines(step.rng, s.beginFault(step)) }},
	{name: "campaign", do: func(s *Swarm, step swarmStep) { s.startElection(s.beginFault(step)[0]) }},
	{name: "step the wall clock", do: (*Swarm).stepWallClock},
	{name: "suspend", do: (*Swarm).suspend},
}

var witnessTroubles = []WitnessTrouble{
	WitnessIsSlow, WitnessIsDown, WitnessHangs, WitnessLosesReplies, WitnessIsLate, WitnessIsErratic,
	WitnessIsLocked, WitnessHasDeadConnections, WitnessHasFailedOver,
}

var witnessFaults = []stepKind{
	{name: "trouble the witness", fits: Plan.HasWitness, do: func(s *Swarm, step swarmStep) {
		s.troubleWitness(s.beginFault(step), step, world.OneOf(step.rng, witnessTroubles...))
	}},
	{name: "partition from the witness too", fits: Plan.HasWitness, do: func(s *Swarm, step swarmStep) { s.beginIsland(step) }},
	{name: "partition, with the old primary of the witness", fits: Plan.HasWitness, do: func(s *Swarm, step swarmStep) {
		island := s.beginFault(step)
		s.Partition(island, step.lasts)
		s.troubleWitness(island, step, WitnessHasFailedOver)
	}},
}

// beginFault chooses a fault's targets, saves them in Affected and returns them.
func (s *Swarm) beginFault(step swarmStep) []*world.Replica {
	s.Affected = s.choose(step)
	return s.Affected
}

// beginTrouble is like beginFault, for a fault inside the target processes or their machines. It
// also records the fault in the ledger.
func (s *Swarm) beginTrouble(step swarmStep) []*world.Replica {
	s.ledger.noteFault(step.lasts, s.beginFault(step)...)
	return s.Affected
}

// startElection makes r campaign, and records this as a fault affecting the current leader.
func (s *Swarm) startElection(r *world.Replica) {
	leaders, _ := Split(s.Replicas, Leads)
	s.ledger.noteFault(0, leaders...)
	r.Campaign()
}

// linkState is the combined effect of all faults on traffic from one host to another.
type linkState struct {
	cut           bool
	delay, jitter time.Duration
	loss          float64
}

// linkFault modifies the state of the links that it affects. It also applies to hosts created after
// the fault began.
type linkFault func(from, to *world.Replica, state *linkState)

// swarmLinks tracks the active network faults, so that they can overlap: repairing one doesn't undo
// another.
type swarmLinks struct {
	faults []*linkFault
	state  map[[2]string]linkState // keyed by source and destination IP
}

func (s *Swarm) disturbLinks(d time.Duration, fault linkFault) {
	s.ledger.noteFault(d)
	s.links.faults = append(s.links.faults, &fault)
	s.rewire()
	s.Later(d, func() {
		s.links.faults = slices.DeleteFunc(s.links.faults, func(f *linkFault) bool { return f == &fault })
		s.rewire()
	})
}

// rewire updates the simulated network to match the active faults.
func (s *Swarm) rewire() {
	_, wired := Split(s.Created, func(r *world.Replica) bool { return s.Host(r).lostAddress })
	for i, a := range wired {
		for _, b := range wired[:i] {
			there, back := s.wantedLink(a, b), s.wantedLink(b, a)
			s.ledger.noteLink(a, b, there)
			s.ledger.noteLink(b, a, back)
			if there == s.links.state[[2]string{a.IP, b.IP}] && back == s.links.state[[2]string{b.IP, a.IP}] {
				continue
			}
			s.World.Net.Heal(a.IP, b.IP)
			s.setLink(a, b, there)
			s.setLink(b, a, back)
		}
	}
}

func (s *Swarm) wantedLink(from, to *world.Replica) (state linkState) {
	state.cut = s.isSilent(from) || s.isSilent(to)
	for _, fault := range s.links.faults {
		(*fault)(from, to, &state)
	}
	return state
}

func (s *Swarm) setLink(from, to *world.Replica, state linkState) {
	s.links.state[[2]string{from.IP, to.IP}] = state
	s.World.Net.SetDelay(from.IP, to.IP, s.Plan.Latency+state.delay, state.jitter)
	s.World.Net.SetLoss(from.IP, to.IP, state.loss)
	if state.cut {
		s.World.Net.CutOneWay(from.IP, to.IP)
	}
}

// CutWhere cuts each directed link for which cuts returns true, and restores it after d.
func (s *Swarm) CutWhere(d time.Duration, cuts func(from, to *world.Replica) bool) {
	s.disturbLinks(d, func(from, to *world.Replica, state *linkState) { state.cut = state.cut || cuts(from, to) })
}

// Partition separates some from the rest of the fleet for d.
func (s *Swarm) Partition(some []*world.Replica, d time.Duration) {
	s.CutWhere(d, func(from, to *world.Replica) bool { return slices.Contains(some, from) != slices.Contains(some, to) })
}

func (s *Swarm) isolate(some []*world.Replica, d time.Duration) {
	s.CutWhere(d, func(from, to *world.Replica) bool { return slices.Contains(some, from) || slices.Contains(some, to) })
}

func (s *Swarm) cutOneWay(step swarmStep) {
	some, outgoing := s.beginFault(step), world.OneIn(step.rng, 2)
	s.CutWhere(step.lasts, func(from, to *world.Replica) bool {
		return slices.Contains(some, from) == outgoing && slices.Contains(some, to) != outgoing
	})
}

// cutLinks cuts the links between the targets and one other process. They can still reach it
// through a relay.
func (s *Swarm) cutLinks(step swarmStep) {
	some, other := s.beginFault(step), s.Pick(step.rng, 1)[0]
	s.CutWhere(step.lasts, func(from, to *world.Replica) bool {
		towardTarget := from == other && slices.Contains(some, to)
		fromTarget := to == other && slices.Contains(some, from)
		return towardTarget || fromTarget
	})
}

func (s *Swarm) cutLinkOneWay(step swarmStep) {
	sender, receiver := s.beginFault(step)[0], s.Pick(step.rng, 1)[0]
	s.CutWhere(step.lasts, func(from, to *world.Replica) bool { return from == sender && to == receiver })
}

// missElection starts an election while one process is partitioned. Its links are restored one at a
// time, so it may hear from the old leader before the new one.
func (s *Swarm) missElection(step swarmStep) {
	absent := s.beginFault(step)[0]
	for _, other := range world.Without(s.Replicas, absent) {
		s.CutWhere(step.lasts/2+world.RandomDuration(step.rng, step.lasts/2), func(from, to *world.Replica) bool {
			link := [2]*world.Replica{from, to}
			return link == [2]*world.Replica{absent, other} || link == [2]*world.Replica{other, absent}
		})
	}
	if world.OneIn(step.rng, 2) { // keep a deposed leader busy reading entries to send
		s.troubleEach(world.Without(s.Replicas, absent), step.lasts, slowReadsOf)
	}
	_, followers := Split(world.Without(s.Pick(step.rng, len(s.Replicas)), absent), Leads)
	if len(followers) > 0 {
		s.Later(world.RandomDuration(step.rng, step.lasts/2), func() { s.startElection(followers[0]) })
	}
}

// slowDownThenPartition delays messages to the targets, then cuts their outgoing links so that only
// responses already in flight arrive. As a result, the last response that a holder receives is old.
func (s *Swarm) slowDownThenPartition(step swarmStep) {
	some, delay := s.beginFault(step), world.RandomDuration(step.rng, s.Settings.TTL/2)
	slowFor := s.Settings.TTL/4 + world.RandomDuration(step.rng, s.Settings.TTL/2)
	s.delayTo(some, delay, slowFor+delay)
	s.Later(slowFor, func() { s.cutFrom(some, step.lasts) })
}

// delayTo delays messages from the rest of the fleet to the given replicas.
func (s *Swarm) delayTo(some []*world.Replica, delay, lasts time.Duration) {
	s.disturbLinks(lasts, func(from, to *world.Replica, state *linkState) {
		if !slices.Contains(some, from) && slices.Contains(some, to) {
			state.delay += delay
		}
	})
}

// cutFrom drops messages from the given replicas to the rest of the fleet.
func (s *Swarm) cutFrom(some []*world.Replica, lasts time.Duration) {
	s.CutWhere(lasts, func(from, to *world.Replica) bool { return slices.Contains(some, from) && !slices.Contains(some, to) })
}

// beginIsland partitions the targets from all other processes and from the witness. On this island,
// a cluster can keep its majority and its holders while another cluster forms outside.
func (s *Swarm) beginIsland(step swarmStep) (island []*world.Replica) {
	island = s.beginFault(step)
	s.Partition(island, step.lasts)
	if s.Settings.witness {
		s.troubleWitness(island, step, world.OneOf(step.rng, WitnessIsDown, WitnessHangs, WitnessIsLocked, WitnessHasFailedOver, WitnessIsLate, WitnessIsErratic))
	}
	return island
}

func (s *Swarm) restartOthers(step swarmStep, island []*world.Replica) {
	graceful := world.OneIn(step.rng, 4)
	for _, r := range s.Replicas {
		if !slices.Contains(island, r) {
			s.RestartInPlace(r, graceful, world.RandomDuration(step.rng, 300*time.Millisecond))
		}
	}
}

// troubleWitness injects a witness fault for the given replicas, replacing any earlier one.
func (s *Swarm) troubleWitness(some []*world.Replica, step swarmStep, trouble WitnessTrouble) {
	delay := s.Settings.witnessTimeout / world.OneOf[time.Duration](step.rng, 16, 6, 3)
	s.Record("the witness is in trouble for %s", world.Names(some))
	s.setWitness(func(r *world.Replica) bool { return slices.Contains(some, r) }, step.lasts, trouble, delay)
	if trouble == WitnessHasFailedOver {
		for _, r := range some {
			s.Host(r).sawOtherRecord.Store(true)
		}
	}
}

// setWitness applies trouble for d to the witness calls of the replicas that match troubled.
func (s *Swarm) setWitness(troubled func(*world.Replica) bool, d time.Duration, trouble WitnessTrouble, delay time.Duration) {
	s.Record("for %s, the witness %s (%s)", d, trouble, delay)
	isBridged := s.Settings.witnessTimeout == world.LongWitnessTimeout && d <= world.BridgedOutage
	if !isBridged {
		s.ledger.noteWitnessFault(d + 4*delay) // a late swap can take up to 4*delay
	}
	ends := time.Now().Add(d)
	s.Witness.Set(trouble, delay, func(r *world.Replica) bool { return troubled(r) && time.Now().Before(ends) })
	s.postponeRecovery(d)
}

func (s *Swarm) delay(step swarmStep) {
	some := s.beginFault(step)
	delay := time.Millisecond + world.RandomDuration(step.rng, world.OneOf(step.rng, 30*time.Millisecond, 300*time.Millisecond, time.Second))
	s.disturbLinks(step.lasts, func(from, to *world.Replica, state *linkState) {
		if slices.Contains(some, from) || slices.Contains(some, to) {
			state.delay, state.jitter = max(state.delay, delay), max(state.jitter, delay)
		}
	})
	s.postponeRecovery(step.lasts + 2*delay)
}

func (s *Swarm) losePackets(step swarmStep) {
	some, loss := s.beginFault(step), world.OneOf(step.rng, 0.3, 0.7, 1)
	s.disturbLinks(step.lasts, func(from, to *world.Replica, state *linkState) {
		if slices.Contains(some, from) || slices.Contains(some, to) {
			state.loss = max(state.loss, loss)
		}
	})
}

// breakStreams resets the targets' connections in the middle of a request or response.
func (s *Swarm) breakStreams(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		for _, other := range world.Without(s.Replicas, r) {
			lose := world.OneOf(step.rng, s.World.Net.LoseReplies, s.World.Net.LoseRequests)
			lose(r.IP, other.IP, 0, step.rng.IntN(1000))
		}
	}
}

func (s *Swarm) limitSockets(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		s.World.Net.LimitSockets(r.IP, 3+step.rng.IntN(6))
		s.Later(step.lasts, func() { s.World.Net.LimitSockets(r.IP, 0) })
	}
}

func (s *Swarm) pause(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		if !r.Clock.Stopped() {
			r.Pause()
			s.Later(step.lasts, r.Thaw)
		}
	}
}

// freezeNetwork freezes the targets' sockets. Unlike in a pause, their clocks keep running.
func (s *Swarm) freezeNetwork(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		s.World.Net.Freeze(r.IP)
		s.Later(step.lasts, func() {
			if !r.Clock.Stopped() { // a paused process is thawed when its pause is over
				s.World.Net.Thaw(r.IP)
			}
		})
	}
}

// overload is like Member.Overload, but can overlap with other faults.
func (s *Swarm) overload(step swarmStep) {
	some, lag := s.beginTrouble(step), time.Millisecond+world.RandomDuration(step.rng, world.OneOf(step.rng, 100*time.Millisecond, time.Second))
	for _, r := range some {
		r.Lag.Add(int64(lag))
		s.Later(step.lasts, func() { r.Lag.Add(-int64(lag)) })
	}
	s.disturbLinks(step.lasts, func(_, to *world.Replica, state *linkState) {
		if slices.Contains(some, to) {
			state.delay, state.jitter = max(state.delay, lag/2), max(state.jitter, lag)
		}
	})
	s.postponeRecovery(step.lasts + 2*lag)
}

// crashIfSpare kills a process and restarts it in place. Doing so loses an in-memory voter, so the
// step is skipped until the previous victim has been replaced.
func (s *Swarm) crashIfSpare(step swarmStep) {
	isRestarting := func(r *world.Replica) bool { return len(r.Busy) > 0 || r.Cluster() == nil }
	if slices.ContainsFunc(s.Replicas, isRestarting) || s.World.VoterCount() < min(s.Plan.Size, s.Plan.Voters) {
		return
	}
	s.RestartInPlace(s.choose(step)[0], false, world.OneOf(step.rng, 0, step.lasts, step.lasts))
}

// switchOff powers off the targets' machines, which are unresponsive until they have rebooted.
func (s *Swarm) switchOff(step swarmStep) {
	some := s.beginFault(step)
	s.isolate(some, step.lasts)
	for _, r := range some {
		off := &s.Host(r).Off
		off.Add(1)
		s.Later(step.lasts, func() { off.Add(-1) })
		s.Reboot(r, false, step.lasts)
	}
}

// stepWallClock skews the targets' wall clocks, and later corrects them.
func (s *Swarm) stepWallClock(step swarmStep) {
	// Small steps don't violate wallClocksAgree, because even all of a plan's steps together add up to
	// less than SessionTTL.
	small := shortestSessionTTL / time.Duration(2*len(s.Plan.steps)+1)
	size := world.OneOf(step.rng, small, time.Minute, 24*time.Hour)
	if size > small {
		s.Checker.breaks(wallClocksAgree)
	}
	size *= world.OneOf[time.Duration](step.rng, -1, 1)
	s.Record("the step of the clock is %s", size)
	s.ticks.noteClockStep(size)
	for _, r := range s.choose(step) {
		skew := &s.Host(r).skew
		skew.Add(int64(size))
		s.Later(step.lasts, func() { skew.Add(-int64(size)) })
	}
}

// suspend makes the targets' clocks jump ahead of Go's timers, as happens when a machine sleeps.
func (s *Swarm) suspend(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		r.Clock.Jump(step.lasts)
	}
}

// postponeRecovery delays the recovery check by at least d, for a fault that clears on its own.
func (s *Swarm) postponeRecovery(d time.Duration) { s.Later(d, func() {}) }

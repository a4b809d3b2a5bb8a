package simulation_test

import (
	"slices"
	"time"
)

// partitionFaults separate processes. Most breaches of safety need one, so each plan has some.
var partitionFaults = []stepKind{
	{name: "isolate each", do: func(s *swarm, step swarmStep) { s.isolate(s.beginFault(step), step.lasts) }},
	{name: "cut in one direction", do: (*swarm).cutOneWay},
	{name: "cut single links", do: (*swarm).cutLinks},
	{name: "miss an election", do: (*swarm).missElection},
	{name: "partition", do: func(s *swarm, step swarmStep) { s.partition(s.beginFault(step), step.lasts) }},
	{name: "slow down, then partition", do: (*swarm).slowDownThenPartition},
	{name: "partition, while the others restart", do: func(s *swarm, step swarmStep) {
		s.restartOthers(step, s.beginIsland(step))
	}},
	{name: "partition, while processes are added", fits: swarmPlan.canScale, do: func(s *swarm, step swarmStep) {
		s.beginIsland(step)
		s.scaleUp(step)
	}},
}

var otherFaults = []stepKind{
	{name: "delay", do: (*swarm).delay},
	{name: "lose packets", do: (*swarm).losePackets},
	{name: "break streams", do: (*swarm).breakStreams},
	{name: "limit sockets", do: (*swarm).limitSockets},
	{name: "cut one link in one direction", do: (*swarm).cutLinkOneWay},
	{name: "freeze the network", do: (*swarm).freezeNetwork},
	{name: "pause", do: (*swarm).pause},
	{name: "overload", do: (*swarm).overload},
	{name: "switch machines off", do: (*swarm).switchOff},
	{name: "kill machines for good", fits: swarmPlan.canScale, do: func(s *swarm, step swarmStep) { s.killMachines(step.rng, s.beginFault(step)) }},
	{name: "campaign", do: func(s *swarm, step swarmStep) { s.startElection(s.beginFault(step)[0]) }},
	{name: "step the wall clock", do: (*swarm).stepWallClock},
	{name: "suspend", do: (*swarm).suspend},
}

var witnessTroubles = []witnessTrouble{
	witnessIsSlow, witnessIsDown, witnessHangs, witnessLosesReplies, witnessIsLate, witnessIsErratic,
	witnessIsLocked, witnessHasDeadConnections, witnessHasFailedOver,
}

var witnessFaults = []stepKind{
	{name: "trouble the witness", fits: swarmPlan.hasWitness, do: func(s *swarm, step swarmStep) {
		s.troubleWitness(s.beginFault(step), step, oneOf(step.rng, witnessTroubles...))
	}},
	{name: "partition from the witness too", fits: swarmPlan.hasWitness, do: func(s *swarm, step swarmStep) { s.beginIsland(step) }},
	{name: "partition, with the old primary of the witness", fits: swarmPlan.hasWitness, do: func(s *swarm, step swarmStep) {
		island := s.beginFault(step)
		s.partition(island, step.lasts)
		s.troubleWitness(island, step, witnessHasFailedOver)
	}},
}

// beginFault records that a fault begins, and returns its targets.
func (s *swarm) beginFault(step swarmStep) []*replica {
	s.affected = s.choose(step)
	return s.affected
}

// beginTrouble is beginFault for a fault inside the processes or their machines.
func (s *swarm) beginTrouble(step swarmStep) []*replica {
	s.ledger.noteFault(step.lasts, s.beginFault(step)...)
	return s.affected
}

// startElection makes r campaign, which troubles the leader.
func (s *swarm) startElection(r *replica) {
	leaders, _ := split(s.replicas, leads)
	s.ledger.noteFault(0, leaders...)
	r.campaign()
}

// linkState is what the faults do to the messages from one host to another.
type linkState struct {
	cut           bool
	delay, jitter time.Duration
	loss          float64
}

// linkFault changes the state of the links that it affects. It is also asked for hosts that are
// created later.
type linkFault func(from, to *replica, state *linkState)

// swarmLinks lets the faults of the network overlap: the end of one does not end another.
type swarmLinks struct {
	faults []*linkFault
	state  map[[2]string]linkState // by IP addresses
}

func (s *swarm) disturbLinks(d time.Duration, fault linkFault) {
	s.ledger.noteFault(d)
	s.links.faults = append(s.links.faults, &fault)
	s.rewire()
	s.later(d, func() {
		s.links.faults = slices.DeleteFunc(s.links.faults, func(f *linkFault) bool { return f == &fault })
		s.rewire()
	})
}

// rewire brings the network into the state that the present faults describe.
func (s *swarm) rewire() {
	_, wired := split(s.created, func(r *replica) bool { return s.host(r).lostAddress })
	for i, a := range wired {
		for _, b := range wired[:i] {
			there, back := s.wantedLink(a, b), s.wantedLink(b, a)
			s.ledger.noteLink(a, b, there)
			s.ledger.noteLink(b, a, back)
			if there == s.links.state[[2]string{a.ip, b.ip}] && back == s.links.state[[2]string{b.ip, a.ip}] {
				continue
			}
			s.w.net.Heal(a.ip, b.ip)
			s.setLink(a, b, there)
			s.setLink(b, a, back)
		}
	}
}

func (s *swarm) wantedLink(from, to *replica) (state linkState) {
	state.cut = s.isSilent(from) || s.isSilent(to)
	for _, fault := range s.links.faults {
		(*fault)(from, to, &state)
	}
	return state
}

func (s *swarm) setLink(from, to *replica, state linkState) {
	s.links.state[[2]string{from.ip, to.ip}] = state
	s.w.net.SetDelay(from.ip, to.ip, s.plan.latency+state.delay, state.jitter)
	s.w.net.SetLoss(from.ip, to.ip, state.loss)
	if state.cut {
		s.w.net.CutOneWay(from.ip, to.ip)
	}
}

func (s *swarm) cutWhere(d time.Duration, cuts func(from, to *replica) bool) {
	s.disturbLinks(d, func(from, to *replica, state *linkState) { state.cut = state.cut || cuts(from, to) })
}

func (s *swarm) partition(some []*replica, d time.Duration) {
	s.cutWhere(d, func(from, to *replica) bool { return slices.Contains(some, from) != slices.Contains(some, to) })
}

func (s *swarm) isolate(some []*replica, d time.Duration) {
	s.cutWhere(d, func(from, to *replica) bool { return slices.Contains(some, from) || slices.Contains(some, to) })
}

func (s *swarm) cutOneWay(step swarmStep) {
	some, outgoing := s.beginFault(step), oneIn(step.rng, 2)
	s.cutWhere(step.lasts, func(from, to *replica) bool {
		return slices.Contains(some, from) == outgoing && slices.Contains(some, to) != outgoing
	})
}

// cutLinks cuts the targets from one other process. They still reach it through a relay.
func (s *swarm) cutLinks(step swarmStep) {
	some, other := s.beginFault(step), s.pick(step.rng, 1)[0]
	s.cutWhere(step.lasts, func(from, to *replica) bool {
		towardTarget := from == other && slices.Contains(some, to)
		fromTarget := to == other && slices.Contains(some, from)
		return towardTarget || fromTarget
	})
}

func (s *swarm) cutLinkOneWay(step swarmStep) {
	sender, receiver := s.beginFault(step)[0], s.pick(step.rng, 1)[0]
	s.cutWhere(step.lasts, func(from, to *replica) bool { return from == sender && to == receiver })
}

// missElection starts an election while a process is cut off. Its links return one by one, so it
// may hear the old leader before the new one.
func (s *swarm) missElection(step swarmStep) {
	absent := s.beginFault(step)[0]
	for _, other := range without(s.replicas, absent) {
		s.cutWhere(step.lasts/2+randomDuration(step.rng, step.lasts/2), func(from, to *replica) bool {
			link := [2]*replica{from, to}
			return link == [2]*replica{absent, other} || link == [2]*replica{other, absent}
		})
	}
	if oneIn(step.rng, 2) { // a deposed leader is then still reading what it wants to send
		s.troubleEach(without(s.replicas, absent), step.lasts, slowReadsOf)
	}
	_, followers := split(without(s.pick(step.rng, len(s.replicas)), absent), leads)
	if len(followers) > 0 {
		s.later(randomDuration(step.rng, step.lasts/2), func() { s.startElection(followers[0]) })
	}
}

// slowDownThenPartition delays the messages to the targets, and then lets only those in flight
// arrive. So the last answer that a holder gets is old.
func (s *swarm) slowDownThenPartition(step swarmStep) {
	some, delay := s.beginFault(step), randomDuration(step.rng, s.settings.ttl/2)
	slowFor := s.settings.ttl/4 + randomDuration(step.rng, s.settings.ttl/2)
	s.delayTo(some, delay, slowFor+delay)
	s.later(slowFor, func() { s.cutFrom(some, step.lasts) })
}

// delayTo delays the messages of the other processes to some.
func (s *swarm) delayTo(some []*replica, delay, lasts time.Duration) {
	s.disturbLinks(lasts, func(from, to *replica, state *linkState) {
		if !slices.Contains(some, from) && slices.Contains(some, to) {
			state.delay += delay
		}
	})
}

// cutFrom stops the messages of some to the other processes.
func (s *swarm) cutFrom(some []*replica, lasts time.Duration) {
	s.cutWhere(lasts, func(from, to *replica) bool { return slices.Contains(some, from) && !slices.Contains(some, to) })
}

// beginIsland cuts the targets from all other processes and from the witness. On the island, a
// cluster can keep its majority and its holders while another one forms.
func (s *swarm) beginIsland(step swarmStep) (island []*replica) {
	island = s.beginFault(step)
	s.partition(island, step.lasts)
	if s.settings.witness {
		s.troubleWitness(island, step, oneOf(step.rng, witnessIsDown, witnessHangs, witnessIsLocked, witnessHasFailedOver, witnessIsLate, witnessIsErratic))
	}
	return island
}

func (s *swarm) restartOthers(step swarmStep, island []*replica) {
	graceful := oneIn(step.rng, 4)
	for _, r := range s.replicas {
		if !slices.Contains(island, r) {
			s.restartInPlace(r, graceful, randomDuration(step.rng, 300*time.Millisecond))
		}
	}
}

// troubleWitness replaces an earlier trouble of the witness.
func (s *swarm) troubleWitness(some []*replica, step swarmStep, trouble witnessTrouble) {
	delay := s.settings.witnessTimeout / oneOf[time.Duration](step.rng, 16, 6, 3)
	s.record("the witness is in trouble for %s", names(some))
	s.setWitness(func(r *replica) bool { return slices.Contains(some, r) }, step.lasts, trouble, delay)
	if trouble == witnessHasFailedOver {
		for _, r := range some {
			s.host(r).sawOtherRecord.Store(true)
		}
	}
}

// setWitness gives the calls of the troubled replicas this trouble for d.
func (s *swarm) setWitness(troubled func(*replica) bool, d time.Duration, trouble witnessTrouble, delay time.Duration) {
	s.record("for %s, the witness %s (%s)", d, trouble, delay)
	isBridged := s.settings.witnessTimeout == longWitnessTimeout && d <= bridgedOutage
	if !isBridged {
		s.ledger.noteWitnessFault(d + 4*delay) // a late swap takes so long
	}
	ends := time.Now().Add(d)
	s.witness.set(trouble, delay, func(r *replica) bool { return troubled(r) && time.Now().Before(ends) })
	s.postponeRecovery(d)
}

func (s *swarm) delay(step swarmStep) {
	some := s.beginFault(step)
	delay := time.Millisecond + randomDuration(step.rng, oneOf(step.rng, 30*time.Millisecond, 300*time.Millisecond, time.Second))
	s.disturbLinks(step.lasts, func(from, to *replica, state *linkState) {
		if slices.Contains(some, from) || slices.Contains(some, to) {
			state.delay, state.jitter = max(state.delay, delay), max(state.jitter, delay)
		}
	})
	s.postponeRecovery(step.lasts + 2*delay)
}

func (s *swarm) losePackets(step swarmStep) {
	some, loss := s.beginFault(step), oneOf(step.rng, 0.3, 0.7, 1)
	s.disturbLinks(step.lasts, func(from, to *replica, state *linkState) {
		if slices.Contains(some, from) || slices.Contains(some, to) {
			state.loss = max(state.loss, loss)
		}
	})
}

// breakStreams resets streams of the targets in the middle of a request or a reply.
func (s *swarm) breakStreams(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		for _, other := range without(s.replicas, r) {
			lose := oneOf(step.rng, s.w.net.LoseReplies, s.w.net.LoseRequests)
			lose(r.ip, other.ip, 0, step.rng.IntN(1000))
		}
	}
}

func (s *swarm) limitSockets(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		s.w.net.LimitSockets(r.ip, 3+step.rng.IntN(6))
		s.later(step.lasts, func() { s.w.net.LimitSockets(r.ip, 0) })
	}
}

func (s *swarm) pause(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		if !r.clock.Stopped() {
			r.pause()
			s.later(step.lasts, r.thaw)
		}
	}
}

// freezeNetwork stops the sockets of the targets. Unlike in a pause, their clocks run on.
func (s *swarm) freezeNetwork(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		s.w.net.Freeze(r.ip)
		s.later(step.lasts, func() {
			if !r.clock.Stopped() { // otherwise the end of that pause thaws them
				s.w.net.Thaw(r.ip)
			}
		})
	}
}

// overload is member.overload for faults that overlap.
func (s *swarm) overload(step swarmStep) {
	some, lag := s.beginTrouble(step), time.Millisecond+randomDuration(step.rng, oneOf(step.rng, 100*time.Millisecond, time.Second))
	for _, r := range some {
		r.lag.Add(int64(lag))
		s.later(step.lasts, func() { r.lag.Add(-int64(lag)) })
	}
	s.disturbLinks(step.lasts, func(_, to *replica, state *linkState) {
		if slices.Contains(some, to) {
			state.delay, state.jitter = max(state.delay, lag/2), max(state.jitter, lag)
		}
	})
	s.postponeRecovery(step.lasts + 2*lag)
}

// crashIfSpare kills a process and restarts it in place. A voter in memory is then lost, so nothing
// happens until the last one has been replaced.
func (s *swarm) crashIfSpare(step swarmStep) {
	isRestarting := func(r *replica) bool { return len(r.busy) > 0 || r.cluster() == nil }
	if slices.ContainsFunc(s.replicas, isRestarting) || s.w.voterCount() < min(s.plan.size, s.plan.voters) {
		return
	}
	s.restartInPlace(s.choose(step)[0], false, oneOf(step.rng, 0, step.lasts, step.lasts))
}

// switchOff kills processes with their machines, which are silent until they have booted again.
func (s *swarm) switchOff(step swarmStep) {
	some := s.beginFault(step)
	s.isolate(some, step.lasts)
	for _, r := range some {
		off := &s.host(r).off
		off.Add(1)
		s.later(step.lasts, func() { off.Add(-1) })
		s.reboot(r, false, step.lasts)
	}
}

// stepWallClock sets wall clocks wrong, and later right again.
func (s *swarm) stepWallClock(step swarmStep) {
	// Small steps break no condition, because all of one plan add up to less than SessionTTL.
	small := shortestSessionTTL / time.Duration(2*len(s.plan.steps)+1)
	size := oneOf(step.rng, small, time.Minute, 24*time.Hour)
	if size > small {
		s.checker.breaks(wallClocksAgree)
	}
	size *= oneOf[time.Duration](step.rng, -1, 1)
	s.record("the step of the clock is %s", size)
	s.ticks.noteClockStep(size)
	for _, r := range s.choose(step) {
		skew := &s.host(r).skew
		skew.Add(int64(size))
		s.later(step.lasts, func() { skew.Add(-int64(size)) })
	}
}

// suspend lets the clocks of hosts leap ahead of Go's timers, as the sleep of a machine does.
func (s *swarm) suspend(step swarmStep) {
	for _, r := range s.beginTrouble(step) {
		r.clock.Jump(step.lasts)
	}
}

// postponeRecovery makes the check of the recovery wait for a fault that ends by itself after d.
func (s *swarm) postponeRecovery(d time.Duration) { s.later(d, func() {}) }

package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has the failures for which docs/guarantees.md promises more than a recovery: that
// nothing happens, or that the next cluster comes early. No other fault may overlap with them.

const (
	longWitnessTimeout = 3 * time.Minute
	// slowestHarmlessCall is a quarter of the 8 s for which the witness may be away by default. A new
	// leader needs four calls if its predecessor's last swap lands between its own load and swap.
	slowestHarmlessCall = 2 * time.Second
	// slowestCallOfOneLeader applies while the leader stays, which needs only one call for a beat.
	slowestCallOfOneLeader = 4 * time.Second
	// restartSlack is what the first grant after a restart in place may take beyond SessionTTL.
	restartSlack = 2 * time.Second
)

var (
	// A lease bridges an outage of the witness, also if the leader changes.
	onOutages = swarmFocus{
		name: "outages that cost nothing",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.keepLocks()
			p.size, p.voters = oneOf(rng, 1, 3, 3, 3, 4), 3
			if p.size == 1 {
				p.platform, p.settings.durable = deployment, false
			}
			p.slowestClock = 0 // a fast clock shortens the lease
			// The long timeouts are rare, because their outages are expensive.
			const byDefault = 2 * fixture.DefaultSessionTTL
			p.settings.witness, p.settings.ttl = true, fixture.DefaultSessionTTL
			p.settings.witnessTimeout = oneOf(rng, byDefault, byDefault, byDefault, byDefault, byDefault, byDefault, time.Minute, longWitnessTimeout)
			p.callEvery = 2 * time.Second
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addSteps(rng, p.fitting(harmlessOutages), []targets{everyOne}, oneAtATime(1, time.Second))
		},
	}

	// A proof of death saves the wait of a takeover, however long that is.
	onRestartsInPlace = swarmFocus{
		name: "restarts in place",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.troubledStart, p.settings.witness, p.settings.durable = false, true, false
			p.settings.witnessTimeout = oneOf(rng, p.settings.witnessTimeout, 20*time.Second, longWitnessTimeout)
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			if oneIn(rng, 4) {
				p.addStep(rng, stepKind{name: "another service waits for the record", do: (*swarm).addWaitingService})
			}
			kind := stepKind{name: "restart in place", do: (*swarm).restartWithProof}
			p.addSteps(rng, []stepKind{kind}, []targets{everyOne, allButOne, allButHolder}, oneAtATime(1+rng.IntN(3), time.Second))
		},
	}

	// After a restart, gossip lists two instances at one address. If the wall clock has gone back,
	// the dead one seems to be the later one, and could hide the next cluster from a survivor.
	onClocksThatGoBack = swarmFocus{
		name: "clocks that go back",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.size, p.clients, p.troubledStart = oneOf(rng, 1, 1, 2), 1, false
			p.settings.witness, p.settings.durable = true, false
			p.settings.ttl = shortestSessionTTL // a long grace period would hide the delay
			p.wallsDiffer = true
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			kind := stepKind{name: "restart the voters with earlier clocks", do: (*swarm).restartWithEarlierClocks}
			p.addSteps(rng, []stepKind{kind}, []targets{everyOne}, oneAtATime(3, 10*time.Second))
			if oneIn(rng, 2) {
				p.settings.ttl = oneOf(rng, shortestSessionTTL, fixture.DefaultSessionTTL)
				p.startsWithin, p.steps = 10*time.Millisecond, p.steps[:1]
				p.steps[0].kind = stepKind{name: "restart new voters with earlier clocks", do: (*swarm).restartSoonWithEarlierClocks}
				p.steps[0].after = 0
				p.discovery, p.dnsLag = "", 0 // with Peers, the first cluster begins with a grace period
			}
		},
	}

	// A clock that was wrong for a moment matters if its fences outlive the cluster.
	onClockSteps = swarmFocus{
		name: "a short step of the clocks",
		fleet: func(p *swarmPlan, _ *rand.Rand) {
			p.troubledStart, p.wallsDiffer, p.settings.durable = false, false, false
			p.jobs = nil // a cron job would run the ticks of tomorrow
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addStep(rng, stepKind{name: "set the clocks a day ahead for a moment", do: (*swarm).stepClocksBriefly})
			p.addSteps(rng, kindsNamed("kill", "restart gracefully"), []targets{everyOne}, oneAtATime(1, time.Second))
		},
	}
)

var harmlessOutages = []stepKind{
	{name: "an outage of the witness", do: func(s *swarm, step swarmStep) {
		s.keepServing(s.replicas, s.beginOutage(step))
	}},
	{name: "an outage, in which the leader dies", fits: func(p swarmPlan) bool { return p.size >= 3 }, do: (*swarm).killLeaderInOutage},
	{name: "an outage during a rolling update", do: (*swarm).updateInOutage},
	{name: "each call of the witness is slow", do: (*swarm).slowDownWitness},
	{name: "the connections to the witness die", do: func(s *swarm, step swarmStep) {
		s.awaitCalm()
		lasts := (deadConnections + 3) * s.beatEvery()
		s.setWitness(everyReplica, lasts, witnessHasDeadConnections, 0)
		s.keepServing(s.replicas, time.Now().Add(lasts))
	}},
}

func everyReplica(*replica) bool { return true }

// beatEvery returns the interval of the beats. It does not ask the library, so that a longer one
// does not shorten the outages.
func (s *swarm) beatEvery() time.Duration { return min(s.settings.witnessTimeout/8, 5*time.Second) }

// awaitCalm waits until all processes have their roles, and the servers have a lease.
func (s *swarm) awaitCalm() {
	s.awaitReady(s.replicas...)
	s.wait(s.beatEvery())
}

// beginOutage troubles the witness of all processes for nearly as long as the lease bridges that.
// It returns a time by which the leader has a new lease.
func (s *swarm) beginOutage(step swarmStep) (over time.Time) {
	s.awaitCalm()
	// The lease may be two beats old on the next leader. The last call may hang for another beat, and
	// a pause follows it.
	longest := s.settings.witnessTimeout/5*4 - 3*s.beatEvery() - time.Second
	lasts := longest - randomDuration(step.rng, longest/16)
	trouble := oneOf(step.rng, witnessIsDown, witnessHangs, witnessIsLocked, witnessLosesReplies, witnessHasFailedOver)
	s.setWitness(everyReplica, lasts, trouble, 0)
	return time.Now().Add(lasts + 2*s.beatEvery())
}

// keepServing checks until end that each of some gets a lock at once.
func (s *swarm) keepServing(some []*replica, end time.Time) {
	for time.Now().Before(end) {
		s.mustServe(some, time.Second, "the lease should bridge the trouble of the witness")
		s.wait(s.beatEvery() / 4)
	}
}

// mustServe fails the test unless each of some has taken a lock within limit.
func (s *swarm) mustServe(some []*replica, limit time.Duration, why string) {
	if _, unserved := (&fleet{replicas: some}).served(limit); len(unserved) > 0 {
		s.explain(unserved)
		s.w.fatalf("not served within %s, although %s: %s", limit, why, names(unserved))
	}
}

func (s *swarm) killLeaderInOutage(step swarmStep) {
	over := s.beginOutage(step)
	s.keepServing(s.replicas, time.Now().Add(randomDuration(step.rng, time.Until(over)/2)))
	s.killLeaderAndServe(step, over)
}

// killLeaderAndServe checks until over that the survivors of the leader get their locks.
func (s *swarm) killLeaderAndServe(step swarmStep, over time.Time) {
	step.whom = theLeader
	leader := s.choose(step)[0]
	survivors := without(s.replicas, leader)
	s.renew(step.rng, leader, false, randomDuration(step.rng, aMoment))
	s.wait(time.Millisecond)
	s.mustServe(survivors, time.Second+s.someRoundTrips(), "the next leader should have a lease")
	s.keepServing(survivors, over)
	for range 24 {
		s.mustServe(survivors, 50*time.Millisecond+s.someRoundTrips(), "the outage is over")
		s.wait(s.beatEvery() / 4)
	}
}

// someRoundTrips returns the time for the messages that give a cluster its leader, and each process
// a lock.
func (s *swarm) someRoundTrips() time.Duration { return 20 * 2 * s.plan.latency }

// slowDownWitness checks that slow calls cost neither a grant nor the leader, and that a new
// process can prove its witness meanwhile.
func (s *swarm) slowDownWitness(step swarmStep) {
	s.awaitCalm()
	lasts := 5*slowestCallOfOneLeader + randomDuration(step.rng, 5*slowestCallOfOneLeader)
	leaders, _ := split(s.replicas, leads)
	s.setWitness(everyReplica, lasts+servedWithin, witnessCrawls, slowestCallOfOneLeader)
	s.keepServing(s.replicas, time.Now().Add(lasts))
	if !leads(leaders[0]) {
		s.w.errorf("%s has handed the leadership over, although its witness is only slow", leaders[0].name)
	}
	if s.platform == deployment {
		renewal := s.beginRenewal(step.rng, leaders[0])
		s.awaitReady(renewal.next)
		over := s.beginHarmlessSlowness(step)
		s.finishRenewal(renewal)
		s.keepServing(s.replicas, over)
	}
}

// beginHarmlessSlowness makes each call of the witness nearly as slow as a change of the leader
// allows. It returns a time by which a lease that is inherited now has run out.
func (s *swarm) beginHarmlessSlowness(step swarmStep) (over time.Time) {
	// The lease must come from calls of this speed, and the change may come at any point of a beat.
	settling := 2*slowestCallOfOneLeader + randomDuration(step.rng, s.beatEvery())
	over = time.Now().Add(settling + defaultTimeout)
	s.setWitness(everyReplica, time.Until(over), witnessCrawls, slowestHarmlessCall)
	s.keepServing(s.replicas, time.Now().Add(settling))
	return over
}

func (s *swarm) killLeaderBesideSlowWitness(step swarmStep) {
	s.awaitCalm()
	s.killLeaderAndServe(step, s.beginHarmlessSlowness(step))
}

// updateInOutage begins an update, which stalls until its first process can prove its witness.
func (s *swarm) updateInOutage(step swarmStep) {
	over := s.beginOutage(step)
	s.wait(randomDuration(step.rng, time.Until(over)/2))
	step.whom = oneOf(step.rng, theLeader, anyOne)
	renewal := s.beginRenewal(step.rng, s.choose(step)[0])
	others := without(s.replicas, renewal.next)
	s.wait(time.Second) // the leader may hand over
	for time.Now().Before(over) && !isInService(renewal.next) {
		s.keepServing(others, time.Now().Add(swarmPollEvery))
	}
	s.finishRenewal(renewal)
	s.keepServing(s.replicas, over)
}

// restartWithProof restarts processes in place, and checks that no takeover waits for the lease.
func (s *swarm) restartWithProof(step swarmStep) {
	s.awaitReady(s.replicas...)
	graceful := oneIn(step.rng, 4)
	s.record("the next processes %s", map[bool]string{true: "leave", false: "are killed"}[graceful])
	for _, r := range s.choose(step) {
		s.restartInPlace(r, graceful, randomDuration(step.rng, 500*time.Millisecond))
	}
	s.settle()
	limit := s.settings.ttl + restartSlack
	if s.plan.size > 3 { // the standbys must give the cluster up too
		limit = s.settings.ttl + takeoverSlack
	}
	s.mustServe(s.replicas, limit+s.someRoundTrips(), "the restarts prove the deaths")
}

// restartWithEarlierClocks checks the manual's limit for a restart in place. The client must not
// need all of it: a missed probe tells it which instance is dead.
func (s *swarm) restartWithEarlierClocks(step swarmStep) {
	s.awaitReady(s.replicas...)
	// Gossip orders two instances by their clocks if it has discovered both within a second.
	s.wait(2 * time.Second)
	isUnprobed := func(m gossip.Member) bool { return m.State == gossip.Alive }
	s.restartAnHourEarlier(step, afterARestart, isUnprobed, "the dead instances have missed a probe")
}

// restartSoonWithEarlierClocks restarts voters that the client has only just discovered. A missed
// probe then does not tell it which instance is dead, so it waits until gossip declares the death.
func (s *swarm) restartSoonWithEarlierClocks(step swarmStep) {
	const afterFailureDetection = 35 * time.Second
	s.restartAnHourEarlier(step, afterFailureDetection, gossip.IsLive, "gossip has declared the deaths")
}

// restartAnHourEarlier restarts all voters, and checks that all processes are served within limit.
// The client must follow the next cluster as soon as no dead instance may hide its successor.
func (s *swarm) restartAnHourEarlier(step swarmStep, limit time.Duration, mayHide func(gossip.Member) bool, why string) {
	clients, servers := split(s.choose(step), func(r *replica) bool { return s.host(r).noVote })
	old, dead := clusterOf(clients[0].cluster()), map[wire.UUID]bool{}
	for _, r := range servers {
		dead[testhook.Inspect(r.cluster()).Node.Config.Instance] = true
		s.restartWith(r, false, 0, func(*distlock.Config) { s.host(r).skew.Add(-int64(time.Hour)) })
	}
	deadline := time.Now().Add(limit)
	view := testhook.Inspect(clients[0].cluster()).Node.Peers.Gossip
	hides := func(m gossip.Member) bool { return dead[m.Instance] && mayHide(m) }
	mayFollow := func() bool { return s.checker.hasGrantedAfter(old) && !slices.ContainsFunc(view.Members(), hides) }
	if s.waitFor(limit-2*restartSlack, mayFollow) {
		s.mustServe(clients, restartSlack, why)
	}
	s.keepsPromise(s.replicas, time.Until(deadline))
}

// stepClocksBriefly sets all clocks a day ahead, and right again. That breaks no condition, because
// no process starts meanwhile.
func (s *swarm) stepClocksBriefly(step swarmStep) {
	const size = 24 * time.Hour
	for _, r := range s.choose(step) {
		s.host(r).skew.Add(int64(size))
	}
	if oneIn(step.rng, 2) { // a term begins by raising the fences
		s.startElection(s.pick(step.rng, 1)[0])
	}
	s.wait(2*time.Second + step.lasts)
	for _, r := range s.replicas {
		s.host(r).skew.Add(-int64(size))
	}
}

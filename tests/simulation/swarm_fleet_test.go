package simulation_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/raftfsm"
)

// swarmService says to which service a process belongs.
type swarmService uint8

const (
	ownService    swarmService = iota
	copiedService              // it has the same secret, and a copy of the record
	otherService               // it has the same Group and witness, and another secret
)

// swarmHost is what the swarm knows of a replica. All goroutines may use it.
type swarmHost struct {
	*replica
	service     swarmService
	noVote      bool
	unlisted    bool // discovery never gives its address
	machine     string
	clockRate   float64
	disk        *swarmDisk
	skew        atomic.Int64 // of the wall clock, a time.Duration
	gone        atomic.Bool  // it has stopped for good
	createdAt   time.Time
	goneAt      time.Time    // valid once gone is set
	vanished    atomic.Bool  // it has gone with its DataDir, or its goodbye may be lost
	staysListed atomic.Bool  // although it has gone
	unready     atomic.Int32 // the number of faults that keep it out of discovery
	holding     atomic.Bool  // it holds keptKey
	nameClashed atomic.Bool  // it has had the name of another process, or another process had its name
	// sawOtherRecord says that it has had a copy of the record, or the old primary of the store.
	sawOtherRecord atomic.Bool

	application   atomic.Pointer[swarmProcess] // nil while none runs
	state         atomic.Pointer[raftfsm.FSM]  // of its latest server, also during Join
	hasHadDataDir atomic.Bool
	off           atomic.Int32             // the number of faults that keep its machine off
	exited        atomic.Pointer[instance] // the last process that the orchestrator has stopped
	timeouts      sync.Map                 // has each configuredTimeout of its processes as a key

	// Only the test's goroutine uses these.
	dead        bool // its machine never answers again
	lostAddress bool // a later host has it
	isOutdated  bool // it is to be replaced, so new pods are spread without regard to it
}

func (s *swarm) host(r *replica) *swarmHost { return s.allHosts()[r.i] }

func (s *swarm) allHosts() []*swarmHost {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts
}

// create returns a new replica, and starts its application. An empty name means a new
// one. The caller configures the replica.
func (s *swarm) create(rng *rand.Rand, name, dir string, noVote bool) *replica {
	return s.createIn(ownService, rng, name, dir, noVote)
}

// createIn is create for any service.
func (s *swarm) createIn(service swarmService, rng *rand.Rand, name, dir string, noVote bool) *replica {
	p := s.plan
	if name == "" {
		// The first letter is random, because the process with the lowest name founds a cluster.
		name = fmt.Sprintf("%c-%d", 'a'+rng.IntN(26), len(s.created))
	}
	r := s.newReplica(name, dir)
	machine := s.assignMachine(rng, r)
	s.reuseAddress(r, service)
	r.cfg.NoVote, r.cfg.JoinTimeout = noVote, p.joinTimeout
	r.cfg.MaxState, r.cfg.Defaults = p.maxState, p.defaults.options()
	if p.zones {
		r.cfg.Zone = oneOf(rng, "east", "west", "north")
	}
	h := &swarmHost{replica: r, service: service, noVote: noVote, machine: machine, clockRate: 1, createdAt: time.Now()}
	h.unlisted = p.hidesClients && noVote || p.discovery == bySeeds && r.i >= p.size
	h.disk = newSwarmDisk(s, h)
	if p.slowestClock != 0 { // Go's timers have the rate 1, which is in each range
		h.clockRate = p.slowestClock * oneOf(rng, 1, 1, 1.1, 1.2)
		r.clock.SetRate(h.clockRate)
	}
	if p.wallsDiffer {
		// No clock is behind, because virtual time begins in 2000, as gossip.Millis does. All starts
		// before that would get the same time. onClocksThatGoBack plays that.
		h.skew.Store(int64(oneOf[time.Duration](rng, 48, 24, 0) * time.Hour))
	}
	r.hooks.Wall = func() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }
	s.w.note("m%d is %s on %s", r.i, name, machine)

	s.mu.Lock()
	s.hosts = append(s.hosts, h)
	s.mu.Unlock()
	s.rewire()
	if service != otherService { // the keys of two services are independent
		s.workers.Go(func() { s.work.follow(h) }) // ends with the host or the run
	}
	return r
}

// use makes next the settings of the processes that start from now on.
func (s *swarm) use(next swarmSettings) {
	if next.ttl < s.longest.ttl {
		s.checker.breaks(ttlIsNotShortened)
	}
	s.previous, s.settings, s.durable = s.settings, next, next.durable
	s.longest.ttl, s.longest.witnessTimeout = max(s.longest.ttl, next.ttl), max(s.longest.witnessTimeout, s.plan.longestTimeout(next))
	s.longestTTL.Store(int64(s.longest.ttl))
}

// configuration returns a function that gives r the present settings of the fleet. It also undoes
// each mistake of the operator.
func (s *swarm) configuration(r *replica) func(*distlock.Config) {
	settings, dir := s.settings, s.directory()
	var peers []string
	var discover func(context.Context) ([]string, error)
	switch s.plan.discovery {
	case byList, bySeeds:
		for _, o := range s.created[:s.plan.size] {
			peers = append(peers, o.cfg.Bind)
		}
	case byEditedList:
		for _, o := range append(without(s.replicas, r), r) {
			peers = append(peers, o.cfg.Bind)
		}
	case byName:
		peers = rightPeers
	case byDiscover:
		discover = s.discoverFor(r)
	case byWrongPeers:
		peers = wrongPeers
	}
	return func(cfg *distlock.Config) {
		cfg.Name, cfg.Group, cfg.Peers, cfg.Discover, cfg.SessionTTL = r.name, "", peers, discover, settings.ttl
		cfg.Secret, cfg.Insecure = ifTrue(settings.secret, strings.Repeat("secret", 8)), !settings.secret
		if cfg.DataDir == "" || !settings.durable {
			cfg.DataDir = dir
		}
		if cfg.DataDir != "" {
			s.host(r).hasHadDataDir.Store(true)
		}
		if settings.noExpect {
			cfg.Expect = 0
		}
		cfg.Witness, cfg.WitnessTimeout, cfg.Platform = nil, 0, nil
		if settings.witness {
			s.giveWitness(s.host(r), cfg, settings)
		}
	}
}

// giveWitness sets the fields of cfg that concern the witness.
func (s *swarm) giveWitness(h *swarmHost, cfg *distlock.Config, settings swarmSettings) {
	access := faultyAccess{cmp.Or(settings.copied, s.witness), h.replica}
	line := &witnessLine{Witness: access}
	line.readOnly.Store(settings.readOnly)
	cfg.Witness = line
	if !settings.timeoutIsUnset {
		cfg.WitnessTimeout = settings.witnessTimeout
	}
	h.timeouts.Store(settings.configuredTimeout(), true)
	if settings.platform {
		cfg.Platform = swarmPlatform{s, access}
	}
	if settings.copied != nil {
		h.sawOtherRecord.Store(true)
	}
}

// noteSwap logs the swaps that are no beats, or that arrive after their caller has timed out.
func (s *swarm) noteSwap(r *replica, record witness.Record, late bool) {
	if late || record.Vacant() || record.Challenged {
		s.w.note("m%d swaps%s: %+v", r.i, ifTrue(late, " late"), record)
	}
}

// storedRecord returns the record, or zero if there is none.
func (s *swarm) storedRecord() witness.Record { return witnessed{s.w, s.witness.store}.record() }

// choose returns the targets of step, and records the step. The result is not empty.
func (s *swarm) choose(step swarmStep) []*replica {
	all := s.pick(step.rng, len(s.replicas))
	count := 1 + step.rng.IntN(len(all))
	holds := func(r *replica) bool { return s.host(r).holding.Load() }
	runsJob := func(r *replica) bool {
		p := s.host(r).application.Load()
		return p != nil && p.ownRuns.Load() > 0
	}
	isAffected := func(r *replica) bool { return slices.Contains(s.affected, r) }
	var some []*replica
	switch step.whom {
	case theLeader:
		some, _ = split(all, leads)
	case aHolder:
		some, _ = split(all, holds)
	case aRunner:
		some, _ = split(all, runsJob)
		some = some[:min(len(some), 1)]
	case anySome:
		some = all[:count]
	case allButOne:
		some = all[1:]
	case allButHolder:
		_, some = split(all, holds)
	case everyOne:
		some = all
	case theSame:
		some, _ = split(all, isAffected)
	case theOthers:
		_, some = split(all, isAffected)
	}
	if len(some) == 0 {
		some = all[:1]
	}
	s.record("%s: %s", step, names(some))
	return some
}

// split returns the replicas that match, and the others.
func split(all []*replica, matches func(*replica) bool) (matching, others []*replica) {
	for _, r := range all {
		if matches(r) {
			matching = append(matching, r)
		} else {
			others = append(others, r)
		}
	}
	return matching, others
}

func leads(r *replica) bool {
	c := r.cluster()
	if c == nil {
		return false
	}
	status := c.Status()
	return status.Leader == status.Name
}

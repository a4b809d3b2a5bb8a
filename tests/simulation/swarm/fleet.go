//go:build long || slowbuild

package swarm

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
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// swarmService identifies the service that a process belongs to.
type swarmService uint8

const (
	ownService    swarmService = iota
	copiedService              // same secret, but a copy of the witness record
	otherService               // same Group and witness, but a different secret
)

// Host is the swarm's state for one replica. It is safe for concurrent use, except as noted.
type Host struct {
	*world.Replica
	service     swarmService
	noVote      bool
	unlisted    bool // discovery never returns its address
	Machine     string
	clockRate   float64
	disk        *swarmDisk
	skew        atomic.Int64 // wall clock offset, as a time.Duration
	Gone        atomic.Bool  // permanently stopped
	CreatedAt   time.Time
	goneAt      time.Time    // valid once Gone is set
	diskIsGone  atomic.Bool  // Gone with its DataDir; set after goneAt
	vanished    atomic.Bool  // Gone with its DataDir, and its leave notice may be lost
	StaysListed atomic.Bool  // discovery keeps returning it after it is Gone
	unready     atomic.Int32 // the number of faults that keep it out of discovery
	omitted     atomic.Int32 // the number of faults that make Discover omit it, and return an error
	holding     atomic.Bool  // currently holds keptKey
	nameClashed atomic.Bool  // shared its name with another process at some point
	// sawOtherRecord is set once the host has been pointed at a copy of the witness record, or at the
	// store's old primary.
	sawOtherRecord atomic.Bool

	application   atomic.Pointer[Process]     // nil if the application isn't running
	state         atomic.Pointer[raftfsm.FSM] // its latest server's FSM, even during Join
	hasHadDataDir atomic.Bool
	Off           atomic.Int32                   // the number of faults that keep its machine off
	Exited        atomic.Pointer[world.Instance] // the last process the orchestrator stopped
	timeouts      sync.Map                       // each configuredTimeout its processes used

	// Only the test's goroutine uses these.
	dead        bool // its machine is permanently unresponsive
	lostAddress bool // its address was reassigned to a newer host
	IsOutdated  bool // about to be replaced, so it's ignored when spreading new pods
}

// Host returns the host of r.
func (s *Swarm) Host(r *world.Replica) *Host { return s.AllHosts()[r.Index] }

// AllHosts returns every host created so far, including removed ones.
func (s *Swarm) AllHosts() []*Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts
}

// create returns a new replica and starts its application. If name is empty, it generates one. The
// caller must configure the replica.
func (s *Swarm) create(rng *rand.Rand, name, dir string, noVote bool) *world.Replica {
	return s.createIn(ownService, rng, name, dir, noVote)
}

// createIn is like create, but for any service.
func (s *Swarm) createIn(service swarmService, rng *rand.Rand, name, dir string, noVote bool) *world.Replica {
	p := s.Plan
	if name == "" {
		// Randomize the first letter, because the process with the lowest name bootstraps the cluster.
		name = fmt.Sprintf("%c-%d", 'a'+rng.IntN(26), len(s.Created))
	}
	r := s.NewReplica(name, dir)
	machine := s.assignMachine(rng, r)
	s.reuseAddress(r, service)
	r.Config.NoVote, r.Config.JoinTimeout = noVote, p.joinTimeout
	r.Config.MaxState, r.Config.Defaults = p.maxState, p.defaults.options()
	if p.advertisesNames {
		r.Config.Advertise = name + hostDomain + ":7950"
	}
	if p.zones {
		r.Config.Zone = world.OneOf(rng, "east", "west", "north")
	}
	h := &Host{Replica: r, service: service, noVote: noVote, Machine: machine, clockRate: 1, CreatedAt: time.Now()}
	h.unlisted = p.hidesClients && noVote || p.discovery == BySeeds && r.Index >= p.Size
	h.disk = newSwarmDisk(s, h)
	if p.slowestClock != 0 { // every range includes 1, the rate of Go's timers
		h.clockRate = p.slowestClock * world.OneOf(rng, 1, 1, 1.1, 1.2)
		r.Clock.SetRate(h.clockRate)
	}
	if p.wallsDiffer {
		// Only skew clocks forward. Virtual time starts in 2000, which is also the epoch of
		// gossip.Millis, so all earlier start times would collapse to the same value. onClocksThatGoBack
		// covers that case.
		h.skew.Store(int64(world.OneOf[time.Duration](rng, 48, 24, 0) * time.Hour))
	}
	r.Hooks.AcceptsLongLocks = !p.HasWitness() // every plan has an anchor, even without storage
	r.Hooks.Wall = func() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }
	s.World.Note("m%d is %s on %s", r.Index, name, machine)

	s.mu.Lock()
	s.hosts = append(s.hosts, h)
	s.mu.Unlock()
	s.rewire()
	if service != otherService { // another service's keys are independent of ours
		s.workers.Go(func() { s.work.follow(h) }) // exits when h is Gone or the run is over
	}
	return r
}

// use applies next to all processes that start from now on.
func (s *Swarm) use(next Settings) {
	if next.TTL < s.longest.TTL {
		s.Checker.breaks(ttlIsNotShortened)
	}
	s.previous, s.Settings, s.Durable = s.Settings, next, next.Durable
	s.storesLocks.Store(s.StoresLocks() && next.witness && !next.Durable)
	s.longest.TTL, s.longest.witnessTimeout = max(s.longest.TTL, next.TTL), max(s.longest.witnessTimeout, s.Plan.longestTimeout(next))
	s.longestTTL.Store(int64(s.longest.TTL))
}

// configuration returns a function that applies the fleet's current settings to r's Config, which
// also undoes any operator mistake.
func (s *Swarm) configuration(r *world.Replica) func(*distlock.Config) {
	settings, dir := s.Settings, s.Directory()
	var peers []string
	var discover func(context.Context) ([]string, error)
	switch s.Plan.discovery {
	case ByList, BySeeds:
		for _, o := range s.Created[:s.Plan.Size] {
			peers = append(peers, o.Config.Bind)
		}
	case ByEditedList:
		for _, o := range append(world.Without(s.Replicas, r), r) {
			peers = append(peers, o.Config.Bind)
		}
	case ByName:
		peers = world.FleetPeers
	case ByDiscover:
		discover = s.discoverFor(r)
	case ByWrongPeers:
		peers = wrongPeers
	}
	return func(cfg *distlock.Config) {
		cfg.Name, cfg.Group, cfg.Peers, cfg.Discover, cfg.SessionTTL = r.Name, fixture.DefaultGroup, peers, discover, settings.TTL
		cfg.Secret, cfg.Insecure = world.IfTrue(settings.Secret, strings.Repeat("secret", 8)), !settings.Secret
		if cfg.DataDir == "" || !settings.Durable {
			cfg.DataDir = dir
		}
		if cfg.DataDir != "" {
			s.Host(r).hasHadDataDir.Store(true)
		}
		if settings.noExpect {
			cfg.Expect = 0
		}
		cfg.Witness, cfg.WitnessTimeout, cfg.Platform = nil, 0, nil
		if settings.witness {
			s.giveWitness(s.Host(r), cfg, settings)
		}
	}
}

// giveWitness sets the witness-related fields of cfg.
func (s *Swarm) giveWitness(h *Host, cfg *distlock.Config, settings Settings) {
	access := faultyAccess{cmp.Or(settings.copied, s.Witness), h.Replica}
	line := &world.WitnessLine{Witness: access}
	line.ReadOnly.Store(settings.readOnly)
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

// noteSwap logs unusual swaps: those that leave the record vacant or challenged, and those that
// took effect after their caller timed out.
func (s *Swarm) noteSwap(r *world.Replica, record record.Record, late bool) {
	if late || record.Vacant() || record.Challenged {
		s.World.Note("m%d swaps%s: %+v", r.Index, world.IfTrue(late, " late"), record)
	}
}

// StoredRecord returns the witness record, or the zero Record if there is none.
func (s *Swarm) StoredRecord() record.Record { return s.World.ReadRecord(s.Witness.store) }

// choose selects step's targets and records the step. It always returns at least one replica.
func (s *Swarm) choose(step swarmStep) []*world.Replica {
	all := s.Pick(step.rng, len(s.Replicas))
	count := 1 + step.rng.IntN(len(all))
	holds := func(r *world.Replica) bool { return s.Host(r).holding.Load() }
	runsJob := func(r *world.Replica) bool {
		p := s.Host(r).application.Load()
		return p != nil && p.ownRuns.Load() > 0
	}
	isAffected := func(r *world.Replica) bool { return slices.Contains(s.Affected, r) }
	var some []*world.Replica
	switch step.whom {
	case theLeader:
		some, _ = Split(all, Leads)
	case aHolder:
		some, _ = Split(all, holds)
	case aRunner:
		some, _ = Split(all, runsJob)
		some = some[:min(len(some), 1)]
	case theUnlisted:
		some, _ = Split(all, func(r *world.Replica) bool { return s.Host(r).unlisted })
	case anySome:
		some = all[:count]
	case allButOne:
		some = all[1:]
	case allButHolder:
		_, some = Split(all, holds)
	case everyOne:
		some = all
	case theSame:
		some, _ = Split(all, isAffected)
	case theOthers:
		_, some = Split(all, isAffected)
	}
	if len(some) == 0 {
		some = all[:1]
	}
	s.Record("%s: %s", step, world.Names(some))
	return some
}

// Split returns the replicas that match, and the others.
func Split(all []*world.Replica, matches func(*world.Replica) bool) (matching, others []*world.Replica) {
	for _, r := range all {
		if matches(r) {
			matching = append(matching, r)
		} else {
			others = append(others, r)
		}
	}
	return matching, others
}

// Leads reports whether r considers itself the leader.
func Leads(r *world.Replica) bool {
	c := r.Cluster()
	if c == nil {
		return false
	}
	status := c.Status()
	return status.Leader == status.Name
}

// Answers reports whether the host's machine is on and its process isn't paused.
func (h *Host) Answers() bool { return h.Off.Load() == 0 && !h.Clock.Stopped() }

//go:build long || slowbuild

package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file simulates a fleet's environment: its machines, addresses and discovery.

var wrongPeers = []string{"10.9.9.9:7950"}

// Site describes the machines, addresses and DNS that a fleet runs on.
type Site struct {
	Nodes           int           // the number of nodes the pods share; 0 means one each
	SpreadsPods     bool          // place new pods on the emptiest node, not a random one
	DNSLag          time.Duration // how far discovery lags behind reality
	SilencesPods    bool          // dials to a deleted pod time out instead of being refused
	reusesAddresses bool          // new pods get the addresses of deleted ones
	advertisesNames bool          // each process has its host's DNS name in Advertise

	hidesClients      bool // discovery does not list processes with NoVote
	unreliableLookups bool // see discoverFor
}

func (p *Plan) drawSite(rng *rand.Rand) {
	if p.platform == world.Deployment {
		p.Nodes = world.OneOf(rng, 0, 0, 1, 2, 3)
	}
	// Without a witness, DNS lag can violate votersAreListed.
	if p.listsWhatRuns() && (p.HasWitness() || !p.keepsLocks) {
		p.DNSLag = world.OneOf(rng, 0, 0, time.Second, 5*time.Second)
	}
	if p.platform != world.Machines {
		p.SilencesPods, p.reusesAddresses = world.OneIn(rng, 2), world.OneIn(rng, 3)
	}
}

// assignMachine places a new replica on a machine, and returns the machine's name.
func (s *Swarm) assignMachine(rng *rand.Rand, r *world.Replica) (machine string) {
	if s.Plan.Nodes == 0 {
		return fmt.Sprint("machine ", r.Index)
	}
	machine = fmt.Sprint("node ", rng.IntN(s.Plan.Nodes))
	if s.Plan.SpreadsPods {
		machine = s.emptiestNode()
	}
	for slices.Contains(s.DeadNodes, machine) {
		machine += "+"
	}
	r.Proof.Boot = "boot of " + machine
	r.Clock.Jump(time.Since(s.World.Began)) // a process identity includes the time since boot
	return machine
}

// emptiestNode returns the live node with the fewest up-to-date pods.
func (s *Swarm) emptiestNode() (emptiest string) {
	pods := map[string]int{}
	for _, h := range s.AllHosts() {
		if !h.IsOutdated && !h.Gone.Load() {
			pods[h.Machine]++
		}
	}
	for i := range s.Plan.Nodes {
		node := fmt.Sprint("node ", i)
		if !slices.Contains(s.DeadNodes, node) && (emptiest == "" || pods[node] < pods[emptiest]) {
			emptiest = node
		}
	}
	return emptiest
}

// crowdsVoters reports whether there are so few nodes that one must host at least two of the three
// voters.
func (p Plan) crowdsVoters() bool { return p.Nodes == 1 || p.Nodes == 2 }

// reuseAddress may give a new replica the address of a deleted one.
func (s *Swarm) reuseAddress(r *world.Replica, service swarmService) {
	if !s.Plan.reusesAddresses || service != ownService {
		return
	}
	for _, old := range s.AllHosts() {
		isFree := old.Gone.Load() && !old.dead && !old.lostAddress
		if isFree && !s.ledger.isTroubled(old.Replica) { // repairing that fault would affect r
			s.Record("%s gets the address of %s", r.Name, old.Name)
			old.lostAddress = true
			r.IP, r.Config.Bind = old.IP, old.Config.Bind
			return
		}
	}
}

// isSilent reports whether r's address has become unresponsive.
func (s *Swarm) isSilent(r *world.Replica) bool {
	h := s.Host(r)
	return h.dead || s.Plan.SilencesPods && h.Gone.Load()
}

// silenceWhenGone disconnects h from the network shortly after its process stops for good.
func (s *Swarm) silenceWhenGone(h *Host) {
	s.Later(swarmPollEvery, func() {
		if h.Gone.Load() {
			s.rewire()
		} else {
			s.silenceWhenGone(h)
		}
	})
}

// killMachines permanently kills the given replicas' machines, whose addresses stay in the seed
// list. Replacements start on other machines.
func (s *Swarm) killMachines(rng *rand.Rand, some []*world.Replica) {
	s.Record("the machines of %s die for good", world.Names(some))
	for _, r := range some {
		s.Host(r).dead = true
		s.Host(r).StaysListed.Store(true)
	}
	s.rewire()
	for _, r := range some {
		s.ReplaceWithoutDisk(rng, r, false, world.RandomDuration(rng, time.Second))
	}
}

// deadBlockTheRollCall reports whether the seed list contains enough dead machines to hide a
// cluster.
func (s *Swarm) deadBlockTheRollCall() bool {
	dead, _ := Split(s.Created, func(r *world.Replica) bool { return s.Host(r).StaysListed.Load() })
	tolerated := 0
	if s.Settings.witness && s.Plan.Voters > 1 {
		tolerated = 1
	}
	return s.Plan.listsWhatRuns() && len(dead) > tolerated
}

// unlistDead removes the dead machines from discovery, as the runbook instructs.
func (s *Swarm) unlistDead() {
	s.Record("the dead machines are removed from discovery")
	for _, h := range s.AllHosts() {
		h.StaysListed.Store(false)
	}
}

// isListed reports whether discovery returns h's address when its data is out of date by lag.
func (h *Host) isListed(lag time.Duration) bool {
	if h.service != ownService || h.unlisted || h.unready.Load() > 0 || time.Since(h.CreatedAt) < lag {
		return false
	}
	return !h.Gone.Load() || h.StaysListed.Load() || time.Since(h.goneAt) < lag
}

// listed returns the addresses that DNS and Discover currently return.
func (s *Swarm) listed() []netip.Addr { return s.listedWithLag(s.Plan.DNSLag) }

func (s *Swarm) listedWithLag(lag time.Duration) (ips []netip.Addr) {
	if s.listsNothing.Load() {
		return nil
	}
	for _, h := range s.AllHosts() {
		if ip := netip.MustParseAddr(h.IP); h.isListed(lag) && !slices.Contains(ips, ip) {
			ips = append(ips, ip)
		}
	}
	return ips
}

// discoverFor returns r's Config.Discover. With unreliableLookups, each process has its own lag,
// and its lookups may be slow or fail initially.
func (s *Swarm) discoverFor(r *world.Replica) func(context.Context) ([]string, error) {
	lag, takes, worksFrom := s.Plan.DNSLag, time.Duration(0), time.Now()
	if s.Plan.unreliableLookups {
		rng := s.World.RandFor(r.Index, -4)
		lag, takes = world.OneOf(rng, lag, lag/2, 0), world.OneOf(rng, 0, 0, 0, 400*time.Millisecond)
		if world.OneIn(rng, 8) {
			worksFrom = worksFrom.Add(world.RandomDuration(rng, 6*time.Second))
			s.Record("the lookups of %s fail for %s", r.Name, time.Until(worksFrom))
			s.postponeRecovery(time.Until(worksFrom))
		}
	}
	return func(ctx context.Context) (peers []string, err error) {
		if takes > 0 && !world.SleepWithin(ctx, takes) {
			return nil, ctx.Err()
		}
		if time.Now().Before(worksFrom) {
			return nil, errors.New("the registry does not answer")
		}
		for _, ip := range s.listedWithLag(lag) {
			if slices.ContainsFunc(s.AllHosts(), func(h *Host) bool { return h.IP == ip.String() && h.omitted.Load() > 0 }) {
				err = errors.New("a part of the registry does not answer")
				continue
			}
			peers = append(peers, ip.String()+":7950")
		}
		return peers, err
	}
}

// omitAndRestartOthers partitions step's targets together with their part of the registry, and
// restarts the other processes. Discover admits that its list is partial, so no condition is
// violated.
func (s *Swarm) omitAndRestartOthers(step swarmStep) {
	island := s.beginIsland(step)
	for _, r := range island {
		omitted := &s.Host(r).omitted
		omitted.Add(1)
		s.Later(step.lasts, func() { omitted.Add(-1) })
	}
	s.restartOthers(step, island)
}

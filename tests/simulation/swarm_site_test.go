package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
)

// This file has the place in which a fleet runs: its machines, its addresses and its DNS.

var (
	rightPeers = []string{"shop.test:7950"}
	wrongPeers = []string{"10.9.9.9:7950"}
)

// swarmSite is the part of a plan that describes that place.
type swarmSite struct {
	nodes           int           // the pods share so many kernels; 0: each has its own
	spreadsPods     bool          // a new pod gets the emptiest of them, and not a random one
	dnsLag          time.Duration // discovery is so far behind
	silencesPods    bool          // the address of a deleted pod is silent; otherwise it refuses
	reusesAddresses bool          // a new pod gets such an address

	hidesClients      bool // discovery does not list processes with NoVote
	unreliableLookups bool // see discoverFor
}

func (p *swarmPlan) drawSite(rng *rand.Rand) {
	if p.platform == deployment {
		p.nodes = oneOf(rng, 0, 0, 1, 2, 3)
	}
	// Without a witness, a lag can break the condition that voters are listed.
	if p.listsWhatRuns() && (p.hasWitness() || !p.keepsLocks) {
		p.dnsLag = oneOf(rng, 0, 0, time.Second, 5*time.Second)
	}
	if p.platform != machines {
		p.silencesPods, p.reusesAddresses = oneIn(rng, 2), oneIn(rng, 3)
	}
}

// assignMachine gives a new replica its kernel, and returns the name of its machine.
func (s *swarm) assignMachine(rng *rand.Rand, r *replica) (machine string) {
	if s.plan.nodes == 0 {
		return fmt.Sprint("machine ", r.i)
	}
	machine = fmt.Sprint("node ", rng.IntN(s.plan.nodes))
	if s.plan.spreadsPods {
		machine = s.emptiestNode()
	}
	for slices.Contains(s.deadNodes, machine) {
		machine += "+"
	}
	r.proof.Boot = "boot of " + machine
	r.clock.Jump(time.Since(s.w.began)) // a proof has the time since that boot
	return machine
}

// emptiestNode returns the living node that has the fewest current pods.
func (s *swarm) emptiestNode() (emptiest string) {
	pods := map[string]int{}
	for _, h := range s.allHosts() {
		if !h.isOutdated && !h.gone.Load() {
			pods[h.machine]++
		}
	}
	for i := range s.plan.nodes {
		node := fmt.Sprint("node ", i)
		if !slices.Contains(s.deadNodes, node) && (emptiest == "" || pods[node] < pods[emptiest]) {
			emptiest = node
		}
	}
	return emptiest
}

// crowdsVoters reports whether some node always has two of three voters.
func (p swarmPlan) crowdsVoters() bool { return p.nodes == 1 || p.nodes == 2 }

// reuseAddress may give a new replica the address of a deleted one.
func (s *swarm) reuseAddress(r *replica, service swarmService) {
	if !s.plan.reusesAddresses || service != ownService {
		return
	}
	for _, old := range s.allHosts() {
		isFree := old.gone.Load() && !old.dead && !old.lostAddress
		if isFree && !s.ledger.isTroubled(old.replica) { // the end of that fault would hit r
			s.record("%s gets the address of %s", r.name, old.name)
			old.lostAddress = true
			r.ip, r.cfg.Bind = old.ip, old.cfg.Bind
			return
		}
	}
}

// isSilent reports whether nothing answers at the address of r any more.
func (s *swarm) isSilent(r *replica) bool {
	h := s.host(r)
	return h.dead || s.plan.silencesPods && h.gone.Load()
}

// silenceWhenGone takes the network of h away soon after its process has stopped.
func (s *swarm) silenceWhenGone(h *swarmHost) {
	s.later(swarmPollEvery, func() {
		if h.gone.Load() {
			s.rewire()
		} else {
			s.silenceWhenGone(h)
		}
	})
}

// killMachines ends some with their machines, which stay dead and listed. New processes start
// elsewhere.
func (s *swarm) killMachines(rng *rand.Rand, some []*replica) {
	s.record("the machines of %s die for good", names(some))
	for _, r := range some {
		s.host(r).dead = true
		s.host(r).staysListed.Store(true)
	}
	s.rewire()
	for _, r := range some {
		s.replaceWithoutDisk(rng, r, false, randomDuration(rng, time.Second))
	}
}

// deadBlockTheRollCall reports whether the listed dead machines could hide a cluster.
func (s *swarm) deadBlockTheRollCall() bool {
	dead, _ := split(s.created, func(r *replica) bool { return s.host(r).staysListed.Load() })
	return s.plan.listsWhatRuns() && len(dead) >= min(2, s.plan.voters)
}

// unlistDead is what the runbook tells an operator to do about them.
func (s *swarm) unlistDead() {
	s.record("the dead machines are removed from discovery")
	for _, h := range s.allHosts() {
		h.staysListed.Store(false)
	}
}

// isListed reports whether discovery gives the address of h, if it is lag behind.
func (h *swarmHost) isListed(lag time.Duration) bool {
	if h.service != ownService || h.unlisted || h.unready.Load() > 0 || time.Since(h.createdAt) < lag {
		return false
	}
	return !h.gone.Load() || h.staysListed.Load() || time.Since(h.goneAt) < lag
}

// listed returns the addresses that DNS and Discover give now.
func (s *swarm) listed() []netip.Addr { return s.listedWithLag(s.plan.dnsLag) }

func (s *swarm) listedWithLag(lag time.Duration) (ips []netip.Addr) {
	if s.listsNothing.Load() {
		return nil
	}
	for _, h := range s.allHosts() {
		if ip := netip.MustParseAddr(h.ip); h.isListed(lag) && !slices.Contains(ips, ip) {
			ips = append(ips, ip)
		}
	}
	return ips
}

// discoverFor returns Config.Discover for r. With unreliableLookups, each process has a lag of its
// own, and its lookups may be slow, or fail at first.
func (s *swarm) discoverFor(r *replica) func(context.Context) ([]string, error) {
	lag, takes, worksFrom := s.plan.dnsLag, time.Duration(0), time.Now()
	if s.plan.unreliableLookups {
		rng := s.w.rngFor(r.i, -4)
		lag, takes = oneOf(rng, lag, lag/2, 0), oneOf(rng, 0, 0, 0, 400*time.Millisecond)
		if oneIn(rng, 8) {
			worksFrom = worksFrom.Add(randomDuration(rng, 6*time.Second))
			s.record("the lookups of %s fail for %s", r.name, time.Until(worksFrom))
			s.postponeRecovery(time.Until(worksFrom))
		}
	}
	return func(ctx context.Context) (peers []string, _ error) {
		if takes > 0 && !sleepWithin(ctx, takes) {
			return nil, ctx.Err()
		}
		if time.Now().Before(worksFrom) {
			return nil, errors.New("the registry does not answer")
		}
		for _, ip := range s.listedWithLag(lag) {
			peers = append(peers, ip.String()+":7950")
		}
		return peers, nil
	}
}

// swarmResolver resolves every name to the fleet.
type swarmResolver struct {
	*fixture.Resolver
	swarm *swarm
}

func (z swarmResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if ips := z.swarm.listed(); len(ips) > 0 {
		return ips, nil
	}
	return z.Resolver.LookupNetIP(ctx, network, host) // no such host
}

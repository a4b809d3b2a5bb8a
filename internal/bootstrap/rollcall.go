package bootstrap

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// A new cluster must not grant locks while another one does. A roll call looks for that other
// cluster: it probes every listed address, which is one that Peers or Discover gives.
//
// This file dials the listed addresses. rules/rollcall.go and rules/roll.go judge the answers.

// callEvery is the interval at which a roll call dials an address again.
const callEvery = base.RefreshInterval

// rateLimit limits the work of a roll call.
type rateLimit struct {
	dials  int           // concurrent dials
	lookUp time.Duration // interval between two lookups, and two dials of a member that leaves
}

var (
	// hurried is the rate limit of a process that the cluster waits for. The address that has waited
	// longest is dialed next, so each 256 silent addresses delay a new or resumed cluster by 2 s.
	hurried = rateLimit{dials: 256, lookUp: callEvery}
	// steady is the rate limit of a leader that grants locks.
	steady = rateLimit{dials: 32, lookUp: 5 * callEvery}
	// collectOnly begins no dial and no further lookup.
	collectOnly = rateLimit{lookUp: base.Idle}
)

// slowDials bounds the dials of a process that waits for an invitation.
const slowDials = 8

// RollCalls begins the roll calls of this process, and publishes the latest result.
type RollCalls struct {
	env
	identity *Identity
	ended    *EndedClusters
	prober   *Prober
	witness  *witnessio.Witness

	latest atomic.Pointer[rules.Roll]
}

// Latest returns the latest roll call. It is zero unless the process has no cluster or leads.
func (rs *RollCalls) Latest() rules.Roll {
	if r := rs.latest.Load(); r != nil {
		return *r
	}
	return rules.Roll{}
}

// discard removes the latest result, because nobody makes roll calls any more.
func (rs *RollCalls) discard() { rs.latest.Store(nil) }

// ListsSelf reports whether Peers or Discover gives an address that this process announces.
func (rs *RollCalls) ListsSelf() bool {
	listing, _ := rs.peers.Listing()
	if len(listing.Addrs) == 0 { // gossip may not have started either
		return false
	}
	return slices.Contains(listing.Addrs, rs.cfg.Addr) || slices.Contains(listing.Addrs, rs.peers.Gossip.Advertised().String())
}

// omitsSelf reports whether Peers and Discover give only other addresses.
func (rs *RollCalls) omitsSelf() bool {
	listing, _ := rs.peers.Listing()
	return len(listing.Addrs) > 0 && !rs.ListsSelf()
}

// begin returns a roll call that knows no answers yet.
func (rs *RollCalls) begin() *rollCall {
	return &rollCall{RollCalls: rs, began: time.Now(), introductions: newIntroductions(), changed: make(chan struct{}, 1)}
}

// rollCall dials the listed addresses again and again. Each address has its own dial, so a silent
// one delays no other. All answers are younger than the rollCall, and belong to one state of this
// process, because its owner begins a new one when the cluster or the leadership changes.
type rollCall struct {
	*RollCalls
	began         time.Time
	introductions introductions
	changed       chan struct{} // has an element when a dial or a lookup has ended

	mu          sync.Mutex        // guards the fields below
	visits      map[string]*visit // by address
	dialing     int
	lookedUp    time.Time // when the last lookup began
	looking     bool
	lookupError error
	waking      bool // a timer will call wake
}

// visit is the latest dial of one address.
type visit struct {
	addr    string
	answer  rules.Answer // of the last dial that has ended
	at      time.Time    // when the last dial began
	dialing bool
	leaves  bool // a member has answered that has closed its session, and is about to stop
}

// call is collect, and publishes the result.
func (rc *rollCall) call(ctx context.Context, limit rateLimit, connected map[wire.UUID]bool) rules.Roll {
	roll := rc.collect(ctx, limit, connected)
	rc.latest.Store(&roll)
	return roll
}

// collect starts the lookup and the dials that are due, and returns what is known now. It does not
// block. connected has the instances that are connected to this leader.
func (rc *rollCall) collect(ctx context.Context, limit rateLimit, connected map[wire.UUID]bool) rules.Roll {
	facts, members := rc.gatherAddresses()
	facts.Connected = connected
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.addAnswers(&facts, members)
	roll, needProbe := facts.Evaluate()
	rc.lookUpIfDue(limit)
	rc.dialIfDue(ctx, limit, needProbe)
	return roll
}

// gatherAddresses returns the facts of a roll call without the answers, and the members of gossip
// by their addresses.
func (rc *rollCall) gatherAddresses() (rules.RollCall, map[string]gossip.Member) {
	listing, listedAt := rc.peers.Listing()
	facts := rules.RollCall{
		Cluster: rc.identity.ClusterID(), Instance: rc.cfg.Instance, Expect: rc.cfg.Expect, Voters: rc.cfg.Voters,
		HasWitness: rc.cfg.Witness != nil, ReformConfirmed: rc.identity.isReformConfirmed(),
		IsFirstStart: rc.cfg.Witness != nil && !rc.cfg.Alone && !rc.witness.LastSeen().HasEnded(),
		Fresh:        rc.cfg.Alone || !listedAt.Before(rc.began), FixedAddrs: len(listing.Fixed), FailedLookups: listing.Unknown,
	}
	members := gossip.LatestByAddr(rc.peers.Gossip.Members())
	addrs := inFamily(listing.Addrs, rc.peers.Gossip.Advertised())
	listed := len(addrs)
	for _, m := range rc.prober.foreignMembers() {
		if !slices.Contains(addrs, m.Addr) {
			addrs = append(addrs, m.Addr)
		}
	}
	facts.Addresses = make([]rules.Address, len(addrs))
	for i, addr := range addrs {
		announced := rc.announces(addr)
		facts.Addresses[i] = rules.Address{
			Addr: addr, Listed: i < listed, Fixed: listing.Fixed[addr], Own: announced || addr == rc.cfg.SelfAddr, Announced: announced,
		}
	}
	return facts, members
}

// addAnswers completes facts with the results of the dials, and with what gossip knows of their
// processes. It drops the visits of addresses that are no longer listed. rc.mu must be held.
func (rc *rollCall) addAnswers(facts *rules.RollCall, members map[string]gossip.Member) {
	byInstance := make(map[wire.UUID]gossip.Member, len(members))
	for _, m := range members {
		byInstance[m.Instance] = m
	}
	visits := make(map[string]*visit, len(facts.Addresses))
	facts.LookupError = rc.lookupError
	facts.Ended = make(map[wire.UUID]bool)
	for i := range facts.Addresses {
		a := &facts.Addresses[i]
		v := rc.visits[a.Addr]
		if v == nil {
			v = &visit{addr: a.Addr}
		}
		visits[a.Addr] = v
		a.Answer = v.answer
		p := v.answer.Process()
		m, known := members[a.Addr]
		if !known { // it may announce a host name
			m, known = byInstance[p.Instance]
		}
		v.leaves = m.Leaving && gossip.IsLive(m) && m.Instance == p.Instance
		a.Gossip = rules.Gossip{Known: known, Instance: m.Instance, Server: m.Server, Cluster: m.Cluster, Open: m.Open, OmitsSelf: m.OmitsSelf}
		if !p.Cluster.IsZero() && p.Cluster != facts.Cluster {
			facts.Ended[p.Cluster] = rc.ended.HasEnded(p.Cluster)
		}
	}
	rc.visits = visits
}

// inFamily returns the sorted addresses of the family of own, or all if none has that family.
func inFamily(addrs []string, own netip.AddrPort) []string {
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	inOtherFamily := func(addr string) bool {
		isV6 := addr[0] == '['
		return isV6 == own.Addr().Is4()
	}
	if !slices.ContainsFunc(addrs, func(addr string) bool { return !inOtherFamily(addr) }) {
		return addrs
	}
	return slices.DeleteFunc(addrs, inOtherFamily)
}

// lookUpIfDue begins a lookup if one is due. rc.mu must be held.
func (rc *rollCall) lookUpIfDue(limit rateLimit) {
	if rc.cfg.Alone || rc.looking || time.Since(rc.lookedUp) < limit.lookUp {
		return
	}
	rc.lookedUp, rc.looking = time.Now(), true
	rc.host.Go(func() { // ends with discovery.MaxLookup
		_, err := rc.peers.LookUpSeeds(rc.ctx)
		rc.record(func() {
			rc.looking = false
			rc.lookupError = err
		})
	})
}

// dialIfDue dials those of addrs that have waited longest. rc.mu must be held.
func (rc *rollCall) dialIfDue(ctx context.Context, limit rateLimit, addrs []string) {
	var due []*visit
	for _, addr := range addrs {
		v := rc.visits[addr]
		pause := callEvery
		if v.leaves {
			pause = limit.lookUp
		}
		if !v.dialing && time.Since(v.at) >= pause {
			due = append(due, v)
		}
	}
	slices.SortStableFunc(due, func(a, b *visit) int { return a.at.Compare(b.at) })
	for _, v := range due[:max(0, min(len(due), limit.dials-rc.dialing))] {
		v.at, v.dialing = time.Now(), true
		rc.dialing++
		rc.host.Go(func() { // ends with the timeout of the dial
			answer := rc.dial(ctx, v.addr)
			rc.record(func() {
				v.answer = answer
				v.dialing = false
				rc.dialing--
			})
		})
	}
}

// record calls store with rc.mu held, and signals rc.changed soon. The delay collects many answers,
// because a call costs as much as the list is long.
func (rc *rollCall) record(store func()) {
	const delayPerAddress = time.Millisecond / 16
	rc.mu.Lock()
	defer rc.mu.Unlock()
	store()
	if !rc.waking {
		rc.waking = true
		rc.cfg.Spawner.AfterFunc(time.Duration(len(rc.visits))*delayPerAddress, rc.wake)
	}
}

func (rc *rollCall) wake() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.waking = false
	base.Wake(rc.changed)
}

// dial probes addr. It introduces a process outside this cluster to gossip, which then leads the
// process without a cluster to the one with a cluster.
func (rc *rollCall) dial(ctx context.Context, addr string) rules.Answer {
	a := rc.prober.askAt(ctx, Question{Limit: base.CallTimeout}, addr)
	isKnown := func(m gossip.Member) bool {
		return m.Instance == a.Welcome.Instance && m.Cluster == a.Welcome.Cluster && gossip.IsLive(m)
	}
	isOutsider := a.Identified() && a.Welcome.Cluster != rc.identity.ClusterID()
	if isOutsider && !slices.ContainsFunc(rc.peers.Gossip.Members(), isKnown) {
		rc.introductions.begin(&rc.env, addr)
	}
	return a
}

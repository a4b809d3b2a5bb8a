package swarm

import (
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// faultLedger knows whom the faults have hit, and who has voted and led meanwhile. So it can say
// whether a fault explains a lost lock. All goroutines may use it.
type faultLedger struct {
	swarm *Swarm

	mu            sync.Mutex // guards the fields below
	badLinks      map[[2]*world.Replica]bool
	troubleEnds   map[*world.Replica]time.Time // of faults inside a process or its machine
	witnessHeals  time.Time
	lastFaultEnds time.Time
	lastNewTerm   time.Time

	servers  map[wire.UUID]observedServer
	clusters map[wire.UUID]observedCluster
	causes   map[*world.Replica]observedCause // the latest
}

// observedServer is the last process that has acted as a server.
type observedServer struct {
	host *Host
	c    *distlock.Cluster
}

// runs reports whether the server can still answer. It stops its Raft traffic before it sends its
// goodbyes, which can take most of a short SessionTTL.
func (o observedServer) runs() bool {
	if o.host == nil || o.host.Cluster() != o.c || o.host.Present.Load().Stopped() {
		return false
	}
	n := testhook.Inspect(o.c).Node
	return !n.Goodbyes.Has(n.Identity.ServerID())
}

// observedCluster is a cluster as its latest leader has seen it.
type observedCluster struct {
	term   uint64
	leader wire.UUID
	voters map[wire.UUID]bool
}

type observedCause struct {
	allowance
	at time.Time
}

// observeEvery is far shorter than a fault that can cost a lock.
const observeEvery = 200 * time.Millisecond

func newFaultLedger(s *Swarm) *faultLedger {
	return &faultLedger{
		swarm: s, badLinks: map[[2]*world.Replica]bool{}, troubleEnds: map[*world.Replica]time.Time{},
		servers: map[wire.UUID]observedServer{}, clusters: map[wire.UUID]observedCluster{}, causes: map[*world.Replica]observedCause{},
	}
}

// Latest returns the latest of the given times.
func Latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// noteFault records a fault that lasts for d, and the processes that it troubles from inside.
func (l *faultLedger) noteFault(d time.Duration, troubled ...*world.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := time.Now().Add(max(d, observeEvery))
	l.lastFaultEnds = Latest(l.lastFaultEnds, end)
	for _, r := range troubled {
		l.troubleEnds[r] = Latest(l.troubleEnds[r], end)
	}
}

func (l *faultLedger) noteWitnessFault(d time.Duration) {
	l.noteFault(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.witnessHeals = Latest(l.witnessHeals, time.Now().Add(d))
}

// noteLink records the state of a link. Lost packets do not count, because locks use streams.
func (l *faultLedger) noteLink(from, to *world.Replica, state linkState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.badLinks[[2]*world.Replica{from, to}] = state.cut || state.delay > 0
}

// calmSince returns the end of the last fault, which may be in the future.
func (l *faultLedger) calmSince() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastFaultEnds
}

// noteNewTerm records that a server has applied its first entry of some term.
func (l *faultLedger) noteNewTerm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastNewTerm = time.Now()
}

// steadySince is calmSince, but also counts each new leader, which gives the sessions more time.
func (l *faultLedger) steadySince() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Latest(l.lastFaultEnds, l.lastNewTerm)
}

func (l *faultLedger) isTroubled(r *world.Replica) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isTroubledLocked(r)
}

func (l *faultLedger) isTroubledLocked(r *world.Replica) bool {
	return !time.Now().After(l.troubleEnds[r])
}

// follow observes the processes until the run ends.
func (l *faultLedger) follow() {
	for world.SleepWithin(l.swarm.Ctx, observeEvery) {
		for _, h := range l.swarm.AllHosts() {
			l.observeRoles(h)
		}
		for _, h := range l.swarm.AllHosts() {
			if c := h.Cluster(); c != nil {
				l.observeCause(h, world.ClusterOf(c))
			}
		}
	}
}

func (l *faultLedger) observeRoles(h *Host) {
	c := h.Cluster()
	if c == nil {
		return
	}
	n := testhook.Inspect(c).Node
	id, term := n.Identity.IDs(), n.Term()
	voters, _ := n.LocalRaft.VoterSet()
	isMissed := l.swarm.Plan.listsWhatRuns() && !h.isListed(l.swarm.Plan.DNSLag)
	// A new cluster of unlisted processes must not excuse its own first grant.
	isBeyondSeeds := h.unlisted && l.swarm.Checker.hasGranted(id.Cluster)
	if voters[id.Server] && (isMissed || isBeyondSeeds) {
		l.swarm.Checker.breaks(votersAreListed)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.servers[id.Server] = observedServer{h, c}
	if term != nil && len(voters) > 0 && term.Number >= l.clusters[id.Cluster].term {
		l.clusters[id.Cluster] = observedCluster{term.Number, id.Server, voters}
	}
}

// observeCause records the fault that can now keep h from renewing its session in cluster, if there
// is one. It returns the latest such fault.
func (l *faultLedger) observeCause(h *Host, cluster wire.UUID) observedCause {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cause := l.causeLocked(h, cluster); cause != "" {
		l.causes[h.Replica] = observedCause{cause, time.Now()}
	}
	return l.causes[h.Replica]
}

func (l *faultLedger) causeLocked(h *Host, cluster wire.UUID) allowance {
	c := l.clusters[cluster]
	leaderWorks := l.servesLocked(c.leader, h) && l.hasMajorityLocked(c, l.servers[c.leader].host)
	switch {
	case l.lastFaultEnds.IsZero(): // a graceful stop is no fault, so it must not cost the majority
		return ""
	case l.isTroubledLocked(h.Replica):
		return holderWasHit
	case !l.hasMajorityLocked(c, h):
		return majorityWasHit
	case !leaderWorks && l.swarm.Plan.Settings.TTL < fixture.DefaultSessionTTL:
		return leaderWasHit // an election may take half of such a SessionTTL
	case time.Now().Before(l.witnessHeals):
		return witnessWasHit
	}
	return ""
}

// servesLocked reports whether the process of server runs well, and has good links with h.
func (l *faultLedger) servesLocked(server wire.UUID, h *Host) bool {
	o := l.servers[server]
	if !o.runs() || l.isTroubledLocked(o.host.Replica) {
		return false
	}
	return !l.badLinks[[2]*world.Replica{h.Replica, o.host.Replica}] && !l.badLinks[[2]*world.Replica{o.host.Replica, h.Replica}]
}

func (l *faultLedger) hasMajorityLocked(c observedCluster, h *Host) bool {
	return c.mostVoters(func(server wire.UUID) bool { return l.servesLocked(server, h) })
}

func (c observedCluster) mostVoters(are func(server wire.UUID) bool) bool {
	count := 0
	for server := range c.voters {
		if are(server) {
			count++
		}
	}
	return count > len(c.voters)/2
}

// explainLoss returns the fault that explains why h has just lost its session in cluster, or "".
func (l *faultLedger) explainLoss(h *Host, cluster wire.UUID) allowance {
	cause := l.observeCause(h, cluster)
	if time.Since(cause.at) > time.Duration(l.swarm.longestTTL.Load()) {
		return ""
	}
	return cause.allowance
}

// hasLostMajority reports whether some cluster lacks most of its voters for good. A cluster whose
// processes are all still in Join cannot be observed, so it may have.
func (l *faultLedger) hasLostMajority(durable bool) bool {
	// A disk passes to the next pod with the same name, which may vanish before anybody observes it.
	lostDisks := map[string]bool{}
	for _, h := range l.swarm.AllHosts() {
		lostDisks[h.Name] = lostDisks[h.Name] || h.vanished.Load()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	remains := func(server wire.UUID) bool {
		o := l.servers[server]
		canReturn := durable && o.host != nil && !lostDisks[o.host.Name]
		return o.runs() || canReturn
	}
	for _, c := range l.clusters {
		if !c.mostVoters(remains) {
			return true
		}
	}
	return len(l.clusters) == 0
}

//go:build long || slowbuild

package swarm

import (
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// faultLedger tracks which processes were hit by faults, and which were voters and leaders at the
// time, in order to decide whether a fault explains a lost lock. It is safe for concurrent use.
type faultLedger struct {
	swarm *Swarm

	mu            sync.Mutex // guards the fields below
	badLinks      map[[2]*world.Replica]bool
	troubleEnds   map[*world.Replica]time.Time // when each process's or machine's faults clear
	witnessHeals  time.Time
	lastFaultEnds time.Time
	lastNewTerm   time.Time

	servers  map[wire.UUID]observedServer
	clusters map[wire.UUID]observedCluster
	causes   map[*world.Replica]observedCause // the latest cause for each replica
}

// observedServer is the most recent process seen using a given server ID.
type observedServer struct {
	host  *Host
	node  *node.Node
	state *raftfsm.FSM // kept after the server has stopped; nil if the host has never run Raft
}

// runs reports whether the server can still respond. A server that is leaving can't: it stops its
// Raft traffic before sending its leave notices, which can take most of a short SessionTTL.
func (o observedServer) runs() bool {
	if o.host == nil || o.host.RunningNode() != o.node || o.host.Present.Load().Stopped() {
		return false
	}
	return !o.node.LeaveNotices.Has(o.node.Identity.ServerID())
}

// observedCluster is a cluster as seen by its most recent leader.
type observedCluster struct {
	term   uint64
	leader wire.UUID
	voters map[wire.UUID]bool
}

type observedCause struct {
	allowance
	at time.Time
}

// observeEvery is the ledger's sampling interval. It is far shorter than any fault that can cause a
// lost lock.
const observeEvery = 200 * time.Millisecond

func newFaultLedger(s *Swarm) *faultLedger {
	return &faultLedger{
		swarm: s, badLinks: map[[2]*world.Replica]bool{}, troubleEnds: map[*world.Replica]time.Time{},
		servers: map[wire.UUID]observedServer{}, clusters: map[wire.UUID]observedCluster{}, causes: map[*world.Replica]observedCause{},
	}
}

// Latest returns the latest of the given times.
func Latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// noteFault records a fault of duration d. troubled lists the processes that it affects directly,
// rather than through the network.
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

// noteLink records a link's state. Packet loss is ignored, because lock traffic uses streams.
func (l *faultLedger) noteLink(from, to *world.Replica, state linkState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.badLinks[[2]*world.Replica{from, to}] = state.cut || state.delay > 0
}

// calmSince returns the time at which the last fault clears, which may be in the future.
func (l *faultLedger) calmSince() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastFaultEnds
}

// noteNewTerm records that a server applied its first entry in a new term.
func (l *faultLedger) noteNewTerm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastNewTerm = time.Now()
}

// steadySince is like calmSince, but also treats a leader change as a disruption, because a new
// leader gives sessions more time.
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

// follow samples the processes periodically until the run is over.
func (l *faultLedger) follow() {
	for world.SleepWithin(l.swarm.Ctx, observeEvery) {
		l.observeAllRoles()
		for _, h := range l.swarm.AllHosts() {
			// A process that has just abandoned its cluster has no voters. That is a consequence
			// of the cluster's termination, so it must not count as its cause.
			if c := h.Cluster(); c != nil && !world.ClusterOf(c).IsZero() {
				l.observeCause(h, world.ClusterOf(c))
			}
		}
	}
}

// observeAllRoles records the leader and voters of every cluster. It includes processes that are
// still in Join, because they can already vote and lead.
func (l *faultLedger) observeAllRoles() {
	for _, h := range l.swarm.AllHosts() {
		l.observeRoles(h)
	}
}

func (l *faultLedger) observeRoles(h *Host) {
	n := h.RunningNode()
	if n == nil {
		return
	}
	id, term := n.Identity.IDs(), n.Term()
	voters, _ := n.LocalRaft.VoterSet()
	isMissed := l.swarm.Plan.listsWhatRuns() && !h.isListed(l.swarm.Plan.DNSLag)
	// Require an earlier grant, so that a new cluster of undiscoverable processes can't excuse its own
	// first one.
	isBeyondSeeds := h.unlisted && l.swarm.Checker.hasGranted(id.Cluster)
	// A process that is still in Join holds no locks, so being undiscoverable excuses nothing yet.
	if voters[id.Server] && h.Cluster() != nil && (isMissed || isBeyondSeeds) {
		l.swarm.Checker.breaks(votersAreListed)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.servers[id.Server] = observedServer{h, n, h.state.Load()}
	if term != nil && len(voters) > 0 && term.Number >= l.clusters[id.Cluster].term {
		l.clusters[id.Cluster] = observedCluster{term.Number, id.Server, voters}
	}
}

// observeCause records the fault, if any, that could currently prevent h from renewing its session
// in cluster. It returns the most recent such fault.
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
	case l.lastFaultEnds.IsZero(): // graceful shutdowns alone must never lose the majority
		return ""
	case l.isTroubledLocked(h.Replica):
		return holderWasHit
	case !l.hasMajorityLocked(c, h):
		return majorityWasHit
	case !leaderWorks && l.swarm.Plan.Settings.TTL < fixture.DefaultSessionTTL:
		return leaderWasHit // an election can take half of a SessionTTL this short
	case time.Now().Before(l.witnessHeals):
		return witnessWasHit
	}
	return ""
}

// servesLocked reports whether server's process has joined, is healthy, and has working links to
// and from h. A restarted voter that is still in Join may not have found its peers yet.
func (l *faultLedger) servesLocked(server wire.UUID, h *Host) bool {
	o := l.servers[server]
	if !o.runs() || o.host.Cluster() == nil || l.isTroubledLocked(o.host.Replica) {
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

// explainLoss returns the fault that explains why h just lost its session in cluster, or "" if
// there is none.
func (l *faultLedger) explainLoss(h *Host, cluster wire.UUID) allowance {
	cause := l.observeCause(h, cluster)
	switch {
	case time.Since(cause.at) <= time.Duration(l.swarm.longestTTL.Load()):
		return cause.allowance
	case l.hasEndedForDataDirs(cluster):
		return dataDirsEndedIt
	}
	return ""
}

// lastLossLocked returns when the last of c's voters vanished, or the zero time if none has.
func (l *faultLedger) lastLossLocked(c observedCluster) (last time.Time) {
	for server := range c.voters {
		if h := l.servers[server].host; h != nil && h.vanished.Load() {
			last = Latest(last, h.goneAt)
		}
	}
	return last
}

// hasLostMajority reports whether any cluster has permanently lost its majority.
func (l *faultLedger) hasLostMajority(durable bool) bool {
	// Track disks by name: a disk is inherited by the next pod with the same name, which may vanish
	// before we ever observe it.
	lostDisks := map[string]bool{}
	for _, h := range l.swarm.AllHosts() {
		lostDisks[h.Name] = lostDisks[h.Name] || h.vanished.Load()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.clusters {
		// A voter on disk may leave with its vote, which the others reassign if one of them leaves too.
		// If one of them vanishes instead, the vote is lost with the disk.
		lastLoss := l.lastLossLocked(c)
		remains := func(server wire.UUID) bool {
			o := l.servers[server]
			if o.runs() {
				return true
			}
			if !durable || o.host == nil || lostDisks[o.host.Name] {
				return false
			}
			leftEarlier := o.host.diskIsGone.Load() && o.host.goneAt.Before(lastLoss)
			return !leftEarlier
		}
		if !c.mostVoters(remains) {
			return true
		}
	}
	return false
}

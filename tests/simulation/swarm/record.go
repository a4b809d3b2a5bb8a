package swarm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// recordChecker compares each change of the witness's record with the state of the processes. A
// breach of one of these rules gives two holders only if several more faults come at the right
// moments, so the history alone would seldom show it. All goroutines may use it.
type recordChecker struct {
	swarm *Swarm
	marks atomic.Int32 // how many servers were marked as left

	mu sync.Mutex // guards the fields below
	// waitEnds has the earliest time of a takeover without a proof of death, by cluster.
	waitEnds map[wire.UUID]time.Time
	lastBeat beatCommit
	series   beatSeries
}

// beatCommit is the end of a leader's committed log at one of its beats.
type beatCommit struct {
	term  *leader.Term
	index uint64
}

func newRecordChecker(s *Swarm) *recordChecker {
	return &recordChecker{swarm: s, waitEnds: map[wire.UUID]time.Time{}}
}

// check is FaultyWitness.replaced.
func (ch *recordChecker) check(c recordChange) {
	ch.checkTransition(c)
	ch.checkMarks(c)
	ch.swarm.ticks.noteSwap(c)
	for _, h := range ch.swarm.AllHosts() {
		ch.checkLease(h)
	}
	if !c.now.SameHeartbeat(c.was) {
		ch.noteBeat(c.now)
	}
	if c.was.Vacant() {
		return
	}
	if c.now.OwningCluster() != c.was.Cluster {
		ch.checkTakeover(c.was)
		return
	}
	// A mark may come from any process, and the writer of a late swap may no longer lead.
	if c.late || c.now.SameHeartbeat(c.was) {
		return
	}
	if writer := ch.nodeOf(ch.swarm.Host(c.writer), c.was.Cluster); writer != nil {
		ch.checkLeader(writer, c)
		ch.checkCommit(writer.Term(), c.now)
	}
}

// checkCommit checks that term has committed an entry since its last beat. It may be nil.
func (ch *recordChecker) checkCommit(term *leader.Term, now witness.Record) {
	if term == nil || now.HasEnded() {
		return
	}
	beat := beatCommit{term, term.Replica.Raft.CommitIndex()}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if beat == ch.lastBeat {
		ch.swarm.World.Errorf("a beat has come without a commit: %+v", now)
	}
	ch.lastBeat = beat
}

// noteBeat records the wait of a candidate that reads r at once.
func (ch *recordChecker) noteBeat(r witness.Record) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.waitEnds[r.OwningCluster()] = time.Now().Add(r.Timeout)
}

// waitEnd returns when the wait for cluster ends. ok is false if that has never written the record.
func (ch *recordChecker) waitEnd(cluster wire.UUID) (end time.Time, ok bool) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	end, ok = ch.waitEnds[cluster]
	return end, ok
}

// nodeOf returns the node of h if that runs and belongs to cluster, and otherwise nil.
func (ch *recordChecker) nodeOf(h *Host, cluster wire.UUID) *node.Node {
	c := h.Cluster()
	if c == nil || world.ClusterOf(c) != cluster {
		return nil
	}
	if h.Clock.Stopped() || h.Present.Load().Stopped() { // see Process.WouldRun
		return nil
	}
	return testhook.Inspect(c).Node
}

// checkLease checks that the lease of h ends before a candidate may take over. That holds also if
// the record has long belonged to another cluster.
func (ch *recordChecker) checkLease(h *Host) {
	c := h.Cluster()
	if c == nil {
		return
	}
	cluster := world.ClusterOf(c)
	n := ch.nodeOf(h, cluster)
	if n == nil {
		return
	}
	left := time.Duration(float64(n.Witness.Lease.Left(cluster)) / h.clockRate)
	end, ok := ch.waitEnd(cluster)
	if excess := time.Now().Add(left).Sub(end); ok && left > 0 && excess > 0 {
		ch.swarm.World.Errorf("a lease outlasts the wait of a takeover: that of m%d, by %s", h.Index, excess)
	}
}

// checkTakeover checks that no server of was can lead with a lease any more.
func (ch *recordChecker) checkTakeover(was witness.Record) {
	for _, h := range ch.swarm.AllHosts() {
		n := ch.nodeOf(h, was.Cluster)
		if n == nil || !recordNames(was, n.Identity.ServerID()) {
			continue
		}
		if left := n.Witness.Lease.Left(was.Cluster); left > 0 {
			ch.swarm.World.Errorf("a takeover has come during a lease: m%d has %s left", h.Index, left)
		}
	}
}

// checkMarks checks that no server that c marks as left has a lease.
func (ch *recordChecker) checkMarks(c recordChange) {
	for _, server := range c.now.Servers {
		if !server.Left || isMarkedAsLeft(c.was, server.ID) {
			continue
		}
		ch.marks.Add(1)
		ch.swarm.World.Note("m%d marks %s as left", c.writer.Index, server.Name)
		for _, h := range ch.swarm.AllHosts() {
			n := ch.nodeOf(h, c.now.Cluster)
			isThatServer := n != nil && n.Identity.ServerID() == server.ID
			if isThatServer && n.Witness.Lease.Left(c.now.Cluster) > 0 {
				ch.swarm.World.Errorf("a mark has come during a lease: that of m%d", h.Index)
			}
		}
	}
}

// checkLeader checks the record that a leader has replaced. A candidate may have relied on it.
func (ch *recordChecker) checkLeader(writer *node.Node, c recordChange) {
	w := ch.swarm.World
	if c.now.State == witness.Released && !writer.LocalRaft.Witnessed() {
		w.Errorf("the record has named a cluster that needs no lease: that of m%d", c.writer.Index)
	}
	roles, _ := writer.LocalRaft.Roles()
	for server := range roles {
		if c.was.Complete && !recordNames(c.was, server) {
			w.Errorf("a complete record has lacked a server: %v, which m%d has in its configuration", server, c.writer.Index)
		}
	}
}

// checkCopy is FaultyWitness.replaced of a copy. A mark in it does no harm.
func (ch *recordChecker) checkCopy(c recordChange) {
	if !c.now.SameHeartbeat(c.was) {
		ch.swarm.World.Errorf("a copy of the record is in use: m%d has written %+v", c.writer.Index, c.now)
	}
}

func recordNames(r witness.Record, server wire.UUID) bool {
	return slices.ContainsFunc(r.Servers, func(s witness.Server) bool { return s.ID == server })
}

func isMarkedAsLeft(r witness.Record, server wire.UUID) bool {
	return slices.ContainsFunc(r.Servers, func(s witness.Server) bool { return s.ID == server && s.Left })
}

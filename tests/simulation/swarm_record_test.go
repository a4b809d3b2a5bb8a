package simulation_test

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
)

// recordChecker compares each change of the witness's record with the state of the processes. A
// breach of one of these rules gives two holders only if several more faults come at the right
// moments, so the history alone would seldom show it. All goroutines may use it.
type recordChecker struct {
	swarm *swarm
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

func newRecordChecker(s *swarm) *recordChecker {
	return &recordChecker{swarm: s, waitEnds: map[wire.UUID]time.Time{}}
}

// check is faultyWitness.replaced.
func (ch *recordChecker) check(c recordChange) {
	ch.checkTransition(c)
	ch.checkMarks(c)
	ch.swarm.ticks.noteSwap(c)
	for _, h := range ch.swarm.allHosts() {
		ch.checkLease(h)
	}
	if !c.now.SameBeat(c.was) {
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
	if c.late || c.now.SameBeat(c.was) {
		return
	}
	if writer := ch.nodeOf(ch.swarm.host(c.writer), c.was.Cluster); writer != nil {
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
		ch.swarm.w.errorf("a beat has come without a commit: %+v", now)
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
func (ch *recordChecker) nodeOf(h *swarmHost, cluster wire.UUID) *node.Node {
	c := h.cluster()
	if c == nil || clusterOf(c) != cluster {
		return nil
	}
	if h.clock.Stopped() || h.present.Load().Stopped() { // see swarmProcess.wouldRun
		return nil
	}
	return testhook.Inspect(c).Node
}

// checkLease checks that the lease of h ends before a candidate may take over. That holds also if
// the record has long belonged to another cluster.
func (ch *recordChecker) checkLease(h *swarmHost) {
	c := h.cluster()
	if c == nil {
		return
	}
	cluster := clusterOf(c)
	n := ch.nodeOf(h, cluster)
	if n == nil {
		return
	}
	left := time.Duration(float64(n.Witness.Lease.Left(cluster)) / h.clockRate)
	end, ok := ch.waitEnd(cluster)
	if excess := time.Now().Add(left).Sub(end); ok && left > 0 && excess > 0 {
		ch.swarm.w.errorf("a lease outlasts the wait of a takeover: that of m%d, by %s", h.i, excess)
	}
}

// checkTakeover checks that no server of was can lead with a lease any more.
func (ch *recordChecker) checkTakeover(was witness.Record) {
	for _, h := range ch.swarm.allHosts() {
		n := ch.nodeOf(h, was.Cluster)
		if n == nil || !recordNames(was, n.Identity.ServerID()) {
			continue
		}
		if left := n.Witness.Lease.Left(was.Cluster); left > 0 {
			ch.swarm.w.errorf("a takeover has come during a lease: m%d has %s left", h.i, left)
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
		ch.swarm.w.note("m%d marks %s as left", c.writer.i, server.Name)
		for _, h := range ch.swarm.allHosts() {
			n := ch.nodeOf(h, c.now.Cluster)
			isThatServer := n != nil && n.Identity.ServerID() == server.ID
			if isThatServer && n.Witness.Lease.Left(c.now.Cluster) > 0 {
				ch.swarm.w.errorf("a mark has come during a lease: that of m%d", h.i)
			}
		}
	}
}

// checkLeader checks the record that a leader has replaced. A candidate may have relied on it.
func (ch *recordChecker) checkLeader(writer *node.Node, c recordChange) {
	w := ch.swarm.w
	if c.now.State == witness.Released && !writer.LocalRaft.Witnessed() {
		w.errorf("the record has named a cluster that needs no lease: that of m%d", c.writer.i)
	}
	roles, _ := writer.LocalRaft.Roles()
	for server := range roles {
		if c.was.Complete && !recordNames(c.was, server) {
			w.errorf("a complete record has lacked a server: %v, which m%d has in its configuration", server, c.writer.i)
		}
	}
}

// checkCopy is faultyWitness.replaced of a copy. A mark in it does no harm.
func (ch *recordChecker) checkCopy(c recordChange) {
	if !c.now.SameBeat(c.was) {
		ch.swarm.w.errorf("a copy of the record is in use: m%d has written %+v", c.writer.i, c.now)
	}
}

func recordNames(r witness.Record, server wire.UUID) bool {
	return slices.ContainsFunc(r.Servers, func(s witness.Server) bool { return s.ID == server })
}

func isMarkedAsLeft(r witness.Record, server wire.UUID) bool {
	return slices.ContainsFunc(r.Servers, func(s witness.Server) bool { return s.ID == server && s.Left })
}

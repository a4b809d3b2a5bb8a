package protocol

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file handles a process that belongs to an unopened cluster. The process helps the cluster to
// open, or finds out that the cluster never can.

// bound is the state of a process that belongs to a cluster. It need not survive a restart.
type bound struct {
	at       time.Duration // when the process joined the cluster
	status   RaftStatus    // the latest status
	leaderAt time.Duration // when the cluster last had a leader; initially equal to at
	openAt   time.Duration // when a peer last reported the cluster as open
	refused  []wire.UUID   // initial voters that will never act in the cluster
	kept     bool          // the log has entries: it is too late to give up
	stopping bool          // StopRaft is in progress

	announce, confirm, initCluster, dissolve time.Duration // earliest time to repeat each action

	tie       time.Duration // since when a cluster with a leader and a lower UUID is seen, or -1
	dissolved time.Duration // since when the cluster is known to be dissolved, or -1
}

func newBound(now time.Duration) bound {
	return bound{at: now, leaderAt: now, openAt: now, tie: -1, dissolved: -1}
}

// onRaftStatus records the status of the Raft group.
func (m *Machine) onRaftStatus(ev RaftStatus) {
	b := &m.bound
	if ev.Cluster != m.s.Cluster || m.s.Open || b.stopping {
		// While Raft is stopping, the status must wait: the Stopped event decides whether Raft starts
		// again.
		return
	}
	b.status = ev
	if ev.Leader {
		b.leaderAt = m.now
	}
	if ev.Dissolved && b.dissolved < 0 {
		b.dissolved = m.now
	}
	if ev.Open {
		if ev.Memory {
			m.memory = ev.Cluster
		}
		m.expect(0)
		m.survivor = true
		m.s.Open, m.s.Confirmed, m.s.Bootstrap, m.s.Spec = true, true, false, wire.ClusterSpec{}
		m.save()
		m.log("cluster %v is open", m.s.Cluster)
	}
}

// hasLeader reports whether the cluster has a leader according to Raft, or according to gossip if
// Raft does not run here.
func (m *Machine) hasLeader() bool {
	if m.bound.status.Leader || m.s.Spec.Has(m.s.Server) {
		return m.bound.status.Leader
	}
	_, ok := m.leaderOf(m.s.Cluster)
	return ok
}

// seenOpen reports whether a living peer knows that cluster is open.
func (m *Machine) seenOpen(cluster wire.UUID) bool {
	return slices.ContainsFunc(m.peers, func(p Sighting) bool { return p.Open && p.Cluster == cluster })
}

// driveJoining leaves the cluster if no living peer knows that it is open, because the cluster has
// then died with its members. If another open cluster is visible, this process joins that one at
// once. Otherwise it first waits for a timeout: it may only be partitioned from the cluster, and
// must not bootstrap another one.
func (m *Machine) driveJoining() {
	seen := m.seenOpen(m.s.Cluster)
	if seen {
		m.bound.openAt = m.now
	}
	switch open, another := m.openCluster(); {
	case m.bound.status.Leader || seen:
	case another:
		m.leave("another cluster has opened")
		m.joinOpen(open)
	case m.now-max(m.bound.openAt, m.bound.leaderAt) >= m.t.Joining:
		m.leave("no visible peer reports it as open")
	}
}

// driveBound takes the next steps for a member of an unopened cluster.
func (m *Machine) driveBound() {
	b, cluster := &m.bound, m.s.Cluster
	if m.hasLeader() {
		b.leaderAt = m.now
	}
	if open, ok := m.openCluster(); ok && open != cluster && !m.seenOpen(cluster) {
		m.leave("another cluster has opened")
		m.joinOpen(open)
		return
	}
	if b.dissolved >= 0 {
		// A leader waits, so that its followers learn of the commit.
		if !b.status.Leading || m.now-b.dissolved >= m.t.Retry {
			m.leave("its end is committed")
		}
		return
	}
	if m.dead() {
		m.leave("too many voters refuse it, so it can never have a majority")
		return
	}
	m.initAndConfirm()
	m.announce()
	m.breakTie()
	m.giveUp()
}

// dead reports whether the voters that have not refused are too few for a majority. A voter refuses
// only if it never stored an entry of this cluster, or if the cluster has ended. So no entry was or
// will be committed.
func (m *Machine) dead() bool {
	v := len(m.s.Spec.Voters)
	return v-len(m.bound.refused) < v/2+1
}

// initAndConfirm proposes InitCluster if this process is the leader. It requests this process's
// confirmation once InitCluster is committed.
func (m *Machine) initAndConfirm() {
	b := &m.bound
	if b.status.Leading && !b.status.Initialized && m.now >= b.initCluster {
		b.initCluster = m.now + m.t.Retry
		m.act(InitCluster{Spec: m.s.Spec})
	}
	if !b.status.Leader || !b.status.Initialized || b.stopping || b.status.Confirmed || m.now < b.confirm {
		return // Confirm only after a commit: a committed entry survives the loss of one voter of three.
	}
	b.confirm = m.now + m.t.Retry
	if !m.s.Confirmed {
		m.s.Confirmed = true
		m.save()
	}
	m.act(ConfirmFounder{Cluster: m.s.Cluster})
}

// announce tells the peers outside the cluster that the cluster is bootstrapped. Peers that refuse
// the cluster say so in their answers.
func (m *Machine) announce() {
	b := &m.bound
	leaderless := m.now-b.leaderAt >= m.t.Leaderless
	if m.now < b.announce || !(m.s.Bootstrap || b.status.Leading || leaderless) {
		return
	}
	b.announce = m.now + 4*m.t.Retry
	told := 0
	for i := range m.peers { // use a moving window, so that a large fleet is not flooded
		p := m.peers[(i+int(m.now/b.period(m.t)))%len(m.peers)]
		if p.Cluster == m.s.Cluster || told >= MaxInvited {
			continue
		}
		told++
		m.send(p.Instance, wire.Bootstrap{Kind: wire.BootstrapBegun, Cluster: m.s.Cluster, Spec: m.s.Spec})
	}
	if leaderless && m.now-b.at >= 2*m.t.GiveUp {
		m.remind("leaderless", "%s", m.waitingBound())
	}
}

func (b *bound) period(t Timeouts) time.Duration { return 4 * t.Retry }

// onBound records the voters that will never act in the cluster.
func (m *Machine) onBound(msg wire.Bootstrap) {
	b := &m.bound
	if msg.Cluster == m.s.Cluster && msg.Verdict == wire.VerdictRefused && m.s.Spec.Has(msg.Target) &&
		!slices.Contains(b.refused, msg.Target) {
		b.refused = append(b.refused, msg.Target)
	}
}

// breakTie makes the leader dissolve this cluster if another cluster has a leader and a lower UUID.
// Otherwise both clusters could lack confirmations for ever.
func (m *Machine) breakTie() {
	b := &m.bound
	other, ok := m.lowestClusterLeader(m.s.Cluster)
	if !ok || !b.status.Leading || !b.status.Initialized || !other.Cluster.Less(m.s.Cluster) {
		b.tie = -1
		return
	}
	if b.tie < 0 {
		b.tie = m.now
	}
	if m.now-b.tie >= m.t.Tie && m.now >= b.dissolve {
		b.dissolve = m.now + m.t.Retry
		m.log("cluster %v has not opened and is dissolved in favour of %v", m.s.Cluster, other.Cluster)
		m.act(Dissolve{Cluster: m.s.Cluster})
	}
}

// giveUp checks whether this process may leave a cluster that it has not confirmed. It may leave if
// the cluster has no leader and the local log is empty, because then no commit ever depended on
// this server. This also holds if a leader existed and died before it sent its first entry.
func (m *Machine) giveUp() {
	b := &m.bound
	if !m.s.Confirmed && !b.stopping && m.abandoned() {
		m.leave("it lost its leader, and no visible peer belongs to it")
		return
	}
	if b.kept || b.stopping || m.s.Confirmed || m.now-b.leaderAt < m.t.GiveUp {
		return
	}
	for _, p := range m.peers {
		if p.Cluster == m.s.Cluster && (p.Open || p.Leads) {
			return
		}
	}
	b.stopping = true
	m.act(StopRaft{Cluster: m.s.Cluster})
}

// abandoned reports whether Expect processes are visible and no other process belongs to this
// cluster. The rule applies only without a DataDir, where dead servers never return. Leaving is
// then like a restart: if the cluster runs behind a partition, the roll call stops the next one.
func (m *Machine) abandoned() bool {
	if m.cfg.Durable || m.now-m.bound.leaderAt < 2*m.t.GiveUp || len(m.peers)+1 < m.cfg.Expect {
		return false
	}
	return !slices.ContainsFunc(m.peers, func(p Sighting) bool { return p.Cluster == m.s.Cluster })
}

// onStopped completes giveUp: it leaves the cluster or restarts Raft.
func (m *Machine) onStopped(ev Stopped) {
	b := &m.bound
	if ev.Cluster != m.s.Cluster || !b.stopping {
		return
	}
	b.stopping = false
	if ev.Empty && !m.seenOpen(ev.Cluster) {
		m.leave("it has no leader, and the local log is empty")
		return
	}
	b.kept, b.leaderAt = true, m.now // Raft gets a new timeout to find a leader
	m.enter(wire.UUID{})
}

// leave wipes the local state of the cluster and takes a new server ID. The old ID is never used
// again.
func (m *Machine) leave(why string) {
	cluster := m.s.Cluster
	m.refuse()
	m.s.Server = m.cfg.NewID()
	m.eligible, m.nextTry = -1, m.now+m.t.Retry
	m.save()
	m.act(StopRaft{Cluster: cluster, Wipe: true})
	m.log("cluster %v is left: %s", cluster, why)
}

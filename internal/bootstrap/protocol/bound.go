package protocol

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/wire"
)

// This file handles a process that belongs to an unopened cluster. The process helps the cluster to
// open, or finds out that the cluster never can. Package giveup lists the reasons to give it up.

// bound is the state of a process that belongs to a cluster. It need not survive a restart.
type bound struct {
	at       time.Duration // when the process joined the cluster
	status   RaftStatus    // the latest status
	leaderAt time.Duration // when the cluster last had a leader; initially equal to at
	openAt   time.Duration // when a peer last reported the cluster as open
	refused  []wire.UUID   // initial voters that will never act in the cluster
	kept     bool          // the log has entries: it is too late to give up
	stopping bool          // StopRaft is in progress

	announce, confirm, initCluster, commitEnd time.Duration // earliest time to repeat each action

	losingSince time.Duration // since when a cluster with a leader and a lower UUID is seen, or -1
	endedAt     time.Duration // since when the end of the cluster is known to be committed, or -1
}

func newBound(now time.Duration) bound {
	return bound{at: now, leaderAt: now, openAt: now, losingSince: -1, endedAt: -1}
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
	if ev.Ended && b.endedAt < 0 {
		b.endedAt = m.now
	}
	if ev.Open {
		if ev.Memory {
			m.memory = ev.Cluster
		}
		m.expect(0)
		m.survivor = true
		m.s.Open = true
		m.s.Confirmed = true
		m.s.Bootstrap = false
		m.s.Spec = wire.ClusterSpec{}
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
	return slices.ContainsFunc(m.peers, func(p Member) bool { return p.Open && p.Cluster == cluster })
}

// driveJoining gives up the cluster if no living peer knows that it is open, because the cluster
// has then died with its members. If another open cluster is visible, this process joins that one
// at once. Otherwise it first waits for a timeout, because it may only be partitioned from the
// cluster, and must not bootstrap another one.
func (m *Machine) driveJoining() {
	seen := m.seenOpen(m.s.Cluster)
	if seen {
		m.bound.openAt = m.now
	}
	switch open, another := m.openCluster(); {
	case m.bound.status.Leader || seen:
	case another:
		m.giveUp(giveup.OtherClusterOpened)
		m.joinOpen(open)
	case m.now-max(m.bound.openAt, m.bound.leaderAt) >= m.t.Joining:
		m.giveUp(giveup.MembersVanished)
	}
}

// driveBound takes the next steps for a member of an unopened cluster.
func (m *Machine) driveBound() {
	b := &m.bound
	cluster := m.s.Cluster
	if m.hasLeader() {
		b.leaderAt = m.now
	}
	if open, ok := m.openCluster(); ok && !m.seenOpen(cluster) {
		m.giveUp(giveup.OtherClusterOpened)
		m.joinOpen(open)
		return
	}
	if b.endedAt >= 0 {
		// A leader waits, so that its followers learn of the commit.
		if !b.status.Leading || m.now-b.endedAt >= m.t.Retry {
			m.giveUp(giveup.EndedBeforeOpening)
		}
		return
	}
	if m.dead() {
		m.giveUp(giveup.VotersRefuse)
		return
	}
	m.initAndConfirm()
	m.announce()
	m.breakTie()
	m.checkLeaderless()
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
	// The confirmation waits for a commit, because a committed entry survives the loss of one voter.
	hasCommitted := b.status.Leader && b.status.Initialized
	if !hasCommitted || b.status.Confirmed || m.now < b.confirm {
		return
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
	speaksForCluster := m.s.Bootstrap || b.status.Leading || leaderless
	if m.now < b.announce || !speaksForCluster {
		return
	}
	period := 4 * m.t.Retry
	b.announce = m.now + period
	told := 0
	for i := range m.peers { // use a moving window, so that a large fleet is not flooded
		p := m.peers[(i+int(m.now/period))%len(m.peers)]
		if p.Cluster == m.s.Cluster || told >= MaxInvited {
			continue
		}
		told++
		m.send(p.Instance, wire.Bootstrap{Kind: wire.BootstrapBegun, Cluster: m.s.Cluster, Spec: m.s.Spec})
	}
	if leaderless && m.now-b.at >= 2*m.t.GiveUp {
		m.remind(&m.warnedOfWait, WarnOfWait{Wait: m.waitBound()})
	}
}

// onBound records the voters that will never act in the cluster.
func (m *Machine) onBound(msg wire.Bootstrap) {
	b := &m.bound
	voterRefuses := msg.Cluster == m.s.Cluster && msg.Verdict == wire.VerdictRefused && m.s.Spec.Has(msg.Target)
	if voterRefuses && !slices.Contains(b.refused, msg.Target) {
		b.refused = append(b.refused, msg.Target)
	}
}

// breakTie makes the leader end this cluster if another cluster has a leader and a lower UUID.
// Otherwise both clusters could lack confirmations for ever.
func (m *Machine) breakTie() {
	b := &m.bound
	other, ok := m.lowestClusterLeader()
	losesTie := ok && other.Cluster.Less(m.s.Cluster)
	if !losesTie || !b.status.Leading || !b.status.Initialized {
		b.losingSince = -1
		return
	}
	if b.losingSince < 0 {
		b.losingSince = m.now
	}
	if m.now-b.losingSince >= m.t.TieBreak && m.now >= b.commitEnd {
		b.commitEnd = m.now + m.t.Retry
		m.log("cluster %v has not opened and ends in favour of %v", m.s.Cluster, other.Cluster)
		m.act(CommitEnd{Cluster: m.s.Cluster})
	}
}

// checkLeaderless checks whether this process may give up a cluster that it has not confirmed. It
// may if the cluster has no leader and the local log is empty, because then no commit ever depended
// on this server. This also holds if a leader existed and died before it sent its first entry.
func (m *Machine) checkLeaderless() {
	b := &m.bound
	if m.s.Confirmed || b.stopping {
		return
	}
	if m.abandoned() {
		m.giveUp(giveup.Abandoned)
		return
	}
	if b.kept || m.now-b.leaderAt < m.t.GiveUp {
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
// cluster. The rule applies only without a DataDir, where dead servers never return. Giving up is
// then like a restart: if the cluster runs behind a partition, the roll call stops the next one.
func (m *Machine) abandoned() bool {
	if m.cfg.Durable || m.now-m.bound.leaderAt < 2*m.t.GiveUp || len(m.peers)+1 < m.cfg.Expect {
		return false
	}
	return !slices.ContainsFunc(m.peers, func(p Member) bool { return p.Cluster == m.s.Cluster })
}

// onStopped completes checkLeaderless: it gives up the cluster or restarts Raft.
func (m *Machine) onStopped(ev Stopped) {
	b := &m.bound
	if ev.Cluster != m.s.Cluster || !b.stopping {
		return
	}
	b.stopping = false
	if ev.Empty && !m.seenOpen(ev.Cluster) {
		m.giveUp(giveup.NothingStored)
		return
	}
	b.kept = true
	b.leaderAt = m.now // Raft gets a new timeout to find a leader
	m.enter(wire.UUID{})
}

package protocol

import (
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/giveup"
)

// onClusterEnded forgets the cluster that has ended, and then founds the next one if ev names it.
func (m *Machine) onClusterEnded(ev ClusterEnded) {
	if !ev.Cluster.IsZero() {
		m.forgetEnded(ev)
	}
	if !ev.NextCluster.IsZero() {
		m.foundAlone(ev.NextCluster, ev.NextServer)
	}
}

// forgetEnded gives up the cluster of ev if this process belongs to it. The first start then runs
// again. The caller leaves the members of that cluster out of each later View.
func (m *Machine) forgetEnded(ev ClusterEnded) {
	m.peers = slices.DeleteFunc(slices.Clone(m.peers), func(p Member) bool { return p.Cluster == ev.Cluster })
	if ev.Expect > 0 && (m.s.Cluster == ev.Cluster || m.s.Cluster.IsZero()) {
		m.expect(ev.Expect) // stored with the new server ID
	}
	if m.s.Cluster == ev.Cluster {
		m.act(EndSession{})
		m.giveUp(ev.Reason)
	}
	if ev.Durable {
		m.diskUntil = m.now + durableFor
	}
	if ev.Reason.HasSuccessor() {
		m.nextTry = m.now + m.t.NextInviter
	}
}

// giveUp wipes the local state of the cluster, and takes a new server ID. The old ID is never used
// again, because a server without its log could vote twice.
func (m *Machine) giveUp(why giveup.Reason) {
	cluster := m.s.Cluster
	m.refuse()
	m.s.Server = m.cfg.NewID()
	m.eligible = -1
	m.nextTry = m.now + m.t.Retry
	m.save()
	m.act(StopRaft{Cluster: cluster, Wipe: true})
	m.log("cluster %v is given up: %s", cluster, why.LogText())
}

package protocol

import "slices"

// Joined reports whether this process belongs to a cluster that has opened, as far as it knows.
func (m *Machine) Joined() bool { return !m.s.Cluster.IsZero() && m.s.Spec.IsZero() }

// forget leaves a cluster that has permanently lost the majority of its voters. The first start
// then runs again. The caller leaves the members of that cluster out of later Sightings.
func (m *Machine) forget(ev ClusterEnded) {
	if !ev.Founds.IsZero() {
		defer m.found(ev.Founds)
	}
	if ev.Cluster.IsZero() {
		return
	}
	m.peers = slices.DeleteFunc(slices.Clone(m.peers), func(p Sighting) bool { return p.Cluster == ev.Cluster })
	if ev.Expect > 0 && (m.s.Cluster == ev.Cluster || m.s.Cluster.IsZero()) {
		m.expect(ev.Expect) // stored with the new server ID
	}
	if m.s.Cluster == ev.Cluster {
		m.act(EndSession{})
		m.leave("most of its voters are permanently gone")
	}
	if ev.Durable {
		m.diskUntil = m.now + durableFor
	}
	if ev.HasSuccessor {
		m.nextTry = m.now + m.t.Takeover
	}
}

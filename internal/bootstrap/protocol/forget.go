package protocol

import (
	"slices"
	"time"
)

// ignoreEndedFor is how long the members of an ended cluster are ignored. Gossip lists a dead
// process as alive for some seconds, which would make this process join the cluster again.
const ignoreEndedFor = time.Minute

// maxEnded bounds how many ended clusters are remembered.
const maxEnded = 64

// Joined reports whether this process belongs to a cluster that has opened, as far as it knows.
func (m *Machine) Joined() bool { return !m.s.Cluster.IsZero() && m.s.Spec.IsZero() }

// forget leaves a cluster that has permanently lost the majority of its voters. The first start
// then runs again.
func (m *Machine) forget(ev ClusterEnded) {
	if len(m.ended) < maxEnded {
		m.ended[ev.Cluster] = m.now + ignoreEndedFor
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

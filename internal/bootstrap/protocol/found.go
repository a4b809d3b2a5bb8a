package protocol

import "github.com/godistlock/distlock/internal/wire"

// Processes normally agree on a new cluster in a round of invitations (free.go), so that only one
// of them bootstraps Raft. With a witness, its compare-and-swap makes that choice: the one process
// that has written a new cluster into the record may create that cluster. That process needs
// nobody's consent, and it may be the only one that is left. So it skips the invitations, and
// bootstraps a cluster in which it is the only voter. The other processes join when that is open.

// foundAlone creates the cluster with the ID cluster, with this process as its only founder. The
// process takes server as its Raft ID, because the record of the witness already lists that ID.
//
// It does nothing if the process still belongs to a cluster. A member must first give that one up,
// which deletes its log.
func (m *Machine) foundAlone(cluster, server wire.UUID) {
	if !m.s.Cluster.IsZero() {
		return
	}
	m.cancelInvitations()

	// bootstrap expects the state of an inviter whose invitations have all been accepted. Here that is
	// a round in which nobody was invited.
	m.round = &round{}
	m.s.Accepted = cluster
	m.s.Server = server
	m.s.Spec = wire.ClusterSpec{
		Cluster: cluster,
		Inviter: server,
		Name:    m.cfg.Self.Name,
		Voters:  []wire.UUID{server},
		Expect:  1,            // its own confirmation opens the cluster
		Size:    m.cfg.Voters, // the leader adds voters up to this number as processes join
		Durable: m.cfg.Durable,
	}
	m.bootstrap()
}

// cancelInvitations withdraws from a round of invitations, because a process may take part in only
// one new cluster at a time. An inviter releases the processes that it has invited. An invited
// process takes its acceptance back, and refuses that invitation from then on.
func (m *Machine) cancelInvitations() {
	isInviter := m.round != nil
	hasAccepted := !m.s.Accepted.IsZero()
	switch {
	case isInviter:
		m.abort("the witness has named another cluster", nil)
	case hasAccepted:
		m.refuse()
	}
}

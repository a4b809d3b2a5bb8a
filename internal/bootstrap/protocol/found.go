package protocol

import "github.com/godistlock/distlock/internal/wire"

// found bootstraps cluster with this process as its only founder. It invites nobody, because the
// witness has decided. The other processes join the cluster when it is open.
func (m *Machine) found(cluster, server wire.UUID) {
	switch {
	case !m.s.Cluster.IsZero():
		return
	case m.round != nil:
		m.abort("the witness has named another cluster", nil)
	case !m.s.Accepted.IsZero():
		m.refuse()
	}
	m.round = &round{}
	m.s.Accepted = cluster
	m.s.Server = server
	m.s.Spec = wire.ClusterSpec{
		Cluster: cluster, Inviter: m.s.Server, Name: m.cfg.Self.Name, Expect: 1, Size: m.cfg.Voters, Durable: m.cfg.Durable,
		Voters: []wire.UUID{m.s.Server},
	}
	m.bootstrap()
}

package lifecycle

import (
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// Monitor reports on a process: its status, its metrics and its probes. It is safe for concurrent
// use.
type Monitor struct {
	state     *State
	settings  *settings.Settings
	node      *node.Node
	sessions  *session.Manager
	observers *session.Observers
	joiner    *Joiner
	startup   *startupCheck
}

// Status is a process's view of the cluster. See distlock.Status for the fields.
type Status struct {
	Name, Addr, Leader string
	Members            []membership.Member
	Conflicts          []gossip.Member
	Rejected           []mux.RejectedPeer
	Ready              bool
	Reason             string
}

// Status implements Cluster.Status.
func (m *Monitor) Status() Status {
	s := Status{
		Name: m.settings.Name, Addr: m.settings.Advertise, Leader: m.node.Peers.Leader(),
		Members: m.node.Membership.Members(), Conflicts: m.node.Dashboard.Conflicts(), Rejected: m.node.Mux().RejectedPeers(),
	}
	if err := m.joiner.unready(); err != nil {
		s.Reason = err.Error()
	} else {
		grace := m.node.Grace.Status()
		s.Ready = grace.Grants
		s.Reason = grace.Reason
	}
	return s
}

// Metrics implements Cluster.Metrics.
func (m *Monitor) Metrics() []metrics.Metric {
	p := m.node.Metrics()
	p.Ready = m.joiner.unready() == nil && m.node.Grace.Status().Grants
	p.Locks = m.sessions.Metrics()
	p.Failures = m.observers.Failures()
	return p.List()
}

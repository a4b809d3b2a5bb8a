package membership

import (
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// A process stops at a log entry or snapshot whose format it cannot read. So a leader writes a new
// format only when every member reads it, and never returns to an older format. A process that
// joins later and cannot read the format stays a client (see package planner).

// raiseFormat makes term write the greatest log format that all members read. Only Run calls it.
// Run also adds the servers, so no server can be added between the check and the raise.
func (mg *Manager) raiseFormat(term *leader.Term) {
	own := mg.cfg.MaxFormat
	if term.Format() >= own {
		return
	}
	if roles, known := mg.host.Roles(); known {
		term.RaiseFormat(min(own, commonFormat(mg.host.RaftClusterID(), roles, mg.peers.Gossip.Members())))
	}
}

// commonFormat returns the greatest format that all members read. It counts all servers in the Raft
// configuration, even absent ones. It also counts the live processes that could be added: those of
// cluster, and those whose cluster has not opened yet. It returns 0 if the format of a server in
// the configuration is unknown.
func commonFormat(cluster wire.UUID, roles map[wire.UUID]planner.Suffrage, members []gossip.Member) uint64 {
	format := uint64(gossip.MaxFormat)
	for _, m := range members {
		if gossip.IsLive(m) && (m.Cluster == cluster || !m.Open) {
			format = min(format, m.Format)
		}
	}
	for server := range roles {
		m, known := gossip.LatestInstance(server, members)
		if !known || m.State == gossip.Left { // it can come back with another version
			return 0
		}
		format = min(format, m.Format)
	}
	return format
}

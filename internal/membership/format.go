package membership

import (
	"slices"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// ServersRead reports whether the voters, the standbys and a server that is about to be added are
// all known to read this format of the log.
func (mg *Manager) ServersRead(term *leader.Term, format uint64) bool {
	servers, err := mg.ServersToName(term)
	if err != nil {
		return false
	}
	members := mg.peers.Gossip.Members()
	return !slices.ContainsFunc(servers, func(server wire.UUID) bool {
		m, listed := gossip.LatestInstance(server, members)
		return !listed || m.Format < format
	})
}

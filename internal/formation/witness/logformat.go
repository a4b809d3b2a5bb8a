package witness

import (
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// A witness lets a cluster start without the earlier cluster's voters. If those return with an
// older release, they must still be able to vote. The record therefore says which log format all
// members read, and the next cluster uses no later one to restore the locks.

// MembersRead reports whether the live members can read the given log format, and so could those in
// the record.
func (s *lockStore) MembersRead(term *leader.Term, format uint64) bool {
	var recorded record.Detached
	if s.isUsedBy(term) {
		recorded = s.state.LastSeen().Detached
	}
	return s.commonFormat(recorded) >= format
}

// commonFormat returns the latest log format that the live members read, and also the members of
// the cluster that recorded describes. recorded may be zero.
func (s *lockStore) commonFormat(recorded record.Detached) uint64 {
	format := uint64(wire.Format)
	if !recorded.Cluster.IsZero() {
		format = min(format, recorded.LogFormat)
	}
	for _, m := range s.peers.Gossip.Members() {
		if gossip.IsLive(m) {
			format = min(format, m.Format)
		}
	}
	return format
}

// formatToRecord returns the LogFormat for a heartbeat that replaces was. The earlier cluster's
// members count until the grace period is over.
func (s *lockStore) formatToRecord(was record.Detached, isInGrace bool) uint64 {
	if isInGrace {
		return s.commonFormat(was)
	}
	return s.commonFormat(record.Detached{})
}

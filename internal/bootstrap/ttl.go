package bootstrap

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// SessionTTL is a committed value of the cluster. Bootstrap sets it to the value of the founder
// that initializes the cluster. The leader sends it with every answer to a session, and members
// with another Config.SessionTTL use it too. When all live members that may vote agree on a new
// value, as after a rolling update, the leader commits that value.
//
// So a new cluster knows how long a silent member of an earlier cluster may rely on its locks: for
// the SessionTTL of the founders. Only processes that may vote are founders.

// receivedTTL holds the cluster's SessionTTL as received from the leader.
type receivedTTL struct {
	now, before atomic.Int64              // time.Duration values; 0: not received yet
	longest     atomic.Int64              // see noteLongestTTL; 0: not known yet
	beforeEnd   atomic.Pointer[time.Time] // when no process relies on before any more, or nil
	receivedAt  atomic.Pointer[time.Time] // when the session was last created or renewed, or nil
	logged      time.Duration             // the last value that compareTTL logged
}

// SetClusterTTL takes the cluster's SessionTTL from an answer of the leader. It does not block.
func (s *Self) SetClusterTTL(ttl time.Duration) {
	now := time.Now()
	s.ttl.receivedAt.Store(&now)
	if was := s.ttl.now.Swap(int64(ttl)); was != int64(ttl) {
		end := now.Add(time.Duration(was))
		s.ttl.before.Store(was)
		s.ttl.beforeEnd.Store(&end)
	}
}

// compareTTL warns once if the cluster's SessionTTL differs from Config.SessionTTL. Only the loop
// of Driver may call it.
func (s *Self) compareTTL() {
	ttl := time.Duration(s.ttl.now.Load())
	if ttl == 0 || ttl == s.cfg.SessionTTL || ttl == s.ttl.logged {
		return
	}
	s.ttl.logged = ttl
	s.cfg.Logger.Warn("Config.SessionTTL differs from the cluster's value, which counts until all processes have the same new one",
		"reason", fmt.Sprintf("%s here, %s in the cluster", s.cfg.SessionTTL, ttl))
}

// ClusterTTL returns how long any process of this cluster may rely on a renewed session.
func (s *Self) ClusterTTL() time.Duration {
	if ttl := s.leaderTTL(); ttl > 0 {
		return ttl
	}
	return s.LongestTTL()
}

// leaderTTL is ClusterTTL according to a leader, or 0.
func (s *Self) leaderTTL() time.Duration {
	ttl := s.ttl.now.Load()
	if end := s.ttl.beforeEnd.Load(); end != nil && time.Now().Before(*end) {
		ttl = max(ttl, s.ttl.before.Load())
	}
	return time.Duration(ttl)
}

// LongestTTL returns the longest SessionTTL that a member announces.
func (s *Self) LongestTTL() time.Duration {
	if ttl := s.ttl.longest.Load(); ttl > 0 {
		return time.Duration(ttl)
	}
	return wire.MaxHeldFor // gossip has not begun yet
}

// noteLongestTTL updates LongestTTL from gossip. A member that failed long ago does not count,
// because its session has expired.
func (s *Self) noteLongestTTL() {
	now, longest := time.Now(), s.cfg.SessionTTL
	for _, m := range s.peers.Gossip.Members() {
		if gossip.IsLive(m) || m.State == gossip.Failed && now.Sub(m.Since) < wire.MaxHeldFor {
			longest = max(longest, m.SessionTTL)
		}
	}
	s.ttl.longest.Store(int64(longest))
}

// WasStalled reports whether no leader has renewed this process's session for half a SessionTTL.
// The shortest value counts, because another cluster may wait only that long.
// Raft's last contact is no measure: it also counts leaders that have committed nothing.
func (s *Self) WasStalled() bool {
	at := s.ttl.receivedAt.Load()
	return at == nil || time.Since(*at) >= min(time.Duration(s.ttl.now.Load()), s.cfg.SessionTTL)/2
}

// LeaseEnd returns when this process gives up its locks at the latest, unless a leader renews its
// session. It is zero if the process has had no session.
func (s *Self) LeaseEnd() time.Time {
	if at := s.ttl.receivedAt.Load(); at != nil {
		return at.Add(time.Duration(s.ttl.now.Load()) / 5 * 4)
	}
	return time.Time{}
}

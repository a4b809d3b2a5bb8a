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

// TTL holds the cluster's SessionTTL as received from the leader.
type TTL struct {
	env

	current, previous atomic.Int64              // time.Duration values; 0 if not received yet
	previousEnd       atomic.Pointer[time.Time] // when no process relies on previous any more, or nil
	receivedAt        atomic.Pointer[time.Time] // when the session was last created or renewed, or nil
	announced         atomic.Int64              // see updateLongest; 0 if not known yet
	logged            time.Duration             // see warnOfDifference
}

// Set takes the cluster's SessionTTL from an answer of the leader. It does not block.
func (t *TTL) Set(ttl time.Duration) {
	now := time.Now()
	t.receivedAt.Store(&now)
	if was := t.current.Swap(int64(ttl)); was != int64(ttl) {
		end := now.Add(time.Duration(was))
		t.previous.Store(was)
		t.previousEnd.Store(&end)
	}
}

// warnOfDifference warns once if the cluster's SessionTTL differs from Config.SessionTTL. Only the
// driver loop may call it.
func (t *TTL) warnOfDifference() {
	ttl := time.Duration(t.current.Load())
	if ttl == 0 || ttl == t.cfg.SessionTTL || ttl == t.logged {
		return
	}
	t.logged = ttl
	t.cfg.Logger.Warn("Config.SessionTTL differs from the cluster's value, which counts until all processes have the same new one; "+
		"unless a rolling update is changing it, set the same value on all processes",
		"reason", fmt.Sprintf("%s here, %s in the cluster", t.cfg.SessionTTL, ttl))
}

// OfCluster returns how long any process of this cluster may rely on a renewed session.
func (t *TTL) OfCluster() time.Duration {
	if ttl := t.fromLeader(); ttl > 0 {
		return ttl
	}
	return t.longest()
}

// fromLeader is OfCluster according to a leader, or 0.
func (t *TTL) fromLeader() time.Duration {
	ttl := t.current.Load()
	if end := t.previousEnd.Load(); end != nil && time.Now().Before(*end) {
		ttl = max(ttl, t.previous.Load())
	}
	return time.Duration(ttl)
}

// longest returns the longest SessionTTL that a member announces.
func (t *TTL) longest() time.Duration {
	if ttl := t.announced.Load(); ttl > 0 {
		return time.Duration(ttl)
	}
	return wire.MaxHeldFor // gossip has not begun yet
}

// updateLongest updates longest from gossip. A member that failed long ago does not count, because
// its session has expired.
func (t *TTL) updateLongest() {
	now := time.Now()
	longest := t.cfg.SessionTTL
	for _, m := range t.peers.Gossip.Members() {
		if gossip.IsLive(m) || m.State == gossip.Failed && now.Sub(m.Since) < wire.MaxHeldFor {
			longest = max(longest, m.SessionTTL)
		}
	}
	t.announced.Store(int64(longest))
}

// WasStalled reports whether no leader has renewed this process's session for half a SessionTTL.
// The shortest value counts, because another cluster may wait only that long. Raft's last contact
// is no measure, because it also counts leaders that have committed nothing.
func (t *TTL) WasStalled() bool {
	at := t.receivedAt.Load()
	return at == nil || time.Since(*at) >= min(time.Duration(t.current.Load()), t.cfg.SessionTTL)/2
}

// SessionDeadline returns when this process gives up its locks at the latest, unless a leader
// renews its session. It is zero if the process has had no session.
func (t *TTL) SessionDeadline() time.Time {
	if at := t.receivedAt.Load(); at != nil {
		return at.Add(time.Duration(t.current.Load()) / 5 * 4)
	}
	return time.Time{}
}

package membership

import (
	"cmp"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
)

// During a rolling update, some servers run an earlier release, and would stop at a log entry in a
// newer format. So the leader checks all servers before it uses a feature that needs such a format.

// ServersRead reports whether the voters, the standbys and a server that is about to be added are
// all known to read this format of the log. Otherwise it logs the server, because the state machine
// cannot name that in its refusal of a second Limit.
func (mg *Manager) ServersRead(term *leader.Term, format uint64) bool {
	obstacle := mg.FormatObstacle(term, format)
	if obstacle != "" && mg.obstacleLog.Due(time.Now(), obstacle) {
		mg.cfg.Logger.Warn("Extend and a second Limit are refused", "reason", obstacle)
	}
	return obstacle == ""
}

// FormatObstacle names a server that may not read this format, and says what to do. It returns ""
// if there is none. The text fits into a message.
func (mg *Manager) FormatObstacle(term *leader.Term, format uint64) string {
	servers, err := mg.ServersToName(term)
	if err != nil {
		return asReason("the leader cannot list its servers: " + err.Error())
	}
	for _, m := range mg.host.LatestInstances(servers) {
		if obstacle := formatObstacle(m, format); obstacle != "" {
			return asReason(obstacle)
		}
	}
	return ""
}

// formatObstacle is FormatObstacle for one server. If this process has never met it, the release
// that has made its ID counts. Should the server have gone back to an earlier one since, it stops
// at the first entry that it cannot read, as after any rollback that comes too late.
func formatObstacle(m gossip.Member, format uint64) string {
	switch {
	case cmp.Or(m.Format, m.Server.StampedFormat()) >= format:
		return ""
	case m.Format != 0 && gossip.IsLive(m):
		return fmt.Sprintf("%q runs an earlier release; update all processes first", m.Name)
	}
	return fmt.Sprintf("%q is missing and may be on an earlier release; start it with this release, or replace it", m.Name)
}

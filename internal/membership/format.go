package membership

import (
	"cmp"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
)

// During a rolling update, some servers still run an earlier release and would halt on a log entry
// in a newer format. The leader therefore checks every server before it uses a feature that needs
// one.

// ServersCanRead reports whether every voter and standby, and any server about to be added, is
// known to support the given log format. If not, it logs the server responsible.
func (mg *Manager) ServersCanRead(term *leader.Term, format uint64) bool {
	obstacle := mg.formatObstacle(term, format)
	if obstacle != "" && mg.blockerLog.Allow(time.Now(), obstacle) {
		mg.cfg.Logger.Warn("the log format cannot be upgraded", "reason", obstacle)
	}
	return obstacle == ""
}

// formatObstacle returns a message that names a server that might not support format and explains
// how to fix it, or "" if there is no such server.
func (mg *Manager) formatObstacle(term *leader.Term, format uint64) string {
	servers, err := mg.ServersToRecord(term)
	if err != nil {
		return "the leader cannot list its servers: " + err.Error()
	}
	for _, m := range mg.host.LatestInstances(servers) {
		if obstacle := formatBlocker(m, format); obstacle != "" {
			return obstacle
		}
	}
	return ""
}

// formatBlocker is formatObstacle for one server. For a server that this process has never seen, it
// relies on the log format encoded in the server's ID, which comes from the release that generated
// the ID. A server that has been downgraded since then halts on the first entry it can't read, as
// after any rollback that comes too late.
func formatBlocker(m gossip.Member, format uint64) string {
	switch {
	case cmp.Or(m.Format, m.Server.StampedFormat()) >= format:
		return ""
	case m.Format != 0 && gossip.IsLive(m):
		return fmt.Sprintf("%q runs an earlier release; update all processes first", m.Name)
	}
	return fmt.Sprintf("%q is missing and may be on an earlier release; start it with this release, or replace it", m.Name)
}

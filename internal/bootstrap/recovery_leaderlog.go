package bootstrap

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/leader"
)

// noLeaderPhrase begins all messages about the lack of a leader.
const noLeaderPhrase = "no leader: no locks can be granted; "

// leaderLog decides when to log that the cluster has no leader, and that it has one again.
type leaderLog struct {
	lost    time.Time // when the leader was lost; zero if a leader is known, or none ever was
	known   bool      // a leader has been known
	repeats base.Repeats
	logged  bool
	emptied bool // the last log line said that all missing voters have lost their data
}

// note records whether a leader is known, and whether all missing voters have restarted without
// their data. It returns how long there has been no leader, and whether a log line is due.
func (l *leaderLog) note(now time.Time, leader, emptied bool) (took time.Duration, log bool) {
	switch {
	case leader && l.logged:
		took, log = now.Sub(l.lost), true
		*l = leaderLog{known: true}
	case leader:
		*l = leaderLog{known: true}
	case !l.known: // Join reports why it waits
	case l.lost.IsZero():
		l.lost = now
	case now.Sub(l.lost) >= diagnose.NoLeaderAfter && (l.repeats.Due(now) || emptied && !l.emptied):
		l.logged, l.emptied = true, emptied
		return now.Sub(l.lost), true
	}
	return took, log
}

// LogLeader logs that the cluster has no leader, or has a leader again, if such a line is due. It
// must not be called concurrently.
func (pr *Prober) LogLeader() {
	leader := pr.peers.ConnectedLeader()
	// Only a durable cluster needs this advice. An in-memory cluster recovers by itself.
	emptied := !pr.leaderLog.lost.IsZero() && pr.self.expectsLogs() && pr.self.Open() && pr.votersEmptied()
	took, due := pr.leaderLog.note(time.Now(), !leader.IsZero() && pr.self.Open(), emptied)
	switch {
	case !due:
	case !leader.IsZero():
		pr.cfg.Logger.Info("leader found", "leader", pr.peers.NameOf(leader), "took", took.Round(time.Millisecond))
	default:
		pr.host.Go(func() { pr.logNoLeader(took) }) // ends with its timeouts
	}
}

// logNoLeader probes the voters and logs the missing ones.
func (pr *Prober) logNoLeader(took time.Duration) {
	if !pr.self.Open() { // the cluster was forgotten, and the first start runs again
		pr.cfg.Logger.Warn(noLeaderPhrase+pr.Waiting(), "took", took.Round(time.Second))
		return
	}
	o := pr.probeOutage(pr.ctx)
	missing := o.nameMissing(func(m diagnose.Missing) string { return m.String() + " since " + m.Since.Format(time.TimeOnly) })
	pr.cfg.Logger.Warn(noLeaderPhrase+o.Advice, "took", took.Round(time.Second), "voters", leader.VotersText(o.Voters, o.Answering), "missing", missing)
}

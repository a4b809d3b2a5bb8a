package bootstrap

import (
	"strings"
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
	lost := pr.leaderLog.lost
	// Only a durable cluster needs this advice. An in-memory cluster recovers by itself.
	emptied := !lost.IsZero() && pr.self.expectsLogs() && pr.self.Open() && pr.votersEmptied()
	took, due := pr.leaderLog.note(time.Now(), !leader.IsZero() && pr.self.Open(), emptied)
	switch {
	case !due:
	case !leader.IsZero():
		pr.cfg.Logger.Info("leader found", "leader", pr.peers.NameOf(leader), "took", took.Round(time.Millisecond))
	default:
		pr.host.Go(func() { pr.logNoLeader(lost, took) }) // ends with its timeouts
	}
}

// logNoLeader probes the voters and logs the missing ones.
func (pr *Prober) logNoLeader(lost time.Time, took time.Duration) {
	if !pr.self.Open() { // the cluster was forgotten, and the first start runs again
		pr.cfg.Logger.Warn(noLeaderPhrase+pr.Waiting(), "took", took.Round(time.Second))
		return
	}
	o := pr.probeOutage(pr.ctx, lost)
	var missing []string
	for _, m := range withoutReturned(o.Missing) {
		missing = append(missing, m.String()+" since "+m.Since.Format(time.TimeOnly))
	}
	pr.cfg.Logger.Warn(noLeaderPhrase+o.Advice, "took", took.Round(time.Second),
		"voters", leader.VotersText(o.Voters, o.Answering), "missing", strings.Join(missing, ", "))
}

// nextStep returns advice for the operator of a cluster without a leader. missing counts the
// missing voters by reason. long is true if they may be gone permanently.
func nextStep(missing map[absence]int, durable, long bool) string {
	same, reform := "names and addresses", "confirm that with Reform"
	if durable {
		same, reform = "names, addresses and data directories", reform+", or with a file named reform in the DataDir of this process"
	}
	switch {
	case len(missing) == 0:
		return "the voters answer this process, but do not elect a leader: check the network between them"
	case len(missing) == 1 && missing[voterHangs] > 0:
		return "repair the disks of the missing voters"
	case missing[voterUnknown] > 0:
		return "this process does not know who the voters are: start or reconnect them; if they are gone for good, " + reform
	case len(missing) == 1 && missing[voterRestarted] > 0 && durable:
		return "the missing voters run again, but with empty data directories; restart them with the old ones; if those are lost for good, " + reform
	case !long:
		return "start or reconnect the missing voters"
	}
	return "restart or reconnect the missing voters, with the same " + same + "; if they are gone for good, " + reform
}

package node

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/logging"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// leaderlessFor is how long a cluster is without a leader before the log says so. An election takes less.
	leaderlessFor = 2 * time.Second
	// goneFor is how long a cluster is without a leader before the log names Reform.
	goneFor = 30 * time.Second
)

// leaderLog decides when to log that the cluster has no leader, and that it has one again.
type leaderLog struct {
	lost    time.Time // when the last leader was lost; zero while one is known, and before the first
	known   bool      // a leader has been known
	repeats logging.Repeats
	logged  bool
	emptied bool // no missing voter has its data any more, as far as the log says
}

// note takes in whether a leader is known, and whether all missing voters have restarted without their data. It
// reports how long there has been no leader, and whether to log that.
func (l *leaderLog) note(now time.Time, leader, emptied bool) (took time.Duration, log bool) {
	switch {
	case leader && l.logged:
		took, log = now.Sub(l.lost), true
		*l = leaderLog{known: true}
	case leader:
		*l = leaderLog{known: true}
	case !l.known: // Join says what it waits for
	case l.lost.IsZero():
		l.lost = now
	case now.Sub(l.lost) >= leaderlessFor && (l.repeats.Due(now) || emptied && !l.emptied):
		l.logged, l.emptied = true, emptied
		return now.Sub(l.lost), true
	}
	return took, log
}

// presentLeader returns the leader that Raft follows here, or that the session is connected to; zero if
// there is none. Gossip may name a leader for seconds after its death.
func (n *Node) presentLeader() wire.UUID {
	if g := n.group.Load(); g != nil && !n.muted.Load() {
		if leader := g.leader(); !leader.IsZero() {
			return leader
		}
	}
	if k := n.linked.Load(); k != nil && !k.isOver() {
		return k.server
	}
	return wire.UUID{}
}

// logLeader logs what leaderLog finds.
func (n *Node) logLeader() {
	leader := n.presentLeader()
	lost := n.leaderLog.lost
	emptied := !lost.IsZero() && n.expectsLogs() && n.Open() && n.votersEmptied() // a cluster in memory recovers by itself
	took, due := n.leaderLog.note(time.Now(), !leader.IsZero() && n.Open(), emptied)
	switch {
	case !due:
	case !leader.IsZero():
		n.logger.Info("leader found", "leader", n.nameOf(leader), "took", took.Round(time.Millisecond))
	default:
		n.spawn(func() { n.logNoLeader(lost, took) }) // ends with its questions, which have their limits
	}
}

// logNoLeader asks the voters whether they are there, and names those that are missing. Gossip takes
// seconds to notice that a process is dead.
func (n *Node) logNoLeader(lost time.Time, took time.Duration) {
	if !n.Open() { // the cluster was forgotten, and the first start runs again
		n.logger.Warn(noLeaderPhrase+n.Waiting(), "took", took.Round(time.Second))
		return
	}
	others, all := n.otherVoters()
	var mu sync.Mutex // guards missing and reasons
	var missing []string
	reasons := make(map[absence]int)
	add := func(m gossip.Member, why absence) {
		since := lost
		if d := m.Since.Sub(lost); !lives(m) && !m.Since.IsZero() && (d < 0 || d > gossipDelay) {
			since = m.Since
		}
		mu.Lock()
		defer mu.Unlock()
		missing = append(missing, describeVoter(m, why)+" since "+since.Format(time.TimeOnly))
		reasons[why]++
	}
	if voters, _ := n.voterSet(); n.muted.Load() && voters[n.serverID()] {
		add(gossip.Member{Meta: n.meta(), State: gossip.Alive}, voterHangs)
	}
	each(others, func(m gossip.Member) {
		why := n.absence(m)
		if why == voterAnswers || why == voterSilent {
			if n.answers(m) {
				return
			}
			why = voterSilent
		}
		add(m, why)
	})
	if all == 0 {
		reasons[voterUnknown]++
	}
	voters := votersText(all, all-len(missing))
	if len(missing) > 0 {
		for _, m := range n.silentCandidates() {
			add(m, candidateSilent)
		}
	}
	slices.Sort(missing)
	n.logger.Warn(noLeaderPhrase+nextStep(reasons, n.expectsLogs(), took >= goneFor), "took", took.Round(time.Second),
		"voters", voters, "missing", strings.Join(missing, ", "))
}

// gossipDelay is how long after a death gossip may tell it.
const gossipDelay = 10 * time.Second

// answers reports whether the server of m answers at its address.
func (n *Node) answers(m gossip.Member) bool {
	ctx, cancel := context.WithTimeout(n.ctx, fateTimeout)
	defer cancel()
	conn, _, err := n.dial(ctx, m.Addr, wire.KindCall, m.Server)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// noLeaderPhrase begins all messages about the lack of a leader.
const noLeaderPhrase = "no leader: no locks can be granted; "

// nextStep returns what an operator can do if there is no leader. missing counts the missing voters by their
// reasons. long reports whether they may be gone for good.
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

package node

import (
	"strings"
	"time"
)

// Waiting returns what this process waits for before it can take locks; "" if it waits for nothing.
func (n *Node) Waiting() string {
	if !n.Open() {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.waiting
	}
	leader, _ := n.leaderHint()
	if !leader.IsZero() {
		return ""
	}
	text, reasons := "the cluster has no leader", make(map[absence]int)
	if n.muted.Load() {
		reasons[voterHangs]++
		text += ", and " + n.diskHangs()
	}
	others, all := n.otherVoters()
	var missing []string
	for _, m := range others {
		if why := n.absence(m); why != voterAnswers {
			missing = append(missing, describeVoter(m, why))
			reasons[why]++
		}
	}
	switch {
	case all == 0:
		reasons[voterUnknown]++
	case len(missing) == 0:
		return text
	default:
		for _, m := range n.silentCandidates() {
			missing = append(missing, describeVoter(m, candidateSilent))
			reasons[candidateSilent]++
		}
		text += "; missing voters: " + strings.Join(missing, ", ")
	}
	n.mu.Lock()
	lost := n.leaderLost
	n.mu.Unlock()
	return text + "; " + nextStep(reasons, n.expectsLogs(), time.Since(lost) >= goneFor)
}

// diskHangs says why this process neither votes nor leads while n.muted is set.
func (n *Node) diskHangs() string {
	return "the disk of this process does not respond: a write to " + n.cfg.Dir + " takes too long"
}

// setWaiting keeps what the first start waits for. The life loop calls it.
func (n *Node) setWaiting(text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waiting = text
}

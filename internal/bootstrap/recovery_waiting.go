package bootstrap

import (
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// Waiting describes why this process cannot take locks yet. It returns "" if there is no such
// reason.
func (pr *Prober) Waiting() string {
	if !pr.self.Open() {
		pr.mu.Lock()
		defer pr.mu.Unlock()
		if obstacle := pr.self.Roll().Obstacle(); obstacle != "" {
			return pr.waiting + "; " + obstacle
		}
		return pr.waiting
	}
	leader, _ := pr.peers.LeaderHint()
	if !leader.IsZero() {
		return ""
	}
	text, reasons := "the cluster has no leader", make(map[absence]int)
	if pr.self.diskHangs.Load() {
		reasons[voterHangs]++
		text += ", and " + pr.self.DiskHangsText()
	}
	others, all := pr.otherVoters()
	var missing []diagnose.Missing
	for _, m := range others {
		if why := pr.absence(m); why != voterAnswers {
			missing = append(missing, pr.missing(m, why))
			reasons[why]++
		}
	}
	switch {
	case all == 0:
		reasons[voterUnknown]++
	case len(missing) == 0:
		return text
	default:
		for _, m := range pr.silentCandidates() {
			missing = append(missing, pr.missing(m, candidateSilent))
			reasons[candidateSilent]++
		}
		var texts []string
		for _, m := range withoutReturned(missing) {
			texts = append(texts, m.String())
		}
		text += "; missing voters: " + strings.Join(texts, ", ")
	}
	lost := pr.self.LeaderLostAt()
	return text + "; " + nextStep(reasons, pr.self.expectsLogs(), time.Since(lost) >= diagnose.GoneAfter)
}

// SetWaiting sets the text that Waiting returns while the cluster is not open.
func (pr *Prober) SetWaiting(text string) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.waiting = text
}

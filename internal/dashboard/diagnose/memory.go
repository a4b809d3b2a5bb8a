package diagnose

import (
	"fmt"
	"strings"
)

// Memory describes the memory use of whichever voter or standby is closest to its limit, MaxState.
type Memory struct {
	Member string `json:"Member"`
	Used   int64  `json:"Used"`  // in bytes
	Limit  int64  `json:"Limit"` // in bytes; 0 if no voter or standby has a limit

	RefusesDetached bool `json:"RefusesDetached"` // the leader refuses new detached locks
	RefusesAll      bool `json:"RefusesAll"`
	// Prefixes lists the key prefixes that use the most memory. It is only set near the limit.
	Prefixes []Prefix `json:"Prefixes"`
}

// IsNearLimit reports whether memory use is high enough to produce a finding.
func (m Memory) IsNearLimit() bool { return m.percent() >= fullPercent }

func (m Memory) percent() int64 {
	if m.Limit == 0 {
		return 0
	}
	return 100 * m.Used / m.Limit
}

func (m Memory) finding() Finding {
	text := fmt.Sprintf("Locks are using %d%% of their %.0f MiB memory limit on %s (MaxState).", m.percent(), float64(m.Limit)/(1<<20), m.Member)
	if m.RefusesDetached && !m.RefusesAll {
		text += " New detached locks are refused."
	}
	var shares []string
	for _, p := range m.Prefixes {
		shares = append(shares, fmt.Sprintf("%s (%d%%)", KeyText(p.Text), p.Percent))
	}
	if len(shares) > 0 {
		text += " Largest key prefixes: " + strings.Join(shares, ", ") + "."
	}
	return Finding{
		ID:   "memory",
		Text: text,
		Help: "New detached locks fail with ErrLimit at 90%, and other locks once they use up the remaining 10%. Held locks and jobs are unaffected. " +
			"Hold fewer locks, or raise the memory limit or MaxState (DISTLOCK_MAX_STATE) on every process that can vote.",
	}
}

func (v *Facts) memoryFull() {
	if v.Memory.IsNearLimit() && v.Memory.RefusesAll {
		v.alarm("New locks are refused for lack of memory.", v.Memory.finding())
	}
}

func (v *Facts) memoryNearlyFull() {
	if v.Memory.IsNearLimit() && !v.Memory.RefusesAll {
		v.warn("the locks are near their memory limit", v.Memory.finding())
	}
}

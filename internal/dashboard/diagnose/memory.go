package diagnose

import "fmt"

// refusingPercent is the share of MaxState from which new locks fail. It is below 100, because the
// leader also counts the requests that are on their way.
const refusingPercent = 99

// Memory describes the voter or standby that is nearest to its MaxState.
type Memory struct {
	Member      string
	Used, Limit int64 // bytes; Limit is 0 if no voter or standby has one
}

func (v *Facts) memory() {
	m := v.Memory
	if m.Limit == 0 {
		return
	}
	percent := 100 * m.Used / m.Limit
	if percent < fullPercent {
		return
	}
	f := Finding{
		ID:   "memory",
		Text: fmt.Sprintf("The locks take %d%% of the %.0f MiB of memory that they may take in %s (MaxState).", percent, float64(m.Limit)/(1<<20), m.Member),
		Help: "At the limit, new locks fail with ErrLimit; held locks and jobs go on. " +
			"Hold fewer locks, or raise the memory limit or Config.MaxState of each process that may vote.",
	}
	if percent >= refusingPercent {
		v.warn("new locks are refused for lack of memory", f)
	} else {
		v.warn("the locks are near their memory limit", f)
	}
}

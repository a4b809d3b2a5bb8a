package simulation_test

import (
	"testing"
	"time"
)

// Two of three voters restart in place, and only their answers to a probe prove that. Each new
// connection takes longer than a probe waits in a fast network.
func TestVirtualARestartBehindSlowConnections(t *testing.T) {
	const (
		slow = 600 * time.Millisecond
		// Without the answers, a takeover needs three minutes, and a cluster without a witness waits
		// for ever. Starved processes retry slowly on purpose, so the usual limits do not apply.
		limit = time.Minute
	)
	for cause, slowDown := range map[string]func(*member){
		"a proxy":           func(m *member) { m.w.net.SetDialTime(m.ip, slow) },
		"starved processes": func(m *member) { m.overload(slow / 3) },
	} {
		for setup, start := range map[string]func(witnessed){
			"a witness": func(w witnessed) { w.three(restarts, defaultSessionTTL, witnessTimeoutOf(longWitnessTimeout)) },
			"no witness": func(w witnessed) {
				w.add(3, restarts, defaultSessionTTL)
				w.startVoters(3)
			},
		} {
			t.Run(cause+" and "+setup, func(t *testing.T) {
				withWitnessSeeds(t, 3, func(w witnessed) {
					start(w)
					time.Sleep(aMoment)
					for _, m := range w.members {
						slowDown(m)
					}
					for _, m := range w.others(w.members[w.seed%3]) {
						m.crash()
					}
					began := time.Now()
					w.run(limit, w.members...)
					w.t.Logf("all are served after %s", time.Since(began))
				})
			})
		}
	}
}

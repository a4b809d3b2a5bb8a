package simulation_test

import (
	"testing"
	"time"
)

// Two of three voters restart in place, and only their answers to a probe prove that. Each new
// connection takes longer than a probe waits in a fast network.
func TestVirtualARestartBehindSlowConnections(t *testing.T) {
	const slow = 600 * time.Millisecond
	// The 15 s of the rule need fast connections. Here the first probes can time out, so the rule's
	// general limit for a new cluster applies. Starved processes also retry slowly, on purpose.
	for cause, c := range map[string]struct {
		slowDown func(*member)
		limit    time.Duration
	}{
		"a proxy":           {func(m *member) { m.w.net.SetDialTime(m.ip, slow) }, afterLoss},
		"starved processes": {func(m *member) { m.overload(slow / 3) }, time.Minute},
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
						c.slowDown(m)
					}
					for _, m := range w.others(w.members[w.seed%3]) {
						m.crash()
					}
					w.run(c.limit, w.members...)
				})
			})
		}
	}
}

// The survivor probes a dead address and a client that is far away. Only dials to that client are
// slow, so the probes of the dead address must stay short.
func TestVirtualOneSlowMemberDelaysNoRestart(t *testing.T) {
	withWitnessSeeds(t, 3, func(w witnessed) {
		all := w.pods(5, restarts, defaultSessionTTL, witnessTimeoutOf(longWitnessTimeout))
		voters, client, dead := all[:3], all[3], all[4]
		client.cfg.NoVote = true
		w.net.Isolate(dead.ip)
		for _, m := range all {
			for _, listed := range all {
				m.cfg.Peers = append(m.cfg.Peers, listed.cfg.Bind)
			}
		}
		w.run(time.Minute, all[:4]...)
		for _, m := range voters {
			w.net.SetDelay(client.ip, m.ip, 400*time.Millisecond, 0)
			w.net.SetDelay(m.ip, client.ip, 400*time.Millisecond, 0)
		}
		time.Sleep(20 * time.Second)
		voters[0].crash()
		voters[1].crash()
		w.run(afterReturn, voters...)
	})
}

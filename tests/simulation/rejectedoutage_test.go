package simulation_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// wantNoReform checks that m names the process that rejects it, and does not mention Reform.
func (m *member) wantNoReform() {
	_, err := m.cluster().Lock(m.w.until(time.Second), "k")
	o := m.overview()
	for _, text := range []string{fmt.Sprint(err), fmt.Sprint(o.Findings)} {
		if !strings.Contains(text, "but rejects this process") || strings.Contains(strings.ToLower(text), "reform") || len(o.Gone) > 0 {
			m.w.errorf("gone: %q; %s", o.Gone, text)
		}
	}
}

// Two listed processes hang, and the third one has another Group than odd.
func TestVirtualRejectedProcessBesideSilentOnesOffersNoReform(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4)
		running, odd := w.members[0], w.members[3]
		for _, m := range w.members[:3] {
			m.callStart()
		}
		w.members[1].pause()
		w.members[2].pause()
		odd.cfg.Group = "other"
		odd.callStart()
		time.Sleep(35 * time.Second)
		odd.wantNoReform()

		running.crash()
		odd.awaitOverview(30*time.Second, "gone: ")
	})
}

// Two durable voters have stopped, so the beat stands still. The third one runs and rejects odd.
func TestVirtualRejectedProcessWithAWitnessOffersNoReform(t *testing.T) {
	for _, kind := range []string{"newcomer", "voter whose peer has moved"} {
		t.Run(kind, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				all := w.three(onDisk, func(m *member) { m.cfg.Secret = strings.Repeat("old!", 11) })
				for _, m := range all {
					m.crash()
				}
				running, odd := all[0], all[1]
				switch kind {
				case "newcomer":
					odd = w.pods(1, onDisk)[0]
				case "voter whose peer has moved":
					running.moveTo("10.0.1.1")
				}
				odd.cfg.Secret, odd.cfg.Peers = strings.Repeat("new!", 11), []string{running.ip + ":7950"}
				running.callStart()
				odd.callStart()
				time.Sleep(35 * time.Second)
				odd.wantNoReform()

				running.crash()
				odd.awaitOverview(30*time.Second, "gone: ")
			})
		})
	}
}

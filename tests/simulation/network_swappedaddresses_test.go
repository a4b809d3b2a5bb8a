package simulation_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Two of three in-memory voters crash, and each restarts at the other's address, as containers may.
// Nothing proves that the old processes have stopped, so the cluster needs an operator.
func TestVirtualSwappedAddressesAreExplained(t *testing.T) {
	for name, cure := range map[string]func(survivor, a, b *world.Member){
		"restart": func(survivor, _, _ *world.Member) {
			for _, m := range survivor.World.Members {
				m.Crash()
			}
			survivor.World.Start()
		},
		"reform": func(survivor, a, b *world.Member) {
			confirmsGone(survivor, min(a.Config.Name, b.Config.Name), max(a.Config.Name, b.Config.Name))
		},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 2, func(w *world.World) {
				w.Add(3, world.DefaultSessionTTL)
				w.StartVoters(3)
				all := w.LeaderFirst()
				survivor, a, b := all[0], all[1], all[2]
				a.Crash()
				b.Crash()
				ipOfA := a.IP
				a.MoveTo(b.IP)
				b.MoveTo(ipOfA)
				a.Start()
				b.Start()
				time.Sleep(advice.GoneAfter + 5*time.Second)

				const remedy = "running again at new addresses.*stop all processes and start them again.*Witness or DataDir"
				for _, m := range all {
					got := fmt.Sprint(awaitOverview(m, time.Second, remedy, "\ngone: ").Findings)
					if contradiction := regexp.MustCompile("disconnected|reconnect|Missing voters").FindString(got); contradiction != "" {
						w.Errorf("%s has the findings %s, want no %q in them", m.Config.Name, got, contradiction)
					}
				}
				cure(survivor, a, b)
				w.Recovers(time.Minute)
			})
		})
	}
}

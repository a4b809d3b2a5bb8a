package dashboard_test

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard"
)

// Nobody has asked the survivors before the death.
func TestSurvivorsAreReadyAtTheFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		time.Sleep(2 * time.Second)
		victim := c.Leader()
		c.Kill(victim)
		time.Sleep(5 * time.Second)
		for _, i := range []int{(victim + 1) % 3, (victim + 2) % 3} {
			if w := dashboard.Send(c.Member(i).Handler(), "GET /readyz"); w.Code != 200 {
				t.Errorf("process %d: %d %s", i, w.Code, w.Body)
			}
		}
	})
}

func TestMembersShowTheirZones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 5, func(i int, cfg *distlock.Config) {
			cfg.Name, cfg.Zone, cfg.NoVote = fmt.Sprint("m", i), []string{"a", "b", "", "b", "c"}[i], i > 2
		})
		time.Sleep(time.Second)
		got := make(map[string]string)
		for _, m := range overviewOf(t, c.Member(3)).Members {
			got[m.Name] = m.Zone
		}
		// No voter knows the name of the last zone.
		if want := map[string]string{"m0": "a", "m1": "b", "m2": "", "m3": "b", "m4": ""}; !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

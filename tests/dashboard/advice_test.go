package dashboard_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestTimeoutsBehindADeadHolderAreNotBlamedOnSlowWork(t *testing.T) {
	for _, holderLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("holder leads: ", holderLeads), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				c := distlocktest.New(t, 3)
				holder, caller := c.Leader(), c.Member((c.Leader()+1)%3)
				if !holderLeads {
					holder = (holder + 2) % 3
				}
				if _, err := c.Member(holder).Lock(t.Context(), "sku-42"); err != nil {
					t.Fatal(err)
				}
				c.Kill(holder)
				for { // until the holder's session expires
					l, err := caller.Lock(t.Context(), "sku-42", distlock.Wait(300*time.Millisecond))
					if err == nil {
						l.Unlock(t.Context())
						break
					}
					wantAnswer(t, caller, "", "!Shorten the critical section")
				}
				time.Sleep(2 * time.Second)
				wantAnswer(t, caller, "", fmt.Sprintf("m%d failed while holding locks", holder))
				for range 40 { // until the timeouts are no longer shown
					wantAnswer(t, caller, "", "!Shorten the critical section")
					time.Sleep(2 * time.Second)
				}
			})
		})
	}
}

func TestAProcessThatIsMeantToRunAloneNeedsNoMoreVoters(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Expect = 1 })
		time.Sleep(2 * time.Minute)
		if got := overviewOf(t, c.Member(0)).Findings; len(got) > 0 {
			t.Errorf("findings = %+v, want none", got)
		}
	})
}

package dashboard_test

import (
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestTimeoutsBehindADeadDetachedHolderAreNotBlamedOnSlowWork(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		holder, caller := (c.Leader()+2)%3, c.Member((c.Leader()+1)%3)
		if _, err := c.Member(holder).Lock(t.Context(), "sku-42", distlock.Detached(time.Minute)); err != nil {
			t.Fatal(err)
		}
		c.Kill(holder)
		for i := 0; i < 100 && !t.Failed(); i++ {
			if _, err := caller.Lock(t.Context(), "sku-42", distlock.Wait(300*time.Millisecond)); !errors.Is(err, distlock.ErrBusy) {
				t.Fatalf("Lock() = %v, want ErrBusy", err)
			}
			wantAnswer(t, caller, "", "!Shorten the critical section")
		}
	})
}

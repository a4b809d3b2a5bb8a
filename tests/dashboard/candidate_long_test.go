//go:build long

package dashboard_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestLongAProcessThatIsTooSmallIsNoCandidate(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
			if i == 3 {
				cfg.MaxState = 1 << 20
			}
		})
		for i := range 80 {
			if _, err := c.Member(0).Lock(t.Context(), fmt.Sprint(i), distlock.Value(make([]byte, 4096))); err != nil {
				t.Fatal(err)
			}
			time.Sleep(250 * time.Millisecond) // so that m3 loses its role before it is full
		}
		if err := c.Member(2).Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(65 * time.Second)
		wantAnswer(t, c.Member(0), "", "2 of 3 voters", "Start m2 again, or another process", "!m3 can become")
	})
}

package distlocktest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// A paused process does not call the witness, so the one that runs takes the record over.
func TestAPausedMajorityIsTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := distlocktest.NewWitness()
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.SessionTTL = w, 2*time.Second })
		first, err := c.Member(0).Lock(t.Context(), "key")
		if err != nil {
			t.Fatal(err)
		}
		c.Pause(0)
		c.Pause(1)
		ctx, cancel := context.WithTimeout(t.Context(), 11*time.Second)
		defer cancel()
		second, err := c.Member(2).Lock(ctx, "key")
		if err != nil || second.Fence() <= first.Fence() {
			t.Fatalf("the next lock is %v, %v", second, err)
		}
		c.Start(0)
	})
}

package migrations

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func alwaysPending(context.Context) (bool, error) { return true, nil }

// tryDuringPartition isolates process 0 until its session expires, then tries the key elsewhere.
func tryDuringPartition(t *testing.T, c *distlocktest.Cluster) error {
	c.Cut(0)
	time.Sleep(30 * time.Second)
	_, err := c.Member(1).TryLock(t.Context(), key)
	return err
}

func TestPartitionCancelsRunAndFreesTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		err := Run(t.Context(), c.Member(0), alwaysPending, func(ctx context.Context) error {
			recipetest.Must(t, tryDuringPartition(t, c))
			recipetest.WantErr(t, ctx.Err(), context.Canceled)
			return nil
		})
		recipetest.WantErr(t, err, distlock.ErrNotHeld)
	})
}

func TestRunDetachedKeepsTheKeyDuringPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		err := RunDetached(t.Context(), c.Member(0), time.Minute, alwaysPending, func() error {
			recipetest.WantErr(t, tryDuringPartition(t, c), distlock.ErrHeld)
			return nil
		})
		recipetest.WantErr(t, err, distlock.ErrNotHeld)
	})
}

func TestExitAfterRunDetachedReportsALossLeavesTheKeyFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		err := RunDetached(t.Context(), c.Member(0), time.Hour, alwaysPending, func() error {
			recipetest.WantErr(t, tryDuringPartition(t, c), distlock.ErrHeld)
			c.Heal()
			time.Sleep(30 * time.Second)
			return nil
		})
		recipetest.WantErr(t, err, distlock.ErrNotHeld)
		c.Kill(0)
		_, err = c.Member(1).TryLock(t.Context(), key)
		recipetest.Must(t, err)
	})
}

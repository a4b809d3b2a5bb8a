package gocron

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func TestDefaultTTLDoesNotExpireARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Defaults = []distlock.LockOption{distlock.TTL(time.Second)} })
		run, err := gocronlock.NewLocker(c.Member(0), time.Second).Lock(t.Context(), "report")
		recipetest.Must(t, err)
		time.Sleep(time.Minute)
		recipetest.Must(t, run.Unlock(t.Context()))
	})
}

func TestPartitionedRunIsProtectedForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gap = 4 * time.Second
		c := distlocktest.New(t, 3)
		first, second := gocronlock.NewLocker(c.Member(0), gap), gocronlock.NewLocker(c.Member(1), gap)
		run, err := first.Lock(t.Context(), "report")
		recipetest.Must(t, err)

		c.Cut(0)
		time.Sleep(45 * time.Second)
		_, err = second.Lock(t.Context(), "report")
		recipetest.WantErr(t, err, distlock.ErrHeld)

		time.Sleep(30 * time.Second)
		_, err = second.Lock(t.Context(), "report")
		recipetest.Must(t, err)
		recipetest.WantErr(t, run.Unlock(t.Context()), distlock.ErrNotHeld)
	})
}

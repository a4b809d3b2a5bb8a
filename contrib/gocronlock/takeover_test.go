package gocronlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/scenario"
)

func TestLockerKeepsRunsApartThroughATakeover(t *testing.T) {
	scenario.DetachedRecipe{
		Expiry: time.Minute, WorkTime: 3 * time.Minute, IsStoredLater: true,
		Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
			locker := gocronlock.NewLocker(cluster, minGap)
			for {
				run, err := locker.Lock(ctx, "report")
				if err == nil {
					work()
					return run.Unlock(ctx)
				}
				isSkipped := errors.Is(err, distlock.ErrHeld) || errors.Is(err, context.DeadlineExceeded)
				if !isSkipped || scenario.Sleep(ctx, interval) != nil {
					return err
				}
			}
		},
	}.RunTakeovers(t)
}

func TestLockerWorksWithoutStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := scenario.WithoutStorage(t)
		run, err := gocronlock.NewLocker(cluster, time.Hour).Lock(t.Context(), "report")
		if err != nil {
			t.Fatalf("Lock() = %v, want nil", err)
		}
		defer run.Unlock(t.Context())
		before, _ := cluster.Holders(t.Context(), "report@run@gocron")
		time.Sleep(5 * time.Minute)
		after, err := cluster.Holders(t.Context(), "report@run@gocron")
		if len(before) != 1 || len(after) != 1 || after[0].Fence != before[0].Fence {
			t.Errorf("Holders() = %v, %v, want the renewed %v", after, err, before)
		}
	})
}

func TestLockerRunsIfTheWitnessIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run, err := gocronlock.NewLocker(scenario.WithFullWitness(t), time.Minute).Lock(t.Context(), "report")
		check(t, err)
		check(t, run.Unlock(t.Context()))
	})
}

func withWitness(w distlock.Witness) func(int, *distlock.Config) {
	return func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.Expect = w, 0 }
}

func TestLockerKeepsItsGapThroughARestart(t *testing.T) {
	for name, stop := range map[string]func(*testing.T, *distlocktest.Cluster){
		"graceful": func(t *testing.T, c *distlocktest.Cluster) { check(t, c.Member(0).Leave(t.Context())) },
		"crash": func(_ *testing.T, c *distlocktest.Cluster) {
			time.Sleep(scenario.StoringTime) // the witness stores the gap just after Lock returns
			c.Kill(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				const gap = 5 * time.Minute
				cluster := distlocktest.New(t, 1, withWitness(distlocktest.NewWitness()))
				began := time.Now()
				check(t, runOnce(t, cluster.Member(0), gap))
				stop(t, cluster)
				restarted := cluster.Start(0)

				time.Sleep(time.Until(began.Add(gap - 10*time.Second)))
				if err := runOnce(t, restarted, gap); !errors.Is(err, distlock.ErrHeld) {
					t.Fatalf("within the gap, Lock() = %v, want ErrHeld", err)
				}
				time.Sleep(2 * time.Minute)
				check(t, runOnce(t, restarted, gap))
			})
		})
	}
}

// runOnce starts and finishes a job with a new Locker.
func runOnce(t *testing.T, cluster *distlock.Cluster, gap time.Duration) error {
	run, err := gocronlock.NewLocker(cluster, gap).Lock(t.Context(), "report")
	if err != nil {
		return err
	}
	return run.Unlock(t.Context())
}

func TestLockerSkipsNoTickInAWitnessOutage(t *testing.T) {
	for name, fault := range map[string]func(*distlocktest.Witness){
		"it fails": (*distlocktest.Witness).Fail,
		"it hangs": (*distlocktest.Witness).Hang,
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				witness := distlocktest.NewWitness()
				f := newFleet(t, withWitness(witness))
				f.schedule(time.Second, withLocker)
				f.wantRuns(1, []run{{1, 0}})
				fault(witness)
				f.wantRuns(3, []run{{1, 0}, {2, 0}, {3, 0}})
				witness.Heal()
				f.wantRuns(5, []run{{1, 0}, {2, 0}, {3, 0}, {4, 0}, {5, 0}})
			})
		})
	}
}

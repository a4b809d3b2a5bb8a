package gocronlock_test

import (
	"errors"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestLockerKeepsRunsApartThroughAPartition(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.schedule(30*interval+interval/2, withLocker)
		f.wantRuns(3, []run{{1, 0}})
		f.cluster.Cut(0)
		time.Sleep(35 * time.Second)
		f.cluster.Heal()
		f.wantRuns(31, []run{{1, 0}})
	})
}

// startRun starts the job "report" in process 0.
func (f *fleet) startRun() gocron.Lock {
	run, err := gocronlock.NewLocker(f.clusters[0], minGap).Lock(f.t.Context(), "report")
	check(f.t, err)
	return run
}

// wantStart tries a short run of the job "report" in process 1.
func (f *fleet) wantStart(when string, want error) {
	f.t.Helper()
	run, err := gocronlock.NewLocker(f.clusters[1], minGap).Lock(f.t.Context(), "report")
	if !errors.Is(err, want) {
		f.t.Fatalf("%s: Lock() = %v, want %v", when, err, want)
	}
	if err == nil {
		check(f.t, run.Unlock(f.t.Context()))
	}
	time.Sleep(interval) // the gap expires
}

func TestLockerProtectsARunAgainAfterALongPartition(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		run := f.startRun()
		f.cluster.Cut(0)
		time.Sleep(2 * time.Minute)
		f.cluster.Heal()
		time.Sleep(30 * time.Second)
		f.wantStart("during the run", distlock.ErrHeld)
		if err := run.Unlock(t.Context()); !errors.Is(err, distlock.ErrNotHeld) {
			t.Errorf("Unlock() = %v, want ErrNotHeld", err)
		}
		f.wantStart("after the run", nil)
	})
}

func TestLockerBlocksAJobForAMinuteAfterACrashInItsRun(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startRun()
		f.cluster.Kill(0)
		time.Sleep(50 * time.Second)
		f.wantStart("after 50s", distlock.ErrHeld)
		time.Sleep(10 * time.Second)
		f.wantStart("after 65s", nil)
	})
}

func TestLockerDoesNotUndoAForceUnlock(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startRun()
		for _, key := range []string{"report", "report@run@gocron"} {
			check(t, f.clusters[2].ForceUnlock(t.Context(), key))
		}
		time.Sleep(time.Minute)
		f.wantStart("after ForceUnlock", nil)
	})
}

// An operator force-unlocks the name of a job that hangs, as the runbook advises.
func TestLockerStartsAHungJobAgainAfterAForceUnlockOfItsName(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startRun()
		check(t, f.clusters[2].ForceUnlock(t.Context(), "report"))
		time.Sleep(time.Minute + 5*time.Second)
		f.wantStart("after ForceUnlock", nil)
	})
}

// The job may still be running, but an operator has decided that it no longer matters.
func TestLockerDoesNotReacquireARunLockThatWasForceUnlocked(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startRun()
		check(t, f.clusters[2].ForceUnlock(t.Context(), "report@run@gocron"))
		time.Sleep(time.Minute)
		if holders, err := f.clusters[2].Holders(t.Context(), "report@run@gocron"); len(holders) > 0 || err != nil {
			t.Errorf("Holders() = %v, %v, want none", holders, err)
		}
	})
}

// The run has no scheduler, whose later ticks could keep other processes out by claiming the gap.
func TestLockerRenewsARunAfterALostSession(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startRun()
		f.cluster.Cut(0)
		time.Sleep(20 * time.Second)
		f.cluster.Heal()
		for range 20 { // each attempt takes an interval
			f.wantStart("during the run", distlock.ErrHeld)
		}
	})
}

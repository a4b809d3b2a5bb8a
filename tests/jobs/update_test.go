package jobs_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func TestLongRunStartsOverTwiceInARollingUpdate(t *testing.T) {
	withFleet(t, 5, func(f *fleet) {
		s := distlock.Daily(3, 0, time.UTC)
		f.job = func(ctx context.Context, _ int) error { <-ctx.Done(); return ctx.Err() }
		f.runCronInAll(s)
		f.Skip(3 * time.Hour)
		for i := range f.size {
			f.leave(i)
			f.Start(i)
			f.runCron(i, s)
		}
		f.wantTicks(at(3, 0), at(3, 0), at(3, 0))
		if page := f.get("/"); !strings.Contains(page, "cancelled") || strings.Contains(page, "failed") {
			f.t.Errorf("the page is:\n%s", page)
		}
	})
}

func TestInterruptedRunDoesNotWaitForAProcessThatStopsToo(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		s := distlock.Daily(3, 0, time.UTC)
		f.job = func(ctx context.Context, _ int) error { <-ctx.Done(); return ctx.Err() }
		f.Start(1)
		stopOld, stopNew := f.runCron(0, s), f.runCron(1, s)
		f.Skip(3 * time.Hour)
		f.runCron(0, s)
		go stopOld()
		time.Sleep(2 * time.Millisecond)
		stopNew()
		if runs := f.recorded(); len(runs) < 2 || runs[len(runs)-1].process != "m0" {
			f.t.Errorf("the runs are %v, want another one in m0", runs)
		}
	})
}

func TestSingletonThatHasFailedOverIsNotShownAsFailed(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		for i := range 3 {
			go f.Member(i).RunSingleton(f.t.Context(), "mailer", untilCancelled)
			time.Sleep(moment)
		}
		f.Kill(0)
		time.Sleep(12 * time.Second)
		for range 2 { // in its first minute, and later
			if page := f.get("/"); !strings.Contains(page, "recovered") {
				f.t.Errorf("the page is:\n%s", page)
			}
			f.wantNoFinding("job-failing")
			f.Skip(time.Minute)
		}
		for range 2 { // a job that is lost again and again does fail
			f.must(f.Member(2).ForceUnlock(f.t.Context(), "mailer"))
			time.Sleep(time.Second)
		}
		f.wantFinding("job-failing", "2 times in a row")
	})
}

func TestOnlyTheLocksOfRunsCountAsHeld(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		const shards = 3
		f.runCronInAll(distlock.Every(time.Hour))
		for i := range 2 {
			go f.Member(i).RunShards(f.t.Context(), "orders", shards, func(ctx context.Context, _ int) error { return untilCancelled(ctx) })
		}
		f.Skip(time.Hour)
		f.wantRuns(1)
		if now := f.overview().Now; now.Keys != shards || now.Holders != shards {
			f.t.Errorf("the dashboard counts %+v, want %d", now, shards)
		}
		if s, err := f.Member(0).Stats(f.t.Context()); err != nil || s.Keys != shards || s.Holders != shards {
			f.t.Errorf("Stats returned %+v, %v; want %d keys and holders", s, err, shards)
		}
		held := 0.0
		for i := range 2 {
			for _, metric := range f.Member(i).Metrics() {
				if metric.Name == "distlock_locks_held" {
					held += metric.Value
				}
			}
		}
		if held != shards {
			f.t.Errorf("the processes hold %v locks, want %d", held, shards)
		}
		if all, named := f.get("/keys"), f.get("/keys?prefix=report@"); strings.Count(all, `"key"`) != shards || !strings.Contains(named, "report@2000") {
			f.t.Errorf("all keys are %s, and those of the markers %s", all, named)
		}
	})
}

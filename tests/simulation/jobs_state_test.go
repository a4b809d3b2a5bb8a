package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// job returns what m knows about the only job of the cluster.
func job(m *world.Member) distlock.JobInfo {
	m.World.T.Helper()
	all, err := m.Cluster().Jobs(m.World.Until(10 * time.Second))
	if err != nil || len(all) != 1 {
		m.World.Fatalf("Jobs returned %+v, %v; want one job", all, err)
	}
	return all[0]
}

func locksAndRecords(m *world.Member) (all []distlock.LockInfo) {
	m.World.T.Helper()
	for _, prefix := range []string{"", jobs.Prefix} {
		locks, err := m.Cluster().Locks(m.World.Until(10*time.Second), prefix)
		m.World.Succeeds(err)
		all = append(all, locks...)
	}
	return all
}

// wantOnlyRecords checks that all locks are detached entries of the records of jobs.
func wantOnlyRecords(m *world.Member) {
	m.World.T.Helper()
	for _, l := range locksAndRecords(m) {
		if !strings.HasPrefix(l.Key, jobs.Prefix) || !strings.Contains(l.Key, "/state/") || len(l.Waiters) > 0 {
			m.World.Fatalf("left behind: %+v", l)
		}
	}
}

// wantSum checks the sum of a metric over all members and labels.
func wantSum(w *world.World, name string, want float64) {
	w.T.Helper()
	sum, found := 0.0, false
	for _, m := range w.Running() {
		for _, metric := range m.Cluster().Metrics() {
			if metric.Name == "distlock_"+name {
				sum, found = sum+metric.Value, true
			}
		}
	}
	if !found || sum != want {
		w.Errorf("%s is %v (found: %v), want %v", name, sum, found, want)
	}
}

func TestVirtualJobsShowTheRunsOfACronJob(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 3), w.Members[2]
		c.job = func(_ context.Context, r cronRun) error {
			time.Sleep(2 * cronSoon)
			if r.tick.Equal(cronHour(1)) {
				return errors.New("the bank refused")
			}
			return nil
		}
		c.queue(w.Members[:2]...)
		before := job(m)
		isScheduled := before.Key == cronKey && before.Kind == "cron" && before.Next.Equal(cronHour(1))
		if !isScheduled || before.Last != (distlock.JobRun{}) || len(c.markers()) > 0 {
			w.Errorf("before the first run the job is %+v, with the markers %+v", before, c.markers())
		}
		c.wantHours(2*time.Second, 1)
		if j := job(m); !slices.Equal(j.Running, []string{"m0"}) || !j.Next.Equal(cronHour(2)) {
			w.Errorf("during the run the job is %+v", j)
		}
		time.Sleep(2 * cronSoon)
		j := job(m)
		isFirstRun := j.Last.Process == "m0" && j.Last.Tick.Equal(cronHour(1)) && j.Last.Ended.Sub(j.Last.Started) >= 2*cronSoon
		hasFailed := j.Last.Err == "the bank refused" && j.LastOK.IsZero()
		if j.Running != nil || !isFirstRun || !hasFailed {
			w.Errorf("after the failure the job is %+v", j)
		}
		wantSum(w, "cluster_job_failures", 1)
		wantSum(w, "cluster_job_tick_missed", 0)

		c.setClocks(cronHour(3).Add(time.Minute))
		wantSum(w, "cluster_job_tick_missed", 1)
		c.wantHours(cronClockCheck, 1, 3)
		time.Sleep(2 * cronSoon)
		if j := job(m); j.Last.Err != "" || !j.LastOK.Equal(j.Last.Ended) {
			w.Errorf("after the success the job is %+v", j)
		}
		wantSum(w, "cluster_job_failures", 0)
		wantSum(w, "cluster_job_tick_missed", 1)
		wantSum(w, "job_ticks_missed_total", 1)
		wantSum(w, "job_runs_total", 2)
	})
}

func TestVirtualJobMayReturnANilPointerAsItsError(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1), w.Members[0]
		c.job = func(context.Context, cronRun) error { return (*fs.PathError)(nil) }
		w.Succeeds(c.runCron(w.Until(2*time.Second), m))
		if j := job(m); j.Last.Err != "<nil>" {
			w.Errorf("the job is %+v", j)
		}
	})
}

func TestVirtualCronReportsAScheduleThatIsNeverDue(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c := newCronWorld(w, 1)
		c.schedule = scheduleFunc(func(time.Time) time.Time { return time.Time{} })
		w.Succeeds(c.runCron(w.Until(time.Second), w.Members[0]))
		wantSum(w, "cluster_job_never_due", 1)
		time.Sleep(cronSoon) // the log is written in the background
		c.wantLog("never due")
	})
}

func TestVirtualWaitingJobsAreNoWaitingRequests(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, r, m := newCronWorld(w, 3), recordJobs(w), w.Members[1]
		r.queueSingletons(stopsAfter(0), w.Members...)
		c.queue(w.Members...)
		for want := range 2 {
			wantSum(w, "locks_waiting", float64(want))
			wantSum(w, "cluster_waiters", float64(want))
			if s, err := m.Cluster().Stats(w.Until(time.Second)); err != nil || s.Waiters != want {
				w.Errorf("Stats returned %+v, %v; want %d waiters", s, err, want)
			}
			go m.Cluster().Lock(w.T.Context(), singletonKey)
			time.Sleep(cronSoon)
		}
	})
}

func TestVirtualSingletonBehindAnotherLockIsAFinding(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1), w.Members[0]
		wantFinding := func(after time.Duration, want bool) {
			w.T.Helper()
			c.offset.Add(int64(after))
			time.Sleep(2 * time.Second)
			page := httptest.NewRecorder()
			m.Cluster().Handler().ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
			if strings.Contains(page.Body.String(), "is not starting") != want {
				w.Errorf("want the finding: %v; the page is:\n%s", want, page.Body)
			}
		}
		byHand := m.Lock(singletonKey)
		go m.Cluster().RunSingleton(context.Background(), singletonKey, stopsAfter(0))
		wantFinding(0, false)
		wantFinding(2*time.Minute, true)
		w.Unlock(byHand)
		wantFinding(0, false)
		wantFinding(time.Hour, false)
	})
}

func TestVirtualRecordsOfJobsShowOnlyUnderTheirPrefix(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, ctx := startForJobs(w, 1), w.Until(time.Minute)
		events, err := c.Watch(w.Until(time.Second), "")
		w.Succeeds(err)
		w.Succeeds(c.RunSingleton(w.Until(cronSoon), singletonKey, stopsAfter(0)))
		var seen []string
		for e := range events {
			seen = append(seen, fmt.Sprint(e.Type, " ", e.Key))
		}
		if want := []string{"granted " + singletonKey, "released " + singletonKey}; !slices.Equal(seen, want) {
			w.Errorf("the events are %q, want %q", seen, want)
		}
		for prefix, want := range map[string]int{"": 0, "d": 0, jobs.Prefix: 1} {
			if locks, err := c.Locks(ctx, prefix); err != nil || len(locks) != want {
				w.Errorf("Locks(%q) returned %+v, %v; want %d keys", prefix, locks, err, want)
			}
		}
		if s, err := c.Stats(ctx); err != nil || s.Keys != 0 || s.Holders != 0 {
			w.Errorf("Stats returned %+v, %v; want no key and no holder", s, err)
		}
	})
}

func TestVirtualTriggerRunsACronJobOnceAndNeverBesideAnotherRun(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, cluster, ctx := newCronWorld(w, 3), w.Members[2].Cluster(), w.Until(time.Minute)
		c.setClocks(cronHour(0).Add(time.Minute))
		fixture.WantError(w.T, "an unknown job", cluster.TriggerJob(ctx, cronKey), distlock.ErrInvalid, "no job")
		c.job = func(context.Context, cronRun) error { time.Sleep(time.Second); return nil }
		c.queue(w.Members[:2]...)
		wantRuns := func(after time.Duration, want int) {
			w.T.Helper()
			time.Sleep(after)
			if len(c.recorded()) != want {
				w.Fatalf("the runs are %v, want %d", c.recorded(), want)
			}
		}
		byHand := w.Members[2].Lock(cronKey)
		w.Succeeds(cluster.TriggerJob(ctx, cronKey))
		wantRuns(cronSoon, 0)
		w.Unlock(byHand)
		wantRuns(cronSoon, 1)
		w.Succeeds(cluster.TriggerJob(ctx, cronKey))
		w.Succeeds(cluster.TriggerJob(ctx, cronKey))
		wantRuns(cronSoon, 1)
		wantRuns(3*time.Second, 2)
		if j := job(w.Members[2]); !j.Next.Equal(cronHour(1)) || len(c.markers()) > 0 {
			w.Errorf("the triggered runs have changed the ticks: %+v, %+v", j, c.markers())
		}
	})
}

func TestVirtualPausedCronJobSurvivesRestartsAndMakesUpNoTick(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m, ctx := newCronWorld(w, 1, world.OnDisk), w.Members[0], w.Until(time.Minute)
		c.job = endlessCronJob
		c.queue(m)
		c.wantHours(2*time.Second, 1)
		w.Succeeds(m.Cluster().PauseJob(ctx, cronKey))
		time.Sleep(cronSoon)
		paused := job(m)
		isIdle := paused.Running == nil && paused.Next.IsZero()
		if !paused.Paused || !isIdle || !strings.Contains(paused.Last.Err, "paused") {
			w.Errorf("the paused job is %+v", paused)
		}
		fixture.WantError(w.T, "TriggerJob", m.Cluster().TriggerJob(ctx, cronKey), distlock.ErrInvalid, "paused")
		for hour := 2; hour <= 3; hour++ {
			c.terminate(m)
			c.setClocks(cronHour(hour).Add(5 * time.Minute))
			w.Start()
			if hour == 3 { // no process has seen this tick pass
				w.Succeeds(m.Cluster().ResumeJob(ctx, cronKey))
			}
			c.queue(m)
			w.Unlock(m.Lock("ready"))
			c.wantHours(0, 1)
		}
		wantSum(w, "cluster_job_tick_missed", 0)
		c.setClocks(cronHour(4))
		c.wantHours(cronClockCheck, 1, 4)
	})
}

func TestVirtualResumedCronJobRunsItsNextTickAlthoughTheLeadersClockIsAhead(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		var behind atomic.Pointer[world.Member]
		c := newCronWorld(w, 3, func(m *world.Member) {
			correct := m.Hooks.Wall
			m.Hooks.Wall = func() time.Time {
				if behind.Load() == m {
					return correct().Add(-2 * time.Minute)
				}
				return correct()
			}
		})
		m, ctx := w.Others(w.Leader())[0], w.Until(time.Minute)
		behind.Store(m)
		c.queue(m)
		w.Succeeds(m.Cluster().PauseJob(ctx, cronKey))
		c.setClocks(cronHour(1).Add(2*time.Minute - time.Second))
		w.Succeeds(m.Cluster().ResumeJob(ctx, cronKey))
		c.wantHours(2*time.Second, 1)
	})
}

func TestVirtualPauseCancelsSingletonsAndShardsEverywhere(t *testing.T) {
	for key, n := range map[string]int{singletonKey: 1, shardsKey: 4} {
		t.Run(key, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				startForJobs(w, 3)
				r, m, ctx := recordJobs(w), w.Members[2], w.Until(time.Minute)
				if n == 1 {
					r.queueSingletons(stopsAfter(0), w.Members[:2]...)
				} else {
					r.spread(n, stopsAfter(0), w.Members[:2]...)
				}
				wantRuns := func(all, active int) {
					w.T.Helper()
					time.Sleep(world.EvenWithin)
					j := job(m)
					runsMatch := len(r.all()) == all && len(r.active()) == active
					stateMatches := j.Paused == (active == 0) && (j.Running == nil) == j.Paused
					if !runsMatch || !stateMatches || j.Last.Err != "" {
						w.Fatalf("%d of %d runs are active, want %d of %d; the job is %+v", len(r.active()), len(r.all()), active, all, j)
					}
				}
				fixture.WantError(w.T, "TriggerJob", m.Cluster().TriggerJob(ctx, key), distlock.ErrInvalid, "only a cron job")
				w.Succeeds(m.Cluster().ResumeJob(ctx, key))
				wantRuns(n, n)
				w.Succeeds(m.Cluster().PauseJob(ctx, key))
				w.Succeeds(m.Cluster().ResumeJob(ctx, key))
				wantRuns(2*n, n)
				w.Succeeds(m.Cluster().PauseJob(ctx, key))
				wantRuns(2*n, 0)
				w.Succeeds(w.Members[0].Leave(ctx))
				wantRuns(2*n, 0)
				w.Succeeds(m.Cluster().ResumeJob(ctx, key))
				wantRuns(3*n, n)
			})
		})
	}
}

// A supervisor restarts each process at once, which proves the death of its session.
func TestVirtualJobThatKillsItsProcessWaitsLongerEachTime(t *testing.T) {
	for kind, run := range map[string]func(*distlock.Cluster, func(context.Context) error) error{
		"singleton": func(c *distlock.Cluster, job func(context.Context) error) error {
			return c.RunSingleton(context.Background(), "bad", job)
		},
		"cron": func(c *distlock.Cluster, job func(context.Context) error) error {
			return c.RunCron(context.Background(), "bad", distlock.Every(time.Second), func(ctx context.Context, _ time.Time) error { return job(ctx) })
		},
		"shards": func(c *distlock.Cluster, job func(context.Context) error) error {
			return c.RunShards(context.Background(), "bad", 1, func(ctx context.Context, _ int) error { return job(ctx) })
		},
	} {
		t.Run(kind, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				startForJobs(w, 3, world.AcceptsLongLocks, world.Restarts)
				kept, err := w.Members[0].Cluster().Lock(w.Until(time.Minute), "kept", distlock.Detached(time.Hour))
				w.Succeeds(err)
				started := make(chan *world.Member, 1)
				call := func(m *world.Member) {
					go run(m.Cluster(), func(ctx context.Context) error { started <- m; <-ctx.Done(); return nil })
				}
				for _, m := range w.Members {
					call(m)
				}
				m := <-started
				for _, pause := range []time.Duration{time.Second, 4 * time.Second} {
					died := time.Now()
					m.Crash()
					w.Start()
					call(m)
					select {
					case m = <-started:
						w.WantBetween("the pause", time.Since(died), pause, pause+4*time.Second)
					case <-time.After(time.Minute):
						w.Fatalf("the job does not start again")
					}
				}
				if j := job(m); !strings.Contains(j.Last.Err, "died") {
					w.Errorf("the job is %+v", j)
				}
				if err := m.Cluster().CheckFence(w.Until(time.Second), "kept", kept.Fence()); err != nil {
					w.Errorf("the cluster has lost its state: %v", err)
				}
			})
		})
	}
}

func TestVirtualChangedScheduleRunsNoTickFromBeforeTheChange(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1), w.Members[0]
		c.schedule = distlock.Daily(1, 0, time.UTC)
		w.Succeeds(c.runCron(w.Until(2*time.Second), m))
		c.setClocks(cronHour(3))
		c.schedule = distlock.Daily(2, 0, time.UTC)
		c.queue(m)
		c.wantHours(0, 1)
		c.setClocks(cronHour(26))
		c.wantHours(cronClockCheck, 1, 26)
	})
}

func TestVirtualIntervalSurvivesRestartsThatLoseTheRecord(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1, world.Restarts), w.Members[0]
		c.schedule = scheduleFunc(func(t time.Time) time.Time { return t.Add(time.Hour).Truncate(time.Second) })
		for hour := 1; hour <= 2; hour++ {
			c.setClocks(cronHour(hour).Add(-time.Second))
			c.queue(m)
			c.wantHours(2*time.Second, cronHoursUpTo(hour)...)
			c.terminate(m)
			w.Start()
			w.Unlock(m.Lock("ready"))
		}
	})
}

// A tick is marked, without a record, while the scheduler waits for the key.
func TestVirtualCronRepeatsNoTickOfAProcessWithoutRecords(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1, world.AcceptsLongLocks), w.Members[0]
		key := m.Lock(cronKey)
		c.queue(m)
		time.Sleep(2 * time.Second)
		_, err := m.Cluster().Lock(w.Until(time.Second), cronKey+"@"+cronHour(1).Format(time.RFC3339Nano), distlock.Detached(time.Hour))
		w.Succeeds(err)
		w.Unlock(key)
		c.wantHours(0)
		c.setClocks(cronHour(2))
		c.wantHours(cronClockCheck, 2)
	})
}

// While the scheduler waits for the key, the previous marker is removed, as after a run, or the new
// one, as after an interruption.
func TestVirtualCronFinishesATickThatAProcessWithoutRecordsGivesBack(t *testing.T) {
	for removed, want := range [][]int{nil, {1}} {
		t.Run(fmt.Sprint("without marker ", removed), func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				c, m := newCronWorld(w, 1, world.AcceptsLongLocks), w.Members[0]
				c.setClocks(cronHour(1).Add(time.Minute))
				key := m.Lock(cronKey)
				for hour := range 2 {
					_, err := m.Cluster().Lock(w.Until(time.Second), cronKey+"@"+cronHour(hour).Format(time.RFC3339Nano), distlock.Detached(time.Hour))
					w.Succeeds(err)
				}
				c.queue(m)
				c.force(c.markers()[removed].Key)
				w.Unlock(key)
				time.Sleep(cronClockCheck)
				c.wantHours(0, want...)
			})
		})
	}
}

func TestVirtualCronRepeatsNoCrashedRunWhenItsMarkerExpires(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := newCronWorld(w, 1, world.OnDisk), w.Members[0]
		c.schedule = scheduleFunc(func(t time.Time) time.Time {
			if t.Before(cronHour(1)) {
				return cronHour(1)
			}
			return cronHour(31 * 24)
		})
		c.job = endlessCronJob
		c.queue(m)
		c.wantHours(2*time.Second, 1)
		m.Crash()
		c.setClocks(cronHour(29 * 24))
		w.Start()
		c.queue(m)
		w.Within(20*time.Second, "the job waits for its next tick", func() bool { return job(m).Running == nil })
		time.Sleep(cronClockCheck)
		c.force(c.markers()[0].Key)
		time.Sleep(cronClockCheck)
		c.wantHours(0, 1)
	})
}

func TestVirtualSingletonGoesToTheNewestProcess(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 4)
		r, ms := recordJobs(w), w.Members
		r.queueSingletons(stopsAfter(0), ms...)
		update := func(m *world.Member) {
			w.Succeeds(m.Leave(w.Until(10 * time.Second)))
			w.StartVoters(3)
			r.singleton(context.Background(), m, stopsAfter(0))
			time.Sleep(handOverWithin)
		}
		for _, i := range []int{1, 2, 0, 3} {
			update(ms[i])
		}
		r.started(1, ms[2])
		r.wantStarts(2)
		for run, i := range []int{3, 0, 1} { // each time the newest of the others
			w.Succeeds(r.all()[run+1].m.Leave(w.Until(10 * time.Second)))
			r.started(run+2, ms[i])
		}
	})
}

func TestVirtualShardsOfSmallKeysSpreadEvenly(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 5)
		var running [5]atomic.Int32
		var starts atomic.Int32
		for i, m := range w.Members {
			for topic := range 10 {
				go m.Cluster().RunShards(context.Background(), fmt.Sprint("topic", topic), 2, func(ctx context.Context, _ int) error {
					starts.Add(1)
					running[i].Add(1)
					defer running[i].Add(-1)
					return stopsAfter(0)(ctx)
				})
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(2 * world.EvenWithin)
		before := starts.Load()
		time.Sleep(world.EvenWithin)
		for i := range running {
			if n := running[i].Load(); n != 4 || starts.Load() != before {
				w.Errorf("m%d runs %d shards after %d and then %d starts, want 4 and no more moves", i, n, before, starts.Load())
			}
		}
		w.T.Logf("%d starts", before)
	})
}

// A program may run a singleton for each of its rooms or tasks.
func TestVirtualCancelledSingletonsLeaveNoRecords(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c := startForJobs(w, 1)
		for key, result := range map[string]error{"room/1": nil, "room/2": context.Canceled, "failed": errors.New("no mail")} {
			ctx, cancel := context.WithCancel(context.Background())
			w.Succeeds(c.RunSingleton(ctx, key, func(context.Context) error { cancel(); return result }))
		}
		time.Sleep(4 * time.Minute)
		if all, err := c.Jobs(w.Until(time.Second)); err != nil || len(all) != 1 || all[0].Key != "failed" {
			w.Errorf("Jobs returns %+v, %v; want only the failed one", all, err)
		}
	})
}

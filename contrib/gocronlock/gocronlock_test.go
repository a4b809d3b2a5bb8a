package gocronlock_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

const (
	interval = 5 * time.Second
	minGap   = interval * 4 / 5
	skew     = 100 * time.Millisecond // each process reaches a tick this much after the previous one
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fleet is three processes in virtual time. Each has a real gocron scheduler with the same job.
type fleet struct {
	t        *testing.T
	cluster  *distlocktest.Cluster
	clusters [3]*distlock.Cluster
	began    time.Time // the time of tick 0, which does not run

	mu   sync.Mutex // guards runs
	runs []run
}

type run struct{ tick, process int }

func newFleet(t *testing.T, change ...func(int, *distlock.Config)) *fleet {
	f := &fleet{t: t, cluster: distlocktest.New(t, 3, change...)}
	for i := range f.clusters {
		f.clusters[i] = f.cluster.Member(i)
	}
	return f
}

// schedule starts the schedulers, with a job that takes the given time.
func (f *fleet) schedule(takes time.Duration, option func(*distlock.Cluster) gocron.SchedulerOption) {
	f.began = time.Now()
	for i, c := range f.clusters {
		s, err := gocron.NewScheduler(option(c))
		check(f.t, err)
		f.t.Cleanup(func() { check(f.t, s.Shutdown()) })
		_, err = s.NewJob(gocron.DurationJob(interval), gocron.NewTask(func() {
			f.mu.Lock()
			f.runs = append(f.runs, run{int(time.Since(f.began) / interval), i})
			f.mu.Unlock()
			time.Sleep(takes)
		}), gocron.WithName("report"))
		check(f.t, err)
		s.Start()
		time.Sleep(skew)
	}
}

// wantRuns waits until all processes have passed tick, and checks the runs so far.
func (f *fleet) wantRuns(tick int, want []run) {
	f.t.Helper()
	time.Sleep(time.Until(f.began.Add(time.Duration(tick)*interval + 5*skew)))
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.runs, want) {
		f.t.Fatalf("the runs are %+v, want %+v", f.runs, want)
	}
}

func withLocker(c *distlock.Cluster) gocron.SchedulerOption {
	return gocron.WithDistributedLocker(gocronlock.NewLocker(c, minGap))
}

func TestLockerRunsAShortJobOncePerTick(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.schedule(0, withLocker)
		f.wantRuns(5, []run{{1, 0}, {2, 0}, {3, 0}, {4, 0}, {5, 0}})
	})
}

func TestLockerGoesOnWhenDetachedLocksFillTheState(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t, func(_ int, cfg *distlock.Config) { cfg.MaxState = 1 << 20 })
		for key := "mail"; ; key += "+" {
			_, err := f.clusters[0].Lock(t.Context(), key, distlock.Detached(time.Hour), distlock.Value(make([]byte, 4096)))
			if errors.Is(err, distlock.ErrLimit) {
				break
			}
			check(t, err)
		}
		f.schedule(0, withLocker)
		f.wantRuns(3, []run{{1, 0}, {2, 0}, {3, 0}})
	})
}

func TestLockerSkipsTicksWhileTheJobRuns(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.schedule(interval*3/2, withLocker)
		f.wantRuns(5, []run{{1, 0}, {3, 0}, {5, 0}})
	})
}

func TestLockerKeepsTheGapAndMovesTheJobAfterLeave(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.schedule(0, withLocker)
		f.wantRuns(1, []run{{1, 0}})
		check(t, f.clusters[0].Leave(t.Context()))
		if l, err := gocronlock.NewLocker(f.clusters[1], minGap).Lock(t.Context(), "report"); l != nil || !errors.Is(err, distlock.ErrHeld) {
			t.Errorf("Lock within the gap returned %v, %v; want ErrHeld", l, err)
		}
		f.wantRuns(3, []run{{1, 0}, {2, 1}, {3, 1}})
	})
}

// counter counts the runs of each job.
type counter struct {
	mu   sync.Mutex // guards runs
	runs map[string]int
}

func (c *counter) run(job string) {
	c.mu.Lock()
	c.runs[job]++
	c.mu.Unlock()
	time.Sleep(time.Second / 2)
}

func (c *counter) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.runs)
}

func (c *counter) want(t *testing.T, want map[string]int) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(c.runs, want) {
		t.Fatalf("the runs are %v, want %v", c.runs, want)
	}
}

// jittery asks a few milliseconds late, so that another process is first at each tick.
type jittery struct{ gocron.Locker }

func (j jittery) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	time.Sleep(rand.N(10 * time.Millisecond))
	return j.Locker.Lock(ctx, key)
}

// scheduleAll starts a scheduler in each process, with jobs that share a function and have no name.
// It returns one second after a full ten seconds.
func (f *fleet) scheduleAll(gap time.Duration, specs map[string]string) *counter {
	c := &counter{runs: map[string]int{}}
	time.Sleep(time.Until(distlock.Every(10 * time.Second).Next(time.Now()).Add(time.Second)))
	for _, cluster := range f.clusters {
		s, err := gocron.NewScheduler(gocron.WithDistributedLocker(jittery{gocronlock.NewLocker(cluster, gap)}))
		check(f.t, err)
		f.t.Cleanup(func() { check(f.t, s.Shutdown()) })
		for job, seconds := range specs {
			_, err = s.NewJob(gocron.CronJob(seconds+" * * * * *", true), gocron.NewTask(c.run, job))
			check(f.t, err)
		}
		s.Start()
	}
	return c
}

func TestLockerRunsEachJobOfOneFunctionOncePerTick(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := newFleet(t).scheduleAll(8*time.Second, map[string]string{"a": "2/10", "with a": "2/10", "later": "5/10"})
		time.Sleep(30 * time.Second)
		c.want(t, map[string]int{"a": 3, "with a": 3, "later": 3})
	})
}

func TestLockerRunsJobsOfOneFunctionWithShorterIntervals(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.scheduleAll(48*time.Minute, map[string]string{"a": "*/2", "b": "*/2", "slow": "*/10"})
		time.Sleep(100 * time.Second)
		c.want(t, map[string]int{"a": 50, "b": 50, "slow": 10})
		check(t, f.clusters[0].Leave(t.Context()))
		check(t, f.clusters[1].Leave(t.Context()))
		time.Sleep(4 * time.Second) // two ticks may be missed
		c.reset()
		time.Sleep(10 * time.Second)
		c.want(t, map[string]int{"a": 5, "b": 5, "slow": 1})
	})
}

func TestLockerRunsAJobWithAShorterIntervalAlsoAfterLeave(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.scheduleAll(48*time.Minute, map[string]string{"outbox": "*/2"})
		time.Sleep(20 * time.Second)
		c.want(t, map[string]int{"outbox": 10})
		check(t, f.clusters[0].Leave(t.Context()))
		check(t, f.clusters[1].Leave(t.Context()))
		time.Sleep(2 * time.Second) // one tick may be missed
		c.reset()
		time.Sleep(10 * time.Second)
		c.want(t, map[string]int{"outbox": 5})
	})
}

func TestLockerRunsEachTickOnceAroundAnOutage(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.scheduleAll(8*time.Second, map[string]string{"report": "*/10"})
		f.cluster.Cut((f.cluster.Leader() + 1) % 3)
		time.Sleep(17*time.Second + time.Second/2) // the gap of the first tick is over
		f.cluster.Heal()
		time.Sleep(13 * time.Second)
		c.want(t, map[string]int{"report": 3})
	})
}

func TestLockerDoesNotRetryAnArgumentAboveItsLimit(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 1).Member(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		longestName := strings.Repeat("n", 1012)
		for name, gap := range map[string]time.Duration{"report": 31 * 24 * time.Hour, longestName + "n": time.Hour} {
			if _, err := gocronlock.NewLocker(cluster, gap).Lock(ctx, name); !errors.Is(err, distlock.ErrLimit) || ctx.Err() != nil {
				t.Errorf("got %v, want ErrLimit at once", err)
			}
		}
		_, err := gocronlock.NewLocker(cluster, 30*24*time.Hour).Lock(ctx, longestName)
		check(t, err)
	})
}

// The cuts fall between all commits of a start. The process has the only scheduler, so it must run
// the job when it is back.
func TestLockerOutlastsALostSession(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.SessionTTL = 2 * time.Second })
		for delay := time.Duration(0); delay < 5*time.Millisecond; delay += 300 * time.Microsecond {
			follower := (c.Leader() + 1) % 3
			result := make(chan error, 1)
			go func() {
				_, err := gocronlock.NewLocker(c.Member(follower), time.Hour).Lock(t.Context(), delay.String())
				result <- err
			}()
			time.Sleep(delay)
			c.Cut(follower)
			time.Sleep(3 * time.Second)
			c.Heal()
			if err := <-result; err != nil {
				t.Errorf("after a cut at %v: %v", delay, err)
			}
			check(t, c.Member(follower).WaitReady(t.Context()))
		}
	})
}

package distlocktest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// jobFleet is a cluster in which each process runs the same jobs. It has a witness, because each
// beat carries the state of the jobs.
type jobFleet struct {
	*distlocktest.Cluster
	t         testing.TB
	processes int
	shards    []atomic.Int64 // by process: the shards that it runs now
}

func newJobFleet(t testing.TB, processes int) *jobFleet {
	witness := distlocktest.NewWitness()
	c := distlocktest.New(t, processes, func(_ int, cfg *distlock.Config) {
		cfg.Logger = nil
		cfg.Witness = witness
		cfg.SessionTTL = 10 * time.Second
	})
	return &jobFleet{Cluster: c, t: t, processes: processes, shards: make([]atomic.Int64, processes)}
}

// start calls run for each job in each process. No call may fail.
func (f *jobFleet) start(jobs int, run func(ctx context.Context, process int, key string) error) {
	var calls sync.WaitGroup
	f.t.Cleanup(calls.Wait)
	ctx := f.t.Context()
	for process := range f.processes {
		for job := range jobs {
			calls.Go(func() {
				if err := run(ctx, process, fmt.Sprintf("tenant/%08d", job)); err != nil {
					f.t.Error(err)
				}
			})
		}
	}
}

func (f *jobFleet) startDaily(jobs int) { f.startDailyWithin(jobs, time.Nanosecond) }

// startDailyWithin starts each job in each process at a random moment of a period.
func (f *jobFleet) startDailyWithin(jobs int, period time.Duration) {
	schedule := distlock.Daily((time.Now().UTC().Hour()+12)%24, 0, time.UTC)
	f.start(jobs, func(ctx context.Context, process int, key string) error {
		time.Sleep(rand.N(period))
		return f.Member(process).RunCron(ctx, key, schedule, func(context.Context, time.Time) error { return nil })
	})
	time.Sleep(period)
	f.awaitRest()
}

func (f *jobFleet) startShards(jobs, shards int) {
	f.start(jobs, func(ctx context.Context, process int, key string) error {
		return f.Member(process).RunShards(ctx, key, shards, func(ctx context.Context, _ int) error {
			f.shards[process].Add(1)
			defer f.shards[process].Add(-1)
			<-ctx.Done()
			return nil
		})
	})
	f.awaitRest()
}

// awaitRest returns when the cluster has granted nothing for three seconds.
func (f *jobFleet) awaitRest() {
	for last := uint64(0); ; {
		time.Sleep(3 * time.Second)
		stats, err := f.Member(f.Leader()).Stats(f.t.Context())
		if err != nil {
			f.t.Fatal(err)
		}
		if stats.Grants == last {
			return
		}
		last = stats.Grants
	}
}

// loseLeader lets the leader leave, so that all jobs lose a member, and all watches their stream.
func (f *jobFleet) loseLeader() {
	if err := f.Member(f.Leader()).Leave(within(f.t, time.Minute)); err != nil {
		f.t.Fatal(err)
	}
	f.processes--
	f.awaitRest()
}

// wantShards checks that so many shards run, and that no process has more than its share.
func (f *jobFleet) wantShards(want int) {
	f.t.Helper()
	all, most := 0, 0
	for i := range f.shards {
		n := int(f.shards[i].Load())
		all += n
		most = max(most, n)
	}
	if share := (want + f.processes - 1) / f.processes; all != want || most > share {
		f.t.Errorf("%d shards run, and %d in one process; want %d and %d", all, most, want, share)
	}
}

// mebibytes returns what all processes together allocate during step.
func (*jobFleet) mebibytes(step func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	step()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc-before.TotalAlloc) / (1 << 20)
}

func (f *jobFleet) idleMinute() float64 { return f.mebibytes(func() { time.Sleep(time.Minute) }) }

func (f *jobFleet) get(process int, path string) {
	answer := httptest.NewRecorder()
	f.Member(process).Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
	if answer.Code != http.StatusOK {
		f.t.Fatalf("%s has the status %d: %s", path, answer.Code, answer.Body)
	}
}

func TestIdleJobsCostLessThanTheirCluster(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newJobFleet(t, 5)
		without := f.idleMinute()
		f.startDaily(200)
		// These are a fifth of the jobs that may double the cost.
		if with := f.idleMinute(); with > 1.2*without {
			t.Errorf("an idle minute allocates %.1f MiB, and %.1f MiB without jobs", with, without)
		}
	})
}

// The ten minutes include the updates of the jobs' timers, and a renewal of each subscription.
func TestIdleJobsThatStartedApartShareTheirUpkeep(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newJobFleet(t, 2)
		without := f.idleMinute()
		f.startDailyWithin(200, 20*time.Second)
		with := f.mebibytes(func() { time.Sleep(10 * time.Minute) }) / 10
		if with > 1.4*without {
			t.Errorf("an idle minute allocates %.1f MiB, and %.1f MiB without jobs", with, without)
		}
	})
}

func TestScrapeAllocatesTheSameInALargerFleet(t *testing.T) {
	scrape := func(processes int) (cost float64) {
		virtualtime.Test(t, func(t *testing.T) {
			f := newJobFleet(t, processes)
			f.startDaily(50)
			leader := f.Leader()
			cost = f.mebibytes(func() { f.get(leader, "/metrics") })
		})
		return cost
	}
	if small, large := scrape(2), scrape(8); large > 1.2*small {
		t.Errorf("a scrape allocates %.2f MiB with 2 processes, and %.2f MiB with 8", small, large)
	}
}

// The calls exceed the bounds of Watch, both in a process and in the cluster.
func TestManyShardedJobsRun(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const jobs = 260
		f := newJobFleet(t, 4)
		f.startShards(jobs, 1)
		f.wantShards(jobs)
		f.loseLeader()
		f.wantShards(jobs)
	})
}

func BenchmarkCostOfAScrape(b *testing.B) {
	for _, size := range []struct{ jobs, processes int }{{200, 3}, {200, 30}, {2000, 3}} {
		b.Run(fmt.Sprintf("jobs=%d/processes=%d", size.jobs, size.processes), func(b *testing.B) {
			f := newJobFleet(b, size.processes)
			f.startDaily(size.jobs)
			leader := f.Leader()
			b.ReportAllocs()
			for b.Loop() {
				f.get(leader, "/metrics")
			}
		})
	}
}

//go:build long || slowbuild

package jobcuts_test

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// job records its runs. As a cron job, it is due at its ticks and then once a day.
type job struct {
	run        *run
	key        string
	ticks      []time.Time
	retryAfter time.Duration // if set, the first run fails and asks for a retry

	mu    sync.Mutex  // guards calls
	calls []time.Time // the tick of each run
}

func (r *run) newJob(key string, dueAfter ...time.Duration) *job {
	j := &job{run: r, key: key}
	for _, d := range dueAfter {
		j.ticks = append(j.ticks, time.Now().Add(d).UTC())
	}
	return j
}

func (j *job) Next(after time.Time) time.Time {
	if i := slices.IndexFunc(j.ticks, after.Before); i >= 0 {
		return j.ticks[i]
	}
	const day = 24 * time.Hour
	return after.Truncate(day).Add(day)
}

// record notes a run, and returns its number, counted from 1.
func (j *job) record(tick time.Time) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.calls = append(j.calls, tick)
	return len(j.calls)
}

// runs returns how often the job has been called.
func (j *job) runs() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.calls)
}

func (j *job) runAsCron(members ...*world.Member) (stop func()) {
	return j.start(members, func(ctx context.Context, c *distlock.Cluster) error {
		return c.RunCron(ctx, j.key, j, func(_ context.Context, tick time.Time) error {
			if j.record(tick) == 1 && j.retryAfter > 0 {
				return distlock.RetryAfter(j.retryAfter, io.EOF)
			}
			return nil
		})
	})
}

func (j *job) runAsSingleton(members ...*world.Member) (stop func()) {
	return j.start(members, func(ctx context.Context, c *distlock.Cluster) error {
		return c.RunSingleton(ctx, j.key, func(ctx context.Context) error {
			j.record(time.Time{})
			<-ctx.Done()
			return ctx.Err()
		})
	})
}

// start makes the call in each member, and waits until they have all queued for the job.
func (j *job) start(members []*world.Member, call func(context.Context, *distlock.Cluster) error) (stop func()) {
	ctx, cancel := context.WithCancel(j.run.T.Context())
	for _, m := range members {
		c := m.Cluster()
		go func() { _ = call(ctx, c) }() // fails if the process crashes
	}
	time.Sleep(100 * time.Millisecond)
	return func() {
		cancel()
		time.Sleep(time.Second)
	}
}

// info returns what Jobs says about the job.
func (j *job) info() distlock.JobInfo {
	r := j.run
	all, err := r.unharmed()[0].Cluster().Jobs(r.Until(time.Minute))
	r.Succeeds(err)
	for _, info := range all {
		if info.Key == j.key {
			return info
		}
	}
	return distlock.JobInfo{}
}

// command is PauseJob, ResumeJob or TriggerJob.
type command func(*distlock.Cluster, context.Context, string) error

var (
	pause   command = (*distlock.Cluster).PauseJob
	resume  command = (*distlock.Cluster).ResumeJob
	trigger command = (*distlock.Cluster).TriggerJob
)

// begin starts a command that the fault may hit.
func (j *job) begin(m *world.Member, do command) <-chan error {
	result, c, ctx := make(chan error, 1), m.Cluster(), j.run.Until(time.Minute)
	go func() { result <- do(c, ctx, j.key) }()
	return result
}

// confirm repeats a pause or a resume until it succeeds, as their doc comments advise. It may fail
// once, because an election can cost any process its session.
func (j *job) confirm(do command) {
	m := j.run.unharmed()[0]
	if <-j.begin(m, do) != nil {
		j.run.Succeeds(<-j.begin(m, do))
	}
}

// wantPaused checks both what Jobs reports and whether the singleton runs.
func (j *job) wantPaused(want bool) {
	j.run.T.Helper()
	if info := j.info(); info.Paused != want || (len(info.Running) == 0) != want {
		j.run.Errorf("%s: got Paused %t and Running %v, want Paused %t", j.key, info.Paused, info.Running, want)
	}
}

// wantRuns checks that the job ran as often as it should. One run fewer is allowed if Jobs reports
// a failure, because a fault may hit a process that has just claimed a run.
func (j *job) wantRuns(want int) {
	j.run.T.Helper()
	got, report := j.runs(), j.info().Last.Err
	if got != want && (got != want-1 || report == "") {
		j.run.Errorf("%s: got %d runs and the error %q, want %d runs", j.key, got, report, want)
	}
}

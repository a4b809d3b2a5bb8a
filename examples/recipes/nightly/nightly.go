// Package nightly runs scheduled work that must complete, such as a billing run.
//
// RunCron alone doesn't repeat a run whose process crashes, and misses a tick that comes due during
// a takeover. This recipe relies on a record in your own database instead. Every three minutes, it
// checks whether the work that is due has been recorded as done, and starts it otherwise. Seed that
// record before the first start.
//
// The cluster can't tell a crash from a partition or a pause, so a repeated run can overlap with
// the old one. The work must therefore be idempotent, and write through a guard.
//
// The check and the work are separate jobs, so that a long run doesn't make the check miss ticks,
// which would fire an alert. Failed work fires the usual alert until a run succeeds. Work that
// crashes its process is repeated too, so pause its job until you have fixed the cause.
package nightly

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock"
)

// checkInterval is shorter than the five minutes after which a job's alerts fire, so a single
// failed or missed check doesn't fire one.
const checkInterval = 3 * time.Minute

// Work is your task and its record. Do and MarkDone can pass distlock.LockFrom(ctx) to a guard.
type Work interface {
	// LastDone returns the latest time that was passed to MarkDone. Before your first deployment,
	// store the time after which the schedule should begin.
	LastDone(ctx context.Context) (time.Time, error)
	// Do performs the work that came due at the given time. An earlier call may have done some or all
	// of it.
	Do(ctx context.Context, due time.Time) error
	// MarkDone records that Do has succeeded.
	MarkDone(ctx context.Context, due time.Time) error
}

// Job runs Work for each time in Schedule. After a long outage, it makes up for all of them, in
// order. All fields are required.
type Job struct {
	Key      string            // the work's job; the check is named Key+"-check"
	Schedule distlock.Schedule // such as distlock.Daily(3, 0, time.UTC)
	Timeout  time.Duration     // a call to Do that takes longer is cancelled and repeated
	Work     Work
}

// Run blocks until ctx is cancelled or the process leaves. Call it in every process. Its errors are
// those of Cluster.RunCron.
func (j Job) Run(ctx context.Context, cluster *distlock.Cluster) error {
	if j.Schedule == nil || j.Timeout <= 0 || j.Work == nil {
		return errors.New("nightly: the job needs a Schedule, a Timeout and Work")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error)
	go func() { results <- cluster.RunCron(ctx, j.Key, distlock.Manual(), j.catchUp) }()
	go func() {
		results <- cluster.RunCron(ctx, j.Key+"-check", distlock.Every(checkInterval), func(ctx context.Context, now time.Time) error {
			return j.check(ctx, cluster, now)
		})
	}()
	err := <-results
	if err != nil { // otherwise both are stopping, and Leave may be giving the work time to finish
		cancel()
	}
	return errors.Join(err, <-results)
}

// check triggers the work if it is due, unless it is already running or paused.
func (j Job) check(ctx context.Context, cluster *distlock.Cluster, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	due, err := j.firstUnfinished(ctx)
	if err != nil || !hasCome(due, now) {
		return err
	}
	jobs, err := cluster.Jobs(ctx)
	if err != nil {
		return err
	}
	isRunningOrPaused := slices.ContainsFunc(jobs, func(job distlock.JobInfo) bool {
		return job.Key == j.Key && (len(job.Running) > 0 || job.Paused)
	})
	if isRunningOrPaused {
		return nil
	}
	return cluster.TriggerJob(ctx, j.Key)
}

// catchUp does all the work that is due. It reads the record again under the job's lock, because
// another run may have finished since the check.
func (j Job) catchUp(ctx context.Context, now time.Time) error {
	// Unlike a context's deadline, the lock's expiry also lets another process replace a hung run.
	lock := distlock.LockFrom(ctx)
	if err := lock.Extend(ctx, j.Timeout); err != nil {
		return err
	}
	due, err := j.firstUnfinished(ctx)
	if err != nil {
		return err
	}
	for ; hasCome(due, now); due = j.Schedule.Next(due.UTC()) {
		if err := j.Work.Do(ctx, due); err != nil {
			return err
		}
		if err := j.Work.MarkDone(ctx, due); err != nil {
			return err
		}
		if err := lock.Extend(ctx, j.Timeout); err != nil {
			return err
		}
	}
	return nil
}

// firstUnfinished returns the first time in the schedule that isn't recorded as done.
func (j Job) firstUnfinished(ctx context.Context) (time.Time, error) {
	last, err := j.Work.LastDone(ctx)
	if err != nil {
		return time.Time{}, err
	}
	if last.IsZero() { // catching up would begin in the year 1
		return time.Time{}, errors.New("nightly: LastDone returned the zero time; store the time after which the schedule should begin")
	}
	return j.Schedule.Next(last.UTC()), nil
}

// hasCome reports whether due has arrived. It is the zero time if the schedule has ended.
func hasCome(due, now time.Time) bool { return !due.IsZero() && !due.After(now) }

package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// This file has the actions of an operator.

const (
	// startPatience is how long an action waits for its job to appear. The goroutine of "go RunCron"
	// may not have run yet, and a process of release v0.2.0 shows itself only while it has the turn.
	startPatience = 300 * time.Millisecond
	// minStartPoll is the shortest pause between two reads of that wait. Each read costs a commit.
	minStartPoll = 25 * time.Millisecond

	// triggerPatience is how long a trigger outlasts the last process of its job. That is enough for
	// a restart, and keeps a later release from running a request that everybody has forgotten.
	// distlock.Cluster.TriggerJob promises this value.
	triggerPatience = 10 * time.Minute
	// triggerRefresh is how often the holder writes the state while a trigger waits. The age of the
	// state then tells for how long the job has had no process.
	triggerRefresh = triggerPatience / 2
)

// ErrUnknown says that no job has the key. It matches base.ErrInvalid.
var ErrUnknown = fmt.Errorf("%w key: no job has it", base.ErrInvalid)

// List returns the jobs of the cluster. The read of each job is linearizable, and is retried until
// ctx ends.
func (r *Runner) List(ctx context.Context) ([]Info, error) { return r.Reader.ListJobs(ctx, r.wall()) }

// awaitJob reads the record until it satisfies isReady. It gives up after startPatience, unless a
// call of this process is about to write the record.
func (s store) awaitJob(ctx context.Context, isReady func(record) bool) (record, error) {
	for began := time.Now(); ; {
		mayAppear := s.isStarting(s.key) || time.Since(began) < startPatience // before the read
		rec, err := s.read(ctx, "")
		if err != nil || isReady(rec) || !mayAppear {
			return rec, err
		}
		sleep(ctx, max(minStartPoll, time.Since(began)/10))
		if ctx.Err() != nil {
			return nil, fmt.Errorf("no process of the job has started yet: %w", ctx.Err())
		}
	}
}

// control calls change with the record of a job that exists, and then notifies its listeners.
// isReady reports whether the record is worth no further wait.
func (r *Runner) control(ctx context.Context, verb, key string, isReady func(record) bool, change func(store, record) error) error {
	s := r.store(key, "", 0)
	defer s.cleanups.Wait()
	rec, err := s.awaitJob(ctx, isReady)
	switch {
	case err != nil:
	case !rec.exists():
		err = ErrUnknown
	default:
		s.header = rec[len(rec)-1].header
		err = change(s, rec)
		if err == nil {
			err = s.notifyListeners(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("%s job %q: %w", verb, key, err)
	}
	return nil
}

// Trigger implements distlock.Cluster.TriggerJob.
func (r *Runner) Trigger(ctx context.Context, key string) error {
	return r.control(ctx, "trigger", key, record.hasProcess, func(s store, rec record) error {
		switch {
		case s.header.Kind != Cron:
			return fmt.Errorf("%w kind %q: only a cron job can be triggered", base.ErrInvalid, s.header.Kind)
		case rec.paused():
			return fmt.Errorf("%w request: the job is paused; resume it first", base.ErrInvalid)
		case !rec.hasProcess():
			return fmt.Errorf("%w request: no process can run the job; start one that calls RunCron, "+
				"with the schedule Manual if the job has no ticks", base.ErrInvalid)
		}
		return s.replace(ctx, triggerPart, rec.all(triggerPart))
	})
}

// Pause implements distlock.Cluster.PauseJob.
func (r *Runner) Pause(ctx context.Context, key string) error {
	return r.control(ctx, "pause", key, record.exists, func(s store, rec record) error {
		return s.replace(ctx, pausedPart, append(rec.all(pausedPart), rec.all(triggerPart)...))
	})
}

// Resume implements distlock.Cluster.ResumeJob.
func (r *Runner) Resume(ctx context.Context, key string) error {
	return r.control(ctx, "resume", key, record.exists, func(s store, rec record) error {
		if !rec.paused() {
			return nil
		}
		return s.replace(ctx, resumedPart, append(rec.all(pausedPart), rec.all(resumedPart)...))
	})
}

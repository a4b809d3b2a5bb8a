package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// An operator can pause, resume or trigger a job from any process, also from one that does not run
// the job. The process that does may change or die at any moment, so such a command is no message
// to that process. It is an entry in the job's record (record.go), which the cluster stores. Each
// command takes three steps:
//
//  1. Read the record, to check that the job exists and that the command fits it.
//  2. Add the command's entry, and delete the entries that it supersedes.
//  3. Notify the processes of the job (listener.go), which read the record again and obey it.
//
// Two commands may run at once, and need no mutex. Each entry is a lock, so their fences give all
// readers the same order.

const (
	// registrationWait is how long a command waits for its job to appear in the record. A program may
	// call TriggerJob right after "go RunCron(…)", before that goroutine has run. Also, a process of
	// release v0.2.0 is in the record only while it waits for the next tick on behalf of all.
	registrationWait = 300 * time.Millisecond
	// minPollInterval is the shortest pause between two reads during that wait. It is needed because
	// each read costs a Raft commit.
	minPollInterval = 25 * time.Millisecond

	// triggerTTL is how long a TriggerJob request stays pending while no process can run the job. That
	// is enough for a restart, and keeps a later deployment from running a request that everybody has
	// forgotten. distlock.Cluster.TriggerJob promises this value.
	triggerTTL = 10 * time.Minute
	// triggerRefresh is how often the job's holder rewrites the job's state while a trigger is
	// pending. Without that, a trigger that waits behind a long run would seem to have had no process
	// for all that time (see record.isTriggerStale).
	triggerRefresh = triggerTTL / 2
)

// ErrUnknown says that no job has the key. It matches base.ErrInvalid.
var ErrUnknown = fmt.Errorf("%w key: no job has it", base.ErrInvalid)

// List returns the jobs of the cluster. The read of each job is linearizable, and is retried until
// ctx ends.
func (r *Runner) List(ctx context.Context) ([]Info, error) { return r.Reader.ListJobs(ctx, r.wall()) }

// Trigger implements distlock.Cluster.TriggerJob.
func (r *Runner) Trigger(ctx context.Context, key string) error {
	return r.execute(ctx, key, command{verb: "trigger", waitsFor: record.hasProcess, write: writeTrigger})
}

// Pause implements distlock.Cluster.PauseJob.
func (r *Runner) Pause(ctx context.Context, key string) error {
	return r.execute(ctx, key, command{verb: "pause", waitsFor: record.exists, write: writePause})
}

// Resume implements distlock.Cluster.ResumeJob.
func (r *Runner) Resume(ctx context.Context, key string) error {
	return r.execute(ctx, key, command{verb: "resume", waitsFor: record.exists, write: writeResume})
}

// command has the parts in which Trigger, Pause and Resume differ.
type command struct {
	// verb names the command in errors.
	verb string
	// waitsFor is the condition that the record meets once the job has started. The wait for it is
	// short, so write must also handle a record that does not meet it.
	waitsFor func(record) bool
	// write adds the command's entry to rec, the record of a job that exists. It returns an error if
	// the command does not fit the job.
	write func(ctx context.Context, s store, rec record) error
}

// writeTrigger asks for one run of a cron job. It replaces a pending trigger, so several requests
// before the start of that run cause only one.
func writeTrigger(ctx context.Context, s store, rec record) error {
	switch {
	case s.header.Kind != Cron:
		return fmt.Errorf("%w kind %q: only a cron job can be triggered", base.ErrInvalid, s.header.Kind)
	case rec.paused():
		return fmt.Errorf("%w request: the job is paused; resume it first", base.ErrInvalid)
	case !rec.hasProcess():
		return fmt.Errorf("%w request: no process can run the job; start one that calls RunCron, "+
			"with a Manual schedule if the job has no ticks", base.ErrInvalid)
	}
	return s.replace(ctx, triggerPart, rec.all(triggerPart))
}

// writePause pauses the job. It also deletes a pending trigger, which would otherwise run after the
// resume.
func writePause(ctx context.Context, s store, rec record) error {
	superseded := append(rec.all(pausedPart), rec.all(triggerPart)...)
	return s.replace(ctx, pausedPart, superseded)
}

// writeResume ends the pause of the job, if it has one. Deleting the pause would not be enough: a
// cron job needs the time of the resume, so that it does not make up the ticks of the pause.
func writeResume(ctx context.Context, s store, rec record) error {
	if !rec.paused() {
		return nil
	}
	superseded := append(rec.all(pausedPart), rec.all(resumedPart)...)
	return s.replace(ctx, resumedPart, superseded)
}

// execute runs cmd on the job with this key. It returns when the superseded entries are deleted,
// and each process of the job has noticed the notification or has lost its session.
func (r *Runner) execute(ctx context.Context, key string, cmd command) error {
	s := r.store(key, "", 0) // only the record knows the job's kind and shards
	defer s.cleanups.Wait()
	if err := s.apply(ctx, cmd); err != nil {
		return fmt.Errorf("%s job %q: %w", cmd.verb, key, err)
	}
	return nil
}

// apply takes the three steps of a command.
func (s store) apply(ctx context.Context, cmd command) error {
	rec, err := s.pollRecord(ctx, cmd.waitsFor)
	if err != nil {
		return err
	}
	if !rec.exists() {
		return ErrUnknown
	}
	// Each entry must describe its job, so the new one copies the header of the latest one.
	s.header = rec[len(rec)-1].header
	if err := cmd.write(ctx, s, rec); err != nil {
		return err
	}
	return s.notifyListeners(ctx)
}

// pollRecord reads the record until it meets condition, and returns the last one that it has read.
// It stops without an error after registrationWait. But it goes on while this process is starting
// the job itself, because then the job is sure to appear.
func (s store) pollRecord(ctx context.Context, condition func(record) bool) (record, error) {
	began := time.Now()
	for {
		// This is decided before the read. Otherwise the job could finish starting between the two, and
		// the loop would end with a record that is too old to show it.
		isLastRead := !s.isStarting(s.key) && time.Since(began) >= registrationWait
		rec, err := s.read(ctx, "")
		if err != nil || condition(rec) || isLastRead {
			return rec, err
		}
		sleep(ctx, max(minPollInterval, time.Since(began)/10)) // a long wait polls less often
		if ctx.Err() != nil {
			return nil, fmt.Errorf("no process of the job has started yet: %w", ctx.Err())
		}
	}
}

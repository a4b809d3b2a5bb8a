package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// An operator can pause, resume or trigger a job from any process, even one that doesn't run the
// job. The process running it may change or crash at any moment, so a command isn't sent to that
// process. Instead it is stored in the cluster, as an entry in the job's record (record.go). Each
// command has four steps:
//
//  1. Read the record, to check that the job exists and that the command is valid for it.
//  2. Add the command's entry, and delete the entries that it supersedes.
//  3. Notify the job's processes (listener.go), which reread the record and act on it.
//  4. Wait until the witness has the record, or a takeover would undo the command. This step is
//     last, so that an operator can still stop a job during a witness outage.
//
// Concurrent commands need no mutex. Each entry is a lock, so all readers can order the entries by
// fencing token and get the same result.

const (
	// registrationWait is how long a command waits for its job to appear in the record. A program may
	// call TriggerJob right after "go RunCron(…)", before that goroutine has started. Also, a v0.2.0
	// process only appears in the record during its turn to wait for the next tick.
	registrationWait = 300 * time.Millisecond
	// minPollInterval is the minimum delay between reads while a command waits for its job. We can't
	// poll in a tight loop, because each read costs a Raft commit.
	minPollInterval = 25 * time.Millisecond

	// triggerTTL is how long a TriggerJob request stays pending while no process can run the job. It's
	// long enough to cover a restart, but keeps a later deployment from running a long-forgotten
	// request. docs/jobs.md documents this value.
	triggerTTL = 10 * time.Minute
	// triggerRefresh is how often the process running a job rewrites the job's state while a trigger
	// is pending. Each write proves that the job still has a process. Without it, a trigger queued
	// behind a long run would exceed triggerTTL and be dropped (see record.isTriggerStale).
	triggerRefresh = triggerTTL / 2
)

// Keeper is what a command needs in order to outlast its cluster.
type Keeper interface {
	// Cluster returns the ID of the cluster that this process belongs to.
	Cluster() wire.UUID
	// AwaitSaved blocks until the witness has the current state of the job with the given key, unless
	// the cluster keeps no job state there. It retries until ctx is done. If the witness has no room
	// for the job's command, the error matches base.ErrLimit.
	AwaitSaved(ctx context.Context, key string) error
}

// ErrUnknown is returned when there is no job with the given key. It matches base.ErrInvalid.
var ErrUnknown = fmt.Errorf("%w key: no job has it", base.ErrInvalid)

// List returns the cluster's jobs. Each job is read linearizably, and failed reads are retried
// until ctx is done.
func (r *Runner) List(ctx context.Context) ([]Info, error) { return r.Reader.ListJobs(ctx, r.wall()) }

// An Effect is what a command has changed, judging by the record that it read beforehand.
type Effect uint8

const (
	NoChange         Effect = iota // the job was triggered, paused or unpaused already
	Changed                        // the command had its usual effect
	CancelledTrigger               // the job was paused, and a requested run won't happen
)

// Trigger implements distlock.Cluster.TriggerJob.
func (r *Runner) Trigger(ctx context.Context, key string) (Effect, error) {
	return r.execute(ctx, key, command{verb: "trigger", waitsFor: record.hasProcess, effect: triggerEffect, write: writeTrigger})
}

// Pause implements distlock.Cluster.PauseJob.
func (r *Runner) Pause(ctx context.Context, key string) (Effect, error) {
	return r.execute(ctx, key, command{verb: "pause", waitsFor: record.exists, effect: pauseEffect, write: writePause})
}

// Resume implements distlock.Cluster.ResumeJob.
func (r *Runner) Resume(ctx context.Context, key string) (Effect, error) {
	return r.execute(ctx, key, command{verb: "resume", waitsFor: record.exists, effect: resumeEffect, write: writeResume})
}

// command holds the logic that differs between Trigger, Pause and Resume.
type command struct {
	// verb names the command in errors.
	verb string
	// waitsFor reports whether the job's record shows that the job has started. A command only waits
	// briefly for the job to start, so the write callback must also handle a job that hasn't.
	waitsFor func(record) bool
	// effect tells what the command changes about a job with the given record.
	effect func(rec record, now time.Time) Effect
	// write adds the command's entry to rec, the record of an existing job. It returns an error if the
	// command isn't valid for the job.
	write func(ctx context.Context, s store, rec record) error
}

func triggerEffect(rec record, now time.Time) Effect {
	if rec.isTriggered(now) {
		return NoChange
	}
	return Changed
}

func pauseEffect(rec record, now time.Time) Effect {
	switch {
	case rec.paused():
		return NoChange
	case rec.isTriggered(now):
		return CancelledTrigger
	}
	return Changed
}

func resumeEffect(rec record, _ time.Time) Effect {
	if rec.paused() {
		return Changed
	}
	return NoChange
}

// writeTrigger requests one run of a cron job. It replaces any pending trigger, so requests made
// before the run starts are coalesced.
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
	var trigger entry
	if rec.isTriggered(s.Now()) {
		trigger.Seniority = rec.latest(triggerPart).seniority()
	}
	err := s.replace(ctx, triggerPart, trigger, rec.all(triggerPart))
	if errors.Is(err, session.ErrReclaimed) {
		// The command is about to be repeated, unless the job has seen the entry and started its run.
		current, err := s.read(ctx, statePart)
		if err != nil || current.latest(statePart).Triggered > rec.latest(statePart).Triggered {
			return err
		}
	}
	return err
}

// writePause pauses the job. It also deletes any pending trigger, which would otherwise run once
// the job is resumed.
func writePause(ctx context.Context, s store, rec record) error {
	superseded := append(rec.all(pausedPart), rec.all(triggerPart)...)
	earlier, _ := rec.pause()
	return s.replace(ctx, pausedPart, entry{Seniority: earlier.seniority()}, superseded)
}

// writeResume resumes the job if it is paused. Deleting the pause entry isn't enough: a cron job
// needs to know when it was resumed, so that it doesn't catch up on ticks that fell within the
// pause.
//
// A resume that has lifted a pause may be unconfirmed, so we don't rely on it as long as the pause
// is still in the record.
func writeResume(ctx context.Context, s store, rec record) error {
	pauses, earlier := rec.all(pausedPart), rec.latest(resumedPart)
	superseded := append(rec.all(resumedPart), pauses...)
	switch {
	case rec.paused():
		return s.replace(ctx, resumedPart, entry{}, superseded)
	case len(pauses) > 0 && !earlier.grant.Detached: // that resume would vanish with its writer
		return s.replace(ctx, resumedPart, entry{Origin: earlier.origin()}, superseded)
	}
	s.discard(ctx, pauses...)
	return nil
}

// execute runs cmd on the job with the given key. It returns once each of the job's processes has
// either been notified of the command or lost its session, the witness has the command, and we have
// tried to delete the record entries that the command supersedes.
func (r *Runner) execute(ctx context.Context, key string, cmd command) (Effect, error) {
	s := r.store(key, "", 0) // the job's kind and shard count are read from its record later
	defer s.cleanups.Wait()
	effect := NoChange
	err := session.ErrReclaimed
	for errors.Is(err, session.ErrReclaimed) { // the entry is gone, so start over
		var rec record
		if rec, err = s.pollRecord(ctx, cmd.waitsFor); err == nil {
			effect = max(effect, cmd.effect(rec, r.Now())) // an earlier attempt may have done part of it
			err = s.apply(ctx, cmd, rec)
		}
	}
	if err != nil {
		return effect, fmt.Errorf("%s job %q: %w", cmd.verb, key, err)
	}
	return effect, nil
}

// apply runs the steps of cmd that follow the reading of rec.
func (s store) apply(ctx context.Context, cmd command, rec record) error {
	if !rec.exists() {
		return ErrUnknown
	}
	// Every entry in a record must carry a header that describes the job (kind, shard count and so
	// on), so copy the header from the latest entry.
	s.header = rec[len(rec)-1].header
	cluster := s.Keeper.Cluster()
	// After a lost session, the entry may be stored, so the job must hear of it too.
	err := cmd.write(ctx, s, rec)
	if err != nil && !errors.Is(err, base.ErrSessionLost) {
		return err
	}
	ctx, cancel := s.despitePause(ctx)
	defer cancel()
	if err := cmp.Or(err, s.notifyListeners(ctx)); err != nil {
		return err
	}
	if err := s.Keeper.AwaitSaved(ctx, s.key); err != nil {
		return fmt.Errorf("it has taken effect, but may not outlast the cluster: %w", err)
	}
	if s.Keeper.Cluster() != cluster { // the answer came from a cluster that may lack the entry
		return fmt.Errorf("%w: a new cluster has taken over, and may not know of the command", base.ErrSessionLost)
	}
	return nil
}

// despitePause returns a context like ctx that outlasts a pause by base.TaskTimeout. A job that
// pauses itself would otherwise cancel its own command.
func (s store) despitePause(ctx context.Context) (context.Context, context.CancelFunc) {
	limited, cancelTimer := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		limited, cancelTimer = context.WithDeadline(limited, deadline)
	}
	kept, cancel := context.WithCancel(limited)
	stop := s.Spawner.AfterDone(ctx, func() {
		switch {
		case errors.Is(context.Cause(ctx), errPaused):
			s.Spawner.AfterFunc(base.TaskTimeout, cancel)
		case errors.Is(ctx.Err(), context.Canceled): // our own timer reports the deadline
			cancel()
		}
	})
	return kept, func() { stop(); cancel(); cancelTimer() }
}

// pollRecord rereads the job's record until condition returns true, and returns the last version
// read. After registrationWait, it gives up without an error. However, it keeps polling while this
// process is still starting the job, because the job is then certain to appear.
func (s store) pollRecord(ctx context.Context, condition func(record) bool) (record, error) {
	began := time.Now()
	for {
		// Check whether to give up before reading the record. If we checked afterwards, the job could
		// finish starting between the read and the check, and we would return an outdated record.
		isLastRead := !s.isStarting(s.key) && time.Since(began) >= registrationWait
		rec, err := s.read(ctx, "")
		if err != nil || condition(rec) || isLastRead {
			return rec, err
		}
		sleep(ctx, max(minPollInterval, time.Since(began)/10)) // poll less often as the wait grows
		if ctx.Err() != nil {
			return nil, fmt.Errorf("no process has started the job yet: %w", ctx.Err())
		}
	}
}

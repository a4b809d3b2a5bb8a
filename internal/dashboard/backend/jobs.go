package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/raftfsm"
)

// maxJobActions limits concurrent job actions, which can outlive their HTTP requests.
const maxJobActions = 16

var jobActions = map[string]struct {
	perform func(*jobs.Runner, context.Context, string) (jobs.Effect, error)
	done    string // the verb for the event
}{
	"trigger": {(*jobs.Runner).Trigger, "triggered"},
	"pause":   {(*jobs.Runner).Pause, "paused"},
	"resume":  {(*jobs.Runner).Resume, "resumed"},
}

// Jobs lists all jobs with a linearizable read. It fails if no leader responds within 900 ms, or if
// ctx is done.
func (b *Backend) Jobs(ctx context.Context) (diagnose.JobPage, error) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	if err := admit(ctx, b.fetching); err != nil {
		return diagnose.JobPage{}, err
	}
	defer b.fetching.Release()
	all, err := b.host.Jobs().List(ctx)
	return diagnose.JobPage{At: b.cfg.Hooks.WallClock(), Jobs: jobsOf(all)}, explainRead(err)
}

// ControlJob performs the action "trigger", "pause" or "resume", and logs it. The error matches
// diagnose.ErrNoJob for an unknown key, and diagnose.ErrConflict if the job doesn't allow the
// action. After 900 ms, or when ctx is done, the error matches diagnose.ErrPending. The action then
// continues in the background, because it has several steps and must not stop partway.
func (b *Backend) ControlJob(ctx context.Context, operator, action, key string) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	// Use a read to check that there is a leader. Without one, the action could take effect long after
	// it was requested.
	if _, err := b.host.Holders(ctx, key); err != nil {
		return unchanged(err)
	}
	if err := admit(ctx, b.acting); err != nil {
		return err
	}
	return b.runInBackground(ctx, "action", func() error { return b.controlJobFor(operator, action, key) }, b.acting.Release)
}

// controlJobFor performs the action and logs the result, since the operator's request may already
// have timed out.
func (b *Backend) controlJobFor(operator, action, key string) error {
	// A job action finishes by waiting for the job's processes to notice it. If one has crashed, that
	// means waiting for its session to expire, so allow several session TTLs.
	ctx, cancel := context.WithTimeout(b.ctx, 3*b.formation.clusterTTL())
	defer cancel()
	log := b.cfg.Logger
	switch effect, err := jobActions[action].perform(b.host.Jobs(), ctx, key); {
	case err == nil && effect == jobs.NoChange:
		return nil
	case err == nil:
		side := ""
		if effect == jobs.CancelledTrigger {
			side = ", which cancelled its queued run"
		}
		log.Warn("job changed: an operator requested this, so no action is needed",
			"operator", operator, "key", key, "cause", action+side)
		b.recordAction(operator, jobActions[action].done+" job "+diagnose.KeyText(key)+side)
		return nil
	case errors.Is(err, jobs.ErrUnknown):
		return diagnose.ErrNoJob
	case errors.Is(err, base.ErrInvalid):
		return fmt.Errorf("%w: %w", diagnose.ErrConflict, err)
	case errors.Is(err, base.ErrLimit): // the error says whether the action has taken effect
		log.Warn("job changed: the action has reached a limit; check the job", "operator", operator, "key", key, "cause", action, "error", err)
		return err
	default:
		log.Warn("job changed: the outcome is unknown; check the job before retrying",
			"operator", operator, "key", key, "cause", action, "error", err)
		return fmt.Errorf("%w: %w", diagnose.ErrPending, err)
	}
}

func jobsOf(all []jobs.Info) []diagnose.Job {
	list := make([]diagnose.Job, len(all))
	for i, j := range all {
		list[i] = diagnose.Job{
			Kind: string(j.Kind), Shards: j.Shards, Running: notNull(j.Running), Runs: j.Runs, Since: j.Since, Unattended: !j.HasProcess,
			Paused: j.Paused, Triggered: j.Triggered, Next: j.Next, LastOK: j.LastOK, Failures: j.Failures, Missed: j.Missed, NeverDue: j.NeverDue,
			Blocked: j.Blocked, FailedOver: j.Failures > 0 && !j.Failing, Retry: j.Retry, Manual: j.Manual, Expiring: j.Expiring,
			Last: diagnose.JobRun{Process: j.Last.Process, Tick: j.Last.Tick, Started: j.Last.Started, Ended: j.Last.Ended, Error: j.Last.Err},
		}
		for _, g := range j.Schedules {
			list[i].AddSchedule(g.Processes, g.Random)
		}
		list[i].Key, list[i].KeyBase64 = diagnose.Readable(j.Key)
		list[i].MarkProblem()
	}
	return list
}

// addJobs adds the jobs in state to v, evaluated as of now.
func addJobs(v *diagnose.Facts, state *raftfsm.View, now time.Time) {
	v.SetJobs(jobsOf(jobs.ListView(state, now)))
}

// isRecord reports whether key belongs to a job's record. The dashboard hides such keys and shows
// the job instead.
func isRecord(key string) bool { return strings.HasPrefix(key, jobs.Prefix) }

// withoutJobs subtracts n from a key's waiter count, where n is the number of processes that are
// queued only to run a singleton job. If application requests are waiting too, those processes stay
// in the list of waiters, because the requests are queued behind them.
func withoutJobs(k raftfsm.Summary, n int) raftfsm.Summary {
	k.AllWaiters -= n
	if k.AllWaiters == 0 {
		k.Waiters = nil
	}
	return k
}

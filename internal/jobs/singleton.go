package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// A singleton should go to the newest process, because a rolling update replaces that one last. A
// key's FIFO queue can't arrange that, so the waiting processes wait on one another, as in
// ZooKeeper's leader election recipe. Each holds a candidate lock and waits for the lock of a
// better candidate. Only the best candidate queues for the job's key. As a result, a change wakes
// only a few processes, no matter how many are waiting.
//
// If candidates that arrive together all read one another's entries, the work would be quadratic.
// Instead they hold a tournament. A candidate first reads the group whose random IDs share a prefix
// with its own. Only the best in a group goes on to read the next larger group, and finally all
// candidates.

// rounds is the number of preliminary rounds in the tournament described above. In the first round,
// candidates are grouped by that many leading characters of their random IDs. Each later round uses
// one character fewer, so its groups are about 32 times larger.
const rounds = 2

// A job that returns early restarts after minBackoff. The backoff doubles, up to maxBackoff, with
// each further early return in the same process, until a healthy run in any process resets it.
// docs/jobs.md documents these values.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute

	// steadyAfter is how long a run must last to reset the crash count and, for a singleton or shard,
	// the failure count.
	steadyAfter = time.Minute
)

var errReturned = errors.New("the job returned before it was cancelled")

// backoff returns minBackoff doubled the given number of times, capped at maxBackoff.
func backoff(doublings int) time.Duration { return min(minBackoff<<min(doublings, 16), maxBackoff) }

// crashBackoff returns the backoff after the given number of consecutive process crashes. It grows
// faster than the backoff for early returns, because each crash may cost the cluster a voter.
func crashBackoff(deaths int) time.Duration {
	if deaths < 1 {
		return 0
	}
	return backoff(2 * (deaths - 1))
}

// singleton holds the state of one Runner.Singleton call.
type singleton struct {
	listener
	registration registration
	request      session.Request
	rank         int64 // priority for running the job; higher goes first, then earlier arrival
}

// Singleton implements distlock.Cluster.RunSingleton. The request argument specifies the options
// for locking key.
func (r *Runner) Singleton(ctx context.Context, key string, request session.Request, job func(context.Context) error) error {
	st, err := r.begin(key, Singleton, 0)
	if err != nil {
		return err
	}
	s := &singleton{listener: listener{store: st}, request: request, rank: r.rank()}
	defer s.endCall()
	u := s.unit(key, 0, &s.listener)
	run := u.restarting(job, func(ctx context.Context) { s.reportLostLock(ctx, u.Current) })
	return r.untilLeaving(ctx, func(ctx context.Context) error {
		if err := r.checkCooldown(ctx, key, request); err != nil {
			return err
		}
		defer s.registration.release(ctx)
		defer s.close(ctx)
		for !r.cancelled(ctx) {
			l, err := s.awaitKey(ctx)
			if l != nil {
				err = r.runOnce(ctx, l, run)
				s.rank = 0 // the job failed here, so let other processes go first
			}
			// If the job kept running after losing its lock, our published registration still says so. Now
			// that the job has returned, republish the registration without that report.
			if err == nil && s.registration.outdated {
				err = s.registration.ensureHeld(ctx, s.store)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitKey waits until this process acquires the job's key, holding a candidate lock meanwhile to
// show that it is waiting. It returns nil, nil if the candidate lock is lost.
func (s *singleton) awaitKey(ctx context.Context) (l Lock, err error) {
	self := candidatePart + randomID()
	candidate, err := s.take(ctx, self, entry{Rank: s.rank}, session.Request{Async: true})
	if err != nil {
		return nil, err
	}
	defer unlock(ctx, candidate)
	// Cancel ctx when the candidate lock is lost. Don't derive it from candidate.Context, or the
	// request for the job's key would count as a nested lock acquired under the candidate lock.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.Spawner.AfterDone(candidate.Context(context.Background()), cancel)
	for arriving := true; l == nil && err == nil; arriving = false {
		l, err = s.advance(ctx, self, arriving)
	}
	if candidate.Err() != nil {
		err = nil
	}
	return l, err
}

// advance takes one step toward running the singleton. If a process with higher priority is
// waiting, advance blocks until that process releases its candidate lock. Otherwise it queues for
// the job's key.
func (s *singleton) advance(ctx context.Context, self string, arriving bool) (Lock, error) {
	var rec record
	for shared := rounds; shared >= 0; shared-- {
		var err error
		rec, err = s.read(ctx, self[:len(candidatePart)+shared])
		if err != nil {
			return nil, err
		}
		if better := rec.predecessor(self); better != "" {
			s.close(ctx)
			l, err := s.lock(ctx, s.prefix+better, session.Request{Mode: wire.Shared, Async: true, Unmeasured: true})
			if err == nil {
				unlock(ctx, l)
			}
			return nil, err
		}
	}
	if arriving && len(rec) > 1 {
		// Another process was first in line for the job until we arrived. Notify the job's listeners, so
		// that the displaced process notices and stops queueing for the job's key.
		s.discard(ctx, entry{part: subscriptionPart})
	}
	if err := s.registration.ensureHeld(ctx, s.store); err != nil {
		return nil, err
	}
	best := func() (bool, error) {
		rec, err := s.subscribeAndRead(ctx, "")
		return rec.predecessor(self) == "", err
	}
	if still, err := best(); err != nil || !still {
		return nil, err
	}
	return s.lockWhile(ctx, s.key, s.request, &s.subscription, nil, best)
}

// predecessor looks among the processes waiting to run a singleton, and returns the key of the
// candidate lock immediately ahead of the given one in priority order, or "" if there is none.
func (r record) predecessor(self string) string {
	order := r.all(candidatePart)
	slices.SortStableFunc(order, func(a, b entry) int { return cmp.Compare(b.Rank, a.Rank) })
	if i := slices.IndexFunc(order, func(e entry) bool { return e.part == self }); i > 0 {
		return order[i-1].part
	}
	return ""
}

// restarting returns a runFunc for a job that is meant to run until cancelled. If the job returns
// early, the runFunc returns a backoff.
func (u *unit) restarting(job func(context.Context) error, abandon abandonFunc) runFunc {
	earlyReturns := 0 // consecutive early returns in this process
	return func(ctx context.Context, l Lock) (time.Duration, error) {
		o, err := u.runUnpaused(ctx, l, job, abandon)
		if err != nil || o.cause != nil || !o.called {
			return 0, err
		}
		// Cap this process's count of early returns at the job's cluster-wide failure count, so that a
		// healthy run in any process resets the backoff.
		earlyReturns = min(earlyReturns+1, u.Failures)
		pause := backoff(earlyReturns - 1)
		u.Logger.Warn("job returned early, restarting: make sure that the job runs until its context is cancelled",
			"key", u.lockKey, "error", o.err, "pause", pause)
		return pause, nil
	}
}

// runUnpaused runs job until it stops for any reason other than a pause. The key stays locked while
// the job is paused, so it resumes in the same process.
func (u *unit) runUnpaused(ctx context.Context, l Lock, job func(context.Context) error, abandon abandonFunc) (o outcome, err error) {
	for first := true; ; first = false {
		rec, err := u.readEntries(ctx)
		if err != nil {
			return o, err
		}
		if first {
			u.load(rec)
		}
		u.resumed = rec.resumed()
		if rec.paused() {
			if err := u.save(ctx); err != nil {
				return o, err
			}
			<-u.listener.subscription.Context(ctx).Done()
			continue
		}
		if err := u.awaitCrashBackoff(ctx); err != nil {
			return o, err
		}
		o, err = u.run(ctx, l, time.Time{}, job, abandon)
		switch {
		case !o.called:
		case o.cause == nil:
			u.finish(cmp.Or(o.err, errReturned))
		// Record the result only if we still hold the lock. Otherwise the next holder records it.
		case l.Err() == nil:
			u.finish(o.failure())
			fallthrough
		default:
			u.logFailure(u.lockKey, o)
		}
		paused := errors.Is(o.cause, errPaused)
		u.cancelledByCaller = u.Failures == 0 && !paused && u.Leaving.Err() == nil
		u.saveUnder(ctx, l)
		if !paused {
			return o, err
		}
	}
}

// readEntries reads the job's whole record if u listens for changes. Otherwise it only reads u's
// stored state and, if a run is unfinished, the registration of the call that started the run.
func (u *unit) readEntries(ctx context.Context) (record, error) {
	if u.listener != nil {
		return u.listener.subscribeAndRead(ctx, "")
	}
	return u.readState(ctx)
}

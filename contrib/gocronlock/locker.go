package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock"
)

// gocron gives us a job's name but not its tick or interval, and unnamed jobs share the name of
// their function. All we can rely on is that a scheduler calls Lock once per run. A process that
// starts a job therefore claims the job's name for minGap, and during that "gap" it may start any
// job with that name. The claim is a detached lock; see beginGap.

// NewLocker returns a Locker that allows a job to start unless it is already running or another
// process started a job with the same name within the last minGap. Set minGap to about 80% of the
// job's interval. Give jobs with longer intervals their own Locker, using
// gocron.WithDistributedJobLocker.
//
// Jobs are sticky: the process that starts one also runs any further ticks within minGap, and any
// other jobs with that name. Jobs with shorter intervals therefore still run on every tick, as do
// unnamed jobs that share a function. If the process stops, these jobs may miss one tick before
// failing over, or two if they share a name.
//
// The lock keys are the job's name (see gocron.WithName), alone and with the suffixes "@gocron",
// "@gocron/edit" and "@run@gocron". minGap must be between 1ms and 30 days, or no job will
// start. Wait and TTL in Config.Defaults are ignored.
//
// If the cluster cannot grant locks because it is leaderless, new or full, a run is skipped after
// waiting minGap/2. gocron reports why a run was skipped only to the gocron.AfterLockError
// listener. The error matches distlock.ErrHeld if the job was already started or is still running;
// you should report any other error. An attempt rejected because the job is still running also
// counts as a start.
//
// gocron can't cancel a job whose process loses contact with the cluster, so the process renews a
// Detached lock while the job runs. Runs can only overlap if a pause or an outage lasts longer than
// about 45 seconds. In return, a crash during a run blocks the job for about a minute.
// Cluster.RunCron cancels its job instead, so it fails over sooner.
//
// The Locker works in any cluster, but its locks only outlast the loss of all processes if there is
// a Witness or a DataDir. A witness stores up to two locks for each job, as far as it has room. It
// does so just after Lock returns, so that a witness outage skips no run.
//
// That has two prices after a takeover. All keys may wait up to 20 seconds longer, with the default
// SessionTTL. And the lock of a run that has just finished may return for up to a minute, so a job
// that runs every minute can skip one tick.
//
// If a job hangs, force-unlock its name. Another process can then start it within a minute. If the
// hung process has lost its session since the run began, restart that process instead.
func NewLocker(c *distlock.Cluster, minGap time.Duration) gocron.Locker {
	return &locker{cluster: c, minGap: minGap, names: map[string]*name{}}
}

type locker struct {
	cluster *distlock.Cluster
	minGap  time.Duration

	mu    sync.Mutex // guards names and each name's jobs map
	names map[string]*name
}

// name is this process's state for all jobs that share a name.
type name struct {
	key  string
	jobs map[jobID]*job

	gate    chan struct{}  // a semaphore that guards the fields below and those of each job
	started distlock.Fence // the token of the last gap that this process claimed
	lock    *distlock.Lock // the lock on key, shared by the running jobs
	run     *runLock       // held while running is positive
	running int
}

// job is the state of a single gocron job.
type job struct {
	*name
	busy      bool
	refusedBy distlock.Fence // the token of the gap that blocked the last run
	refusedAt time.Time
	refusals  int // the number of ticks that this gap has blocked
}

// job returns the state of the job that ctx belongs to, creating it if necessary. The state is
// discarded when ctx is done.
func (l *locker) job(ctx context.Context, key string) *job {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.names[key]
	id := jobOf(ctx)
	if n == nil {
		n = &name{key: key, jobs: map[jobID]*job{}, gate: make(chan struct{}, 1)}
		l.names[key] = n
	}
	if n.jobs[id] == nil {
		n.jobs[id] = &job{name: n}
		context.AfterFunc(ctx, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if delete(n.jobs, id); len(n.jobs) == 0 {
				delete(l.names, key)
			}
		})
	}
	return n.jobs[id]
}

// maxRefusals returns how many of j's ticks another process's gap may block before j replaces it.
//
// After one blocked tick, the gap's owner may just be running slightly late. Replacing its gap is
// then harmless, unless another job with the same name was just blocked here. The owner would be
// blocked for that job too, and nobody would run it. Jobs that share a name therefore wait for two
// ticks.
func (l *locker) maxRefusals(j *job) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(j.jobs) > 1 {
		return 2
	}
	return 1
}

const (
	// longest is the maximum Wait and TTL. We use it to override Config.Defaults, which are meant for
	// requests: a short Wait would skip a run, and a short TTL would let runs overlap.
	longest = 30 * 24 * time.Hour

	// The leader recognizes gapSuffix, and grants these keys even while it is rejecting other detached
	// locks.
	gapSuffix  = "@gocron"
	editSuffix = gapSuffix + "/edit"
	runSuffix  = "@run" + gapSuffix
	maxName    = 1024 - len(editSuffix) // keys are limited to 1,024 bytes

	retryDelay = time.Second // long enough not to add much load to a cluster at its limits
)

func (l *locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	if l.minGap < time.Millisecond {
		return nil, fmt.Errorf("gocronlock: %w minGap %v: must be at least 1ms; a plain number counts nanoseconds, so give it a unit", distlock.ErrInvalid, l.minGap)
	}
	if l.minGap > longest || len(key) > maxName { // no retry would help
		return nil, fmt.Errorf("gocronlock: %w: minGap is %v and the name is %d bytes; the limits are 30 days and %d bytes",
			distlock.ErrLimit, l.minGap, len(key), maxName)
	}
	j := l.job(ctx, key)
	asked := time.Now()
	// If we waited any longer, another process might run this tick and have its gap expire, and we
	// would run the tick again.
	ctx, cancel := context.WithTimeout(ctx, l.minGap/2)
	defer cancel()
	var reason error // why the previous attempt has failed
	for {
		run, err := l.start(ctx, j, asked)
		if reason != nil && errors.Is(err, context.DeadlineExceeded) {
			return nil, errors.Join(reason, err)
		}
		if !isTransient(err) {
			return run, err
		}
		reason = err
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// isTransient reports whether err reflects a temporary cluster condition that we should retry. If
// we returned it, gocron would skip the run even though no other process may have started it.
func isTransient(err error) bool {
	if errors.Is(err, distlock.ErrHeld) {
		return false
	}
	return errors.Is(err, distlock.ErrLimit) || errors.Is(err, distlock.ErrSessionLost)
}

// start makes one attempt to start a run of j. asked is when gocron called Lock.
func (l *locker) start(ctx context.Context, j *job, asked time.Time) (gocron.Lock, error) {
	select {
	case j.gate <- struct{}{}:
		defer func() { <-j.gate }()
	case <-ctx.Done():
		return nil, fmt.Errorf("gocronlock: job %q: %w", j.key, ctx.Err())
	}
	if err := l.beginGap(ctx, j, asked); err != nil {
		return nil, err
	}
	if j.busy {
		return nil, fmt.Errorf("gocronlock: job %q is still running: %w", j.key, distlock.ErrHeld)
	}
	if j.lock == nil || j.lock.Err() != nil {
		lock, err := l.cluster.TryLock(ctx, j.key, distlock.Wait(longest), distlock.TTL(longest))
		if err != nil {
			return nil, err
		}
		j.lock = lock
	}
	if j.running == 0 {
		run, err := lockRun(ctx, l.cluster, j.lock)
		if err != nil {
			_ = j.lock.Unlock(ctx) // continues in the background
			return nil, err
		}
		j.run = run
	}
	j.busy = true
	j.running++
	return &jobRun{job: j}, nil
}

// beginGap claims j's name for minGap, or returns an error matching distlock.ErrHeld if another
// process has claimed it. The claim is a detached lock that we leave to expire, because a short job
// may finish before the other processes reach the same tick.
//
// An existing gap is replaced if it is our own, or if it already blocked earlier runs of j, which
// means that its owner hasn't started anything for a whole interval.
func (l *locker) beginGap(ctx context.Context, j *job, asked time.Time) error {
	key := j.key + gapSuffix
	return l.cluster.Do(ctx, j.key+editSuffix, func(ctx context.Context, _ distlock.Fence) error {
		holders, err := l.cluster.Holders(ctx, key)
		if err != nil {
			return err
		}
		if len(holders) > 0 {
			gap := holders[0].Fence
			if gap != j.refusedBy {
				j.refusedBy = gap
				j.refusals = 0
			}
			newTick := asked.After(j.refusedAt)
			if gap != j.started && (!newTick || j.refusals < l.maxRefusals(j)) {
				j.refusedAt = time.Now()
				if newTick || j.refusals == 0 {
					j.refusals++
				}
				return fmt.Errorf("gocronlock: another process started job %q within the last %v: %w", j.key, l.minGap, distlock.ErrHeld)
			}
			if err := l.cluster.ForceUnlock(ctx, key); err != nil && !errors.Is(err, distlock.ErrNotHeld) {
				return err
			}
		}
		gap, err := l.cluster.TryLock(ctx, key, distlock.Detached(l.minGap), distlock.Wait(longest))
		if err == nil {
			j.started = gap.Fence()
		}
		return err
	}, distlock.AsyncUnlock(), distlock.Wait(longest), distlock.TTL(longest))
}

// jobRun is one run of a job.
type jobRun struct {
	*job
	ended bool // guarded by gate
}

// Unlock marks the run as finished, and releases the name's locks if no other job with that name is
// running.
func (r *jobRun) Unlock(ctx context.Context) error {
	r.gate <- struct{}{}
	defer func() { <-r.gate }()
	if r.ended {
		return nil
	}
	r.ended = true
	r.busy = false
	r.running--
	if r.running > 0 {
		return nil
	}
	r.run.release(ctx)
	return r.lock.Unlock(ctx)
}

// jobID distinguishes a process's jobs. gocron gives each job its own context, so we use that
// context's Done channel.
type jobID <-chan struct{}

func jobOf(ctx context.Context) jobID { return ctx.Done() }

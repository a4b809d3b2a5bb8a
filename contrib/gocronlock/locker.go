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

// gocron passes a job's name, but neither its tick nor its interval, and jobs without a name share
// that of their function. Only one thing is certain: a scheduler asks once for each run. So the
// process that has started a name keeps it for minGap, and runs everything that it asks for.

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
// The lock keys are the job's name (see gocron.WithName), alone and with the suffixes "@gocron" and
// "@gocron/edit". minGap must be positive and at most 30 days, or no job will start. Wait and TTL
// in Config.Defaults are ignored.
//
// If the cluster cannot grant locks because it is leaderless, new or full, a run is skipped after
// waiting minGap/2. gocron reports why a run was skipped only to the gocron.AfterLockError
// listener. The error matches distlock.ErrHeld if the job was already started or is still running;
// you should report any other error. An attempt rejected because the job is still running also
// counts as a start.
//
// gocron doesn't cancel a job whose process loses its lock, for example in a partition. If that job
// is still running at its next tick, the two runs can overlap. Use Cluster.RunCron for such a job,
// or have it acquire a Detached lock of its own.
func NewLocker(c *distlock.Cluster, minGap time.Duration) gocron.Locker {
	return &locker{cluster: c, minGap: minGap, names: map[string]*name{}}
}

type locker struct {
	cluster *distlock.Cluster
	minGap  time.Duration

	mu    sync.Mutex // guards names, and the field jobs of each
	names map[string]*name
}

// name is what one process knows about the jobs of one name.
type name struct {
	key  string
	jobs map[jobID]*job

	gate    chan struct{}  // its element guards the fields below, and those of each job
	started distlock.Fence // of the last gap that this process has begun
	lock    *distlock.Lock // of key; the running jobs share it
	running int
}

// job is one job of a scheduler.
type job struct {
	*name
	busy      bool
	refusedBy distlock.Fence // the gap that has refused the last run
	refusedAt time.Time
	refusals  int // the ticks that refusedBy has refused
}

// job returns the job that has ctx. The locker forgets it when ctx ends.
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

// patience returns how many ticks of j one gap refuses before j replaces it. After one, the gap's
// process may merely be a moment late. To replace it then is harmless, unless another job of that
// name was just refused: the gap's process would be refused too, and nobody would run that job.
func (l *locker) patience(j *job) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(j.jobs) > 1 {
		return 2
	}
	return 1
}

const (
	// longest is the greatest Wait and TTL. It replaces those of Config.Defaults, which are meant for
	// requests: a short Wait would skip a run, and a short TTL would let a run overlap the next.
	longest = 30 * 24 * time.Hour

	gapSuffix  = "@gocron" // the leader knows it, and grants it when it refuses other detached locks
	editSuffix = gapSuffix + "/edit"
	maxName    = 1024 - len(editSuffix) // a key has at most 1,024 bytes

	retryPause = time.Second // adds little load to a cluster that is at a limit
)

func (l *locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	if l.minGap <= 0 {
		return nil, fmt.Errorf("gocronlock: %w minGap %v: must be positive", distlock.ErrInvalid, l.minGap)
	}
	if l.minGap > longest || len(key) > maxName { // no retry would help
		return nil, fmt.Errorf("gocronlock: %w: minGap is %v and the name is %d bytes; the limits are 30 days and %d bytes",
			distlock.ErrLimit, l.minGap, len(key), maxName)
	}
	j := l.job(ctx, key)
	asked := time.Now()
	// After a longer wait, the gap of a process that has run this tick may be over.
	ctx, cancel := context.WithTimeout(ctx, l.minGap/2)
	defer cancel()
	for {
		run, err := l.start(ctx, j, asked)
		if !isTransient(err) {
			return run, err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// isTransient reports whether err describes a passing state of the cluster. gocron would skip the
// run, although no other process may have started it.
func isTransient(err error) bool {
	if errors.Is(err, distlock.ErrHeld) {
		return false
	}
	return errors.Is(err, distlock.ErrLimit) || errors.Is(err, distlock.ErrSessionLost)
}

// start makes one attempt to start the run for which gocron has asked at the given time.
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
	j.busy = true
	j.running++
	return &jobRun{job: j}, nil
}

// beginGap records a start in a lock that is left to expire: a short job ends before the other
// processes reach the same tick. It replaces the gap of this process, and a gap that has refused
// earlier runs of j too, because its process has then started nothing for a whole interval.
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
			if gap != j.started && (!newTick || j.refusals < l.patience(j)) {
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

// Unlock releases the name after the last of its running jobs.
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
	return r.lock.Unlock(ctx)
}

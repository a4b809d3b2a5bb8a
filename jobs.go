package distlock

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// RunSingleton runs job in one process of the cluster at a time, and in another one when that
// process leaves or fails. This is also called leader election. Every process that may run job
// calls RunSingleton with the same key. A job that runs stays where it is. When it moves, it goes
// to the process that started last, so a rolling update moves it at most twice.
//
// RunSingleton blocks until ctx ends or Leave is called, and job has returned. It then returns nil.
// It returns an error only if a retry cannot help: ErrInvalid, ErrLimit, ErrDeadlock or ErrClosed.
// A process runs at most 50,000 jobs of all kinds; a further call returns ErrLimit at once.
//
// job runs on the caller's goroutine and should run until its context ends. context.Cause then
// returns the reason: ErrLeaving, the cause of ctx, the error of Lock.Err if the lock was lost, or
// an error that names PauseJob's pause.
//
// The next process starts job as soon as this one has returned. During Leave, job has until the
// deadline of Leave's context. To finish its work, job can use context.WithoutCancel(ctx), also to
// take locks.
//
// If the lock was lost, the next process does not wait for job. To reject late writes, pass the
// fence in job's context (see FenceFrom) to the storage that job writes to.
//
// If job returns before its context ends, with or without an error, it is started again after a
// pause. The processes take turns at that. The pause is one second. It doubles, up to one minute,
// each time this happens in the same process within ten minutes. Errors are logged, and Jobs shows
// the last one. When job returns, its context ends, so that goroutines started by job stop too. To
// do work once, use Do.
//
// A panic in job reaches the caller. The key stays locked for ten seconds or, if the process
// crashes, until its session ends. If a session ends while job runs, the next process waits for one
// second. After further runs that end so within a minute, it waits for 4, 16 and then 60 seconds.
// So a faulty job does not crash all processes at once.
//
// The options Value, Caller and Cooldown are allowed; others are ErrInvalid.
func (c *Cluster) RunSingleton(ctx context.Context, key string, job func(ctx context.Context) error, opts ...LockOption) error {
	request, err := c.jobRequest(nil, key, 0, job != nil, opts)
	if err != nil {
		return err
	}
	return c.jobs.Singleton(ctx, key, request, job)
}

// RunCron runs job in one process of the cluster each time s is due. All processes call RunCron
// with the same key and schedule, and take turns. RunCron blocks, returns, handles panics and
// accepts options like RunSingleton. It also returns nil when s has no next time, unless s is
// Manual. key is locked only during a run, so Do with the same key never overlaps one. The crash of
// an idle process whose turn it is can delay a tick by SessionTTL.
//
// Call RunCron once for each key; AnyOf combines schedules. If the calls have different schedules,
// for example because of time.Local, ticks can run twice or not at all. The log and the dashboard
// then name the processes.
//
// tick is the time, in UTC, at which the run was due. A finished tick does not run again in another
// process, however short job is, if the clocks differ by less than ten minutes and the cluster
// keeps its state. Runs overlap only if a lock is lost; see RunSingleton.
//
// Ticks are missed if a run takes too long, a process crashes, a clock is behind by more than the
// interval, or the cluster has no majority. RunCron then runs job once, for the latest missed tick.
// A job that must not run late compares tick with the clock. Missed ticks are not run if they were
// due before the first call, during a pause, or before the cluster lost its state (see PauseJob),
// or if no process has called RunCron for 30 days. After a change of s, no tick from before the
// call runs. If s is an interval that counts from its argument, the first tick is a multiple of it,
// as with Every.
//
// If the cluster cannot know whether a tick has run, it does not run the tick, and Jobs shows an
// error for it. That applies after a takeover to each tick, retry and trigger that was running at
// the last beat of the Witness, or has come due since. For that, the clocks must differ by less
// than the takeover lasts, which is at least SessionTTL.
//
// job is cancelled as in RunSingleton. If it then returns an error and still has its lock, the
// process that started last runs the same tick again at once. So a run starts over at most twice in
// a rolling update. In all other cases the tick is finished: errors are logged, shown by Jobs and
// not retried without RetryAfter, and a run that ended in a crash is not repeated, because job may
// have caused it. So job should process everything since its last success, not only the work of one
// tick. If a run hangs, ForceUnlock of key lets the other processes run the later ticks.
func (c *Cluster) RunCron(ctx context.Context, key string, s Schedule, job func(ctx context.Context, tick time.Time) error, opts ...LockOption) error {
	request, err := c.jobRequest(checkSchedule(s), key, jobs.MarkerSuffix, job != nil, opts)
	if err != nil {
		return err
	}
	return c.jobs.Cron(ctx, key, request, jobs.Schedule{Next: s.Next, Manual: isManual(s)}, job)
}

// RetryAfter wraps the error of a cron job, so that the same tick runs again after d, in any
// process, unless a later tick is due first. The run counts as failed. errors.Is and errors.As see
// err, and the job may wrap the result further. If err is nil, RetryAfter returns nil.
//
// A d of less than 100 ms counts as 100 ms. The number of retries has no limit, so a job without
// later ticks should compare tick with the clock, and give up. A retry that is due during a pause
// is dropped. RetryAfter has no effect on a job of RunSingleton or RunShards.
//
// RetryAfter also counts if the process has lost its session, as in an outage of the Witness. The
// process then stores the retry when it has a session again. The tick stays failed if a later run
// has begun by then, the job was paused, RunCron has returned, or a new cluster has taken over.
//
// RetryAfter has no effect on a run that was cancelled for another reason, such as PauseJob or
// ForceUnlock. A process that is cut off never learns of a ForceUnlock, so only PauseJob stops its
// retry.
func RetryAfter(d time.Duration, err error) error {
	if err == nil {
		return nil
	}
	return &jobs.RetryError{Delay: d, Err: err}
}

// RunShards runs job for each shard from 0 to n-1 and spreads the shards over the processes that
// call RunShards with the same key, so that their numbers of shards differ by at most one. The
// same holds for the sum over all keys that the same processes run. RunShards blocks, returns and
// accepts options like RunSingleton.
//
// When a process leaves, each of its shards moves as soon as that shard's job has returned. When a
// process crashes, its shards move after its session has expired. A new process gets its share
// after about a second. All other shards stay where they are, unless that sum needs a move.
//
// job is cancelled as in RunSingleton, with the cause ErrMoved if its shard moves to another
// process. If it returns earlier, it is started again after the pause of RunSingleton. Each job has
// its own goroutine, so a panic ends the program. If a lock was lost, the next job of that shard
// does not wait for the old one, even in the same process.
//
// Shard 7 of "orders" is the lock "orders/7": Holders returns the process that runs it. n is at
// most 1024 and the same in all processes. A process with another n waits until those with the old
// n have stopped.
func (c *Cluster) RunShards(ctx context.Context, key string, n int, job func(ctx context.Context, shard int) error, opts ...LockOption) error {
	var errs input.Errors
	if n < 1 {
		errs.Invalid("number of shards", n, "it must be at least 1")
	} else if n > jobs.MaxShards {
		errs.Limit("%d shards; at most %d", n, jobs.MaxShards)
	}
	request, err := c.jobRequest(errs, key, jobs.ShardSuffix, job != nil, opts)
	if err != nil {
		return err
	}
	return c.jobs.Shards(ctx, key, n, request, job)
}

// JobKind says which method runs a job.
type JobKind string

const (
	JobSingleton JobKind = "singleton" // RunSingleton
	JobCron      JobKind = "cron"      // RunCron
	JobShards    JobKind = "shards"    // RunShards
)

// JobInfo describes a job. For RunShards, it sums up all shards.
type JobInfo struct {
	Key     string
	Kind    JobKind
	Running []string  // the processes that run it now, sorted
	Paused  bool      // see PauseJob
	Next    time.Time // the next tick of a cron job; zero if it is paused or has none
	Last    JobRun    // zero if it has never ended; of shards, a failing one comes first
	LastOK  time.Time // when the last run without an error ended; zero if there is none
}

// JobRun describes a call of a job that has ended. Its times are in UTC.
//
// A JobRun with an Err and without a Process stands for a run that may never have started, or for a
// failure whose details a restart has lost. Started and Ended then say when that was recorded.
type JobRun struct {
	Process string
	// Tick is zero unless the job is a cron job. If Process died, Ended is when that was noticed.
	Tick, Started, Ended time.Time
	Err                  string // the first 256 bytes of the error; "" if the run did not fail
}

// Jobs lists the jobs of the whole cluster, in the order of their keys. A job stays in the list for
// 30 days after its last process has stopped. A singleton or shards whose ctx has ended in all
// processes, without a failure, stay for three minutes. Jobs blocks until the leader has answered
// or ctx ends.
//
// The cluster keeps what it knows about jobs in locks whose keys begin with "distlock.job/". Locks
// and Watch show them only for a prefix that begins so. Stats counts them only in its totals, like
// all locks of a job except those under which it runs.
func (c *Cluster) Jobs(ctx context.Context) ([]JobInfo, error) {
	if err := c.usable(); err != nil {
		return nil, err
	}
	all, err := read(ctx, c, "jobs", func() ([]jobs.Info, error) { return c.jobs.List(ctx) })
	var infos []JobInfo
	for _, j := range all {
		infos = append(infos, JobInfo{
			Key: j.Key, Kind: JobKind(j.Kind), Running: j.Running, Paused: j.Paused, Next: j.Next, Last: JobRun(j.Last), LastOK: j.LastOK,
		})
	}
	return infos, err
}

// TriggerJob runs a cron job once now, in one process and never beside another run. It returns when
// the request is committed, and does not wait for the run. Requests that wait together cause one
// run. Its tick is the time at which it starts, and the schedule's ticks stay as they are.
//
// A request outlasts a restart of the job's processes. If the job has no process for ten minutes,
// the request is dropped with a warning in the log.
//
// The error matches ErrInvalid if Jobs does not list key, if the job is paused or of another kind,
// or if no process can run it. TriggerJob, PauseJob and ResumeJob wait for a job that this process
// is starting, so they may follow "go c.RunCron(…)" directly. If ctx ends first, the outcome is
// unknown.
func (c *Cluster) TriggerJob(ctx context.Context, key string) error {
	return c.controlJob(ctx, key, (*jobs.Runner).Trigger)
}

// PauseJob cancels the job and keeps it from starting in any process, also after restarts, until
// ResumeJob. Paused ticks are not made up. PauseJob does not wait until the job has returned; Jobs
// shows that. The pause lasts as long as the cluster keeps its state, and ends if no process has
// called the job's Run method for 30 days.
//
// A cluster keeps pauses and last ticks through a restart of all processes if it has a DataDir or a
// Witness. The Witness gets them with each beat, and when the last process calls Leave. So after a
// takeover, a PauseJob or ResumeJob since the last beat is undone, and the log warns of each pause
// that is restored. Without either, the log warns that pauses and ticks are lost.
//
// The Witness does not keep the time of the last success. In a stop of all processes, stop those
// with Config.NoVote first if they run jobs or hold locks. Otherwise the stop counts as a crash.
//
// The error matches ErrInvalid if Jobs does not list key. If ctx ends first, the outcome is
// unknown; call PauseJob again.
func (c *Cluster) PauseJob(ctx context.Context, key string) error {
	return c.controlJob(ctx, key, (*jobs.Runner).Pause)
}

// ResumeJob ends the pause of PauseJob. A cron job continues with its next tick. ResumeJob returns
// nil for a job that is not paused, and otherwise the errors of PauseJob.
func (c *Cluster) ResumeJob(ctx context.Context, key string) error {
	return c.controlJob(ctx, key, (*jobs.Runner).Resume)
}

func (c *Cluster) controlJob(ctx context.Context, key string, do func(*jobs.Runner, context.Context, string) error) error {
	if err := cmp.Or(c.usable(), checkKey(key)); err != nil {
		return err
	}
	return c.explainJoin(do(c.jobs, ctx, key))
}

// jobRequest checks the arguments of a Run method, and returns the options for the job's lock. errs
// has the errors that the caller found. key must leave room for suffix more bytes.
func (c *Cluster) jobRequest(errs input.Errors, key string, suffix int, hasJob bool, opts []LockOption) (session.Request, error) {
	if err := checkKey(key); err != nil {
		errs = append(errs, err)
	} else if most := wire.MaxKey - suffix; len(key) > most {
		errs.Limit("a key of %d bytes; at most %d for this kind of job", len(key), most)
	}
	if !hasJob {
		errs.Invalid("job", "nil", "pass the function to run")
	}
	o, err := buildLockOptions(opts)
	o.checkForJob(&errs)
	return o.request(c.sessions), errors.Join(c.usable(), errs.Err(), err)
}

func (o *lockOptions) checkForJob(errs *input.Errors) {
	names := []string{"Shared", "Limit", "Weight", "TTL", "Detached", "Wait", "AsyncUnlock"}
	for i, set := range []bool{o.shared, o.limit != 0, o.weight != 0, o.ttl != 0, o.detached != 0, o.wait != 0, o.async} {
		if set {
			errs.Invalid("LockOption", names[i], "a job accepts only Value, Caller and Cooldown")
		}
	}
}

func init() {
	jobs.RunnerOf = func(l jobs.Lock) *jobs.Runner { return l.(*Lock).cluster.jobs }
}

// lockForJob is Lock for a request that is already validated.
func (c *Cluster) lockForJob(ctx context.Context, r session.Request) (_ jobs.Lock, err error) {
	if !r.Unmeasured {
		r.Call = c.observers.Begin(ctx, r.Keys...)
		defer c.observers.End(r.Call, &err)
	}
	outer := c.nest(ctx, &r)
	r.Background = true
	grant, err := c.take(ctx, r, 0)
	if err != nil {
		return nil, err
	}
	return &Lock{cluster: c, grant: grant, outer: outer}, nil
}

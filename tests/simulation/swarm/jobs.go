//go:build long || slowbuild

package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// swarmJob is a job that every process runs. Its name is its key.
type swarmJob struct {
	name    string
	kind    jobs.Kind
	keys    int           // the number of locks it holds in a healthy fleet
	stopsIn time.Duration // how long it keeps running after cancellation
	cronHabits
}

func (j swarmJob) String() string {
	if j.kind == jobs.Cron {
		return fmt.Sprintf("%s (%s, stops in %s)", j.name, j.cronHabits, j.stopsIn)
	}
	return fmt.Sprintf("%s (%d keys, stops in %s)", j.name, j.keys, j.stopsIn)
}

var (
	singletonJob = swarmJob{name: "singleton", kind: jobs.Singleton, keys: 1}
	shardedJob   = swarmJob{name: "shards", kind: jobs.Shards}
	frequentJob  = swarmJob{name: "cron", kind: jobs.Cron, cronHabits: cronHabits{schedule: distlock.Every(2 * time.Second)}}

	// swarmJobs are templates, which drawJobDetails completes.
	swarmJobs = []swarmJob{singletonJob, shardedJob, frequentJob}
)

// Singletons and shards move to another process when a fault hits the one running them.
var onMovingJobs = swarmFocus{
	name: "jobs that move",
	fleet: func(p *Plan, rng *rand.Rand) {
		p.Size, p.Voters, p.troubledStart = max(p.Size, 3), max(p.Voters, 3), false
		p.jobs = someOf(rng, 1, 2, []swarmJob{singletonJob, shardedJob})
	},
	steps: func(p *Plan, rng *rand.Rand) {
		kinds := p.fitting(kindsNamed("restart gracefully", "kill", "scale up", "scale down", "isolate each", "pause", "pause a job",
			"cut single links", "cut in one direction", "overload", "freeze the network", "delay", "lose packets", "break streams"))
		p.addSteps(rng, someOf(rng, 3, 6, kinds), []targets{aRunner, aRunner, theLeader, anyOne}, stepTiming{
			count: 4 + rng.IntN(6), gaps: []time.Duration{2 * time.Second}, lengths: []time.Duration{5 * time.Second}, inTurn: !world.OneIn(rng, 3),
		})
	},
}

// drawJobDetails randomly chooses how p's jobs behave. Call it after generating p's steps.
func (p *Plan) drawJobDetails(rng *rand.Rand) {
	if slices.ContainsFunc(p.jobs, swarmJob.isCron) {
		p.jobs = append(p.jobs, p.drawNightlyJobs(rng)...)
	}
	for i := range p.jobs {
		job := &p.jobs[i]
		job.stopsIn = world.OneOf(rng, 0, 0, 50*time.Millisecond, 500*time.Millisecond)
		switch job.kind {
		case jobs.Shards:
			job.keys = 2 + rng.IntN(world.OneOf(rng, 3, 15))
		case jobs.Cron:
			job.drawRuns(rng, p.Settings.TTL)
		}
	}
}

func (j swarmJob) isCron() bool { return j.kind == jobs.Cron }

// offer runs job whenever the cluster assigns it to p. It returns when p stops or the simulation is
// over.
func (p *Process) offer(job swarmJob) {
	var err error
	// Use the workload's context rather than the process's, so that it's up to Leave to stop the job.
	switch job.kind {
	case jobs.Singleton:
		err = p.Cluster.RunSingleton(p.ctx, job.name, func(ctx context.Context) error { return p.runUntilCancelled(ctx, job) })
	case jobs.Shards:
		err = p.Cluster.RunShards(p.ctx, job.name, job.keys, func(ctx context.Context, _ int) error {
			p.shardStarts.Add(1)
			p.ownShards.Add(1)
			defer p.ownShards.Add(-1)
			return p.runUntilCancelled(ctx, job)
		})
	case jobs.Cron:
		err = p.Cluster.RunCron(p.ctx, job.name, job.schedule, func(ctx context.Context, tick time.Time) error { return p.runTick(ctx, job, tick) })
	}
	p.expect(job.name, err)
	if isStopping := p.ctx.Err() != nil || p.Wanted.Err() != nil; err == nil && !isStopping {
		p.swarm.World.Errorf("the call of the job %s has returned in m%d, which runs on", job.name, p.Host.Index)
	}
}

// runUntilCancelled is the body of a singleton or a shard.
func (p *Process) runUntilCancelled(ctx context.Context, job swarmJob) error {
	lock := distlock.LockFrom(ctx)
	// A job keeps its lock across a short pause, so we may see the same token again.
	_, again := p.jobFences.LoadOrStore(lock.Fence(), true)
	h := p.swarm.Checker.granted(p, world.Claim{Repeated: again}, world.CallStart{}, lock)
	p.runningJobs.Add(1)
	defer p.runningJobs.Add(-1)
	err := p.work(ctx, job, longerThanAnyRun)
	if errors.Is(lock.Err(), distlock.ErrExpired) {
		p.swarm.World.Errorf("the lock of a job has got the default TTL: %v", lock.Err())
	}
	h.releasing()
	return err
}

const longerThanAnyRun = 1000 * time.Hour

// work simulates a run of length d. If ctx is cancelled first, it returns ctx.Err() after the job's
// shutdown delay.
func (p *Process) work(ctx context.Context, job swarmJob, d time.Duration) error {
	p.ownRuns.Add(1)
	defer p.ownRuns.Add(-1)
	if p.isFaulty(ctx) {
		p.faultyRuns.Add(1)
		defer p.faultyRuns.Add(-1)
		if p.prolongs.Load() {
			d = longerThanAnyRun
		}
	}
	if world.SleepWithin(ctx, d) {
		return nil
	}
	p.hang()
	if !p.Instance.Stopped() { // a killed process stops immediately
		time.Sleep(job.stopsIn)
	}
	return ctx.Err()
}

// jobControl is a Cluster method that an operator uses to control a job, such as PauseJob.
type jobControl func(c *distlock.Cluster, ctx context.Context, key string) error

// controlJob calls control on r in the background. Any fault may make it fail.
func (s *Swarm) controlJob(r *world.Replica, control jobControl, job swarmJob) {
	const limit = 2 * time.Second
	if c := r.Cluster(); c != nil {
		ctx := s.World.Until(limit)
		s.workers.Go(func() { s.World.Note("m%d controls %s: %v", r.Index, job.name, control(c, ctx, job.name)) })
		s.postponeRecovery(limit)
	}
}

// chooseJob returns the job that step acts on. It favors cron jobs that are currently running.
func (s *Swarm) chooseJob(step swarmStep) swarmJob {
	running := slices.DeleteFunc(slices.Clone(s.Plan.jobs), func(job swarmJob) bool { return !s.ticks.isRunning(job) })
	if len(running) > 0 && world.OneIn(step.rng, 2) {
		return world.OneOf(step.rng, running...)
	}
	return world.OneOf(step.rng, s.Plan.jobs...)
}

func (s *Swarm) pauseJob(step swarmStep) {
	job := s.chooseJob(step)
	s.pausedJobs = append(s.pausedJobs, job)
	s.controlJob(s.choose(step)[0], (*distlock.Cluster).PauseJob, job)
	s.Later(step.lasts, func() { s.controlJob(s.Pick(step.rng, 1)[0], (*distlock.Cluster).ResumeJob, job) })
}

func (s *Swarm) triggerJob(step swarmStep) {
	job := s.chooseJob(step)
	s.ticks.noteTrigger(job)
	s.controlJob(s.choose(step)[0], (*distlock.Cluster).TriggerJob, job)
}

// forceJob force-unlocks a job's key, as an operator would to abort a hung run.
func (s *Swarm) forceJob(step swarmStep) {
	s.controlJob(s.choose(step)[0], func(c *distlock.Cluster, ctx context.Context, key string) error {
		(&world.Load{World: s.World}).Force(ctx, c, key)
		return ctx.Err()
	}, s.chooseJob(step))
}

// resumeJobs repeats every ResumeJob call after recovery. It tolerates ErrInvalid, because a new
// cluster may not know about the job yet.
func (s *Swarm) resumeJobs() {
	for _, job := range s.pausedJobs {
		if err := s.Replicas[0].Cluster().ResumeJob(s.World.Until(world.ServedWithin), job.name); err != nil && !errors.Is(err, distlock.ErrInvalid) {
			s.World.Fatalf("resume %s: %v", job.name, err)
		}
	}
}

// pauseAllJobs pauses every job. The cluster must be healthy.
func (s *Swarm) pauseAllJobs() {
	for _, job := range s.Plan.jobs {
		s.pausedJobs = append(s.pausedJobs, job)
		if err := s.Replicas[0].Cluster().PauseJob(s.World.Until(world.ServedWithin), job.name); err != nil {
			s.World.Fatalf("pause %s: %v", job.name, err)
		}
	}
}

// checkJobsArePaused checks that the jobs paused by pauseAllJobs are still paused in the cluster
// that follows a clean shutdown.
func (s *Swarm) checkJobsArePaused() {
	s.Wait(time.Second) // let the application register its jobs
	all, err := s.Replicas[0].Cluster().Jobs(s.World.Until(world.ServedWithin))
	runs := func(job distlock.JobInfo) bool { return !job.Paused || len(job.Running) > 0 }
	if err != nil || len(all) != len(s.Plan.jobs) || slices.ContainsFunc(all, runs) {
		s.World.Errorf("a saved job is lost: %+v, %v", all, err)
	}
}

// awaitJobs waits until all jobs are running and the shards have settled into an even distribution.
func (s *Swarm) awaitJobs() {
	keys, ticks, wantsTick := 0, s.work.ticks.Load(), false
	for _, job := range s.Plan.jobs {
		keys += job.keys
		// Don't expect a tick if clocks were skewed: a process whose clock was ahead has already run
		// future ticks.
		wantsTick = wantsTick || job.isCron() && !s.Checker.hasBroken(wallClocksAgree)
	}
	limit := longestJobPause + s.longest.TTL + world.EvenWithin
	if !s.eventually(limit, func() bool {
		return int(s.work.runningJobs.Load()) == keys && (!wantsTick || s.work.ticks.Load() > ticks) && s.shardsStayEven()
	}) {
		s.World.Fatalf("the jobs do not run within %s: %d of %d keys, %d ticks, and the shards are spread as %v",
			limit, s.work.runningJobs.Load(), keys, s.work.ticks.Load()-ticks, s.sharesOfShards())
	}
}

// shardsStayEven reports whether the processes' shard counts differ by at most one, and no shard
// moves for a while. The first even distribution may not be final, because a session can still
// expire after the last fault.
func (s *Swarm) shardsStayEven() bool {
	shares, starts := s.sharesOfShards(), s.work.shardStarts.Load()
	switch most := slices.Max(shares); {
	case most == 0: // the plan has no shards
		return true
	case most-slices.Min(shares) > 1:
		return false
	}
	time.Sleep(world.EvenWithin)
	return s.work.shardStarts.Load() == starts && slices.Equal(s.sharesOfShards(), shares)
}

// sharesOfShards returns how many shards each process runs.
func (s *Swarm) sharesOfShards() []int32 {
	shares := make([]int32, len(s.Replicas))
	for i, r := range s.Replicas {
		if p := s.Host(r).application.Load(); p != nil {
			shares[i] = p.ownShards.Load()
		}
	}
	return shares
}

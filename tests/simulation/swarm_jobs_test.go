package simulation_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock"
)

// swarmJob is a job that every process runs. Its name is its key.
type swarmJob struct {
	name string
	keys int // how many of its locks are held while all is well
	run  func(*swarmProcess, context.Context) error
}

func (j swarmJob) String() string { return j.name }

const swarmShards = 3

var swarmJobs = []swarmJob{
	{"singleton", 1, func(p *swarmProcess, ctx context.Context) error { return p.c.RunSingleton(ctx, "singleton", p.runJob) }},
	{"shards", swarmShards, func(p *swarmProcess, ctx context.Context) error {
		return p.c.RunShards(ctx, "shards", swarmShards, func(ctx context.Context, _ int) error { return p.runJob(ctx) })
	}},
	{"cron", 0, func(p *swarmProcess, ctx context.Context) error {
		return p.c.RunCron(ctx, "cron", distlock.Every(2*time.Second), p.runTick)
	}},
}

// runJob is the body of a singleton or a shard.
func (p *swarmProcess) runJob(ctx context.Context) error {
	lock := distlock.LockFrom(ctx)
	// A job keeps its lock through a short pause.
	_, again := p.jobFences.LoadOrStore(lock.Fence(), true)
	h := p.swarm.checker.granted(p, claim{adopted: again}, callStart{}, lock)
	p.runningJobs.Add(1)
	defer p.runningJobs.Add(-1)
	<-ctx.Done()
	if errors.Is(lock.Err(), distlock.ErrExpired) {
		p.swarm.w.errorf("the lock of a job has got the default TTL: %v", lock.Err())
	}
	h.releasing()
	return ctx.Err()
}

// runTick is the body of the cron job. It never fails, so no tick may run again.
func (p *swarmProcess) runTick(ctx context.Context, tick time.Time) error {
	h := p.swarm.checker.granted(p, claim{}, callStart{}, distlock.LockFrom(ctx))
	p.swarm.checker.ticked(h, tick)
	p.ticks.Add(1)
	sleepWithin(ctx, 300*time.Millisecond)
	h.releasing()
	return nil
}

// jobControl is a method of Cluster with which an operator controls a job.
type jobControl func(c *distlock.Cluster, ctx context.Context, key string) error

// controlJob calls control on r in the background. Any fault may make it fail.
func (s *swarm) controlJob(r *replica, control jobControl, job swarmJob) {
	const limit = 2 * time.Second
	if c := r.cluster(); c != nil {
		ctx := s.w.until(limit)
		s.workers.Go(func() { s.w.note("m%d controls %s: %v", r.i, job, control(c, ctx, job.name)) })
		s.postponeRecovery(limit)
	}
}

func (s *swarm) pauseJob(step swarmStep) {
	job := oneOf(step.rng, s.plan.jobs...)
	s.pausedJobs = append(s.pausedJobs, job)
	s.controlJob(s.choose(step)[0], (*distlock.Cluster).PauseJob, job)
	s.later(step.lasts, func() { s.controlJob(s.pick(step.rng, 1)[0], (*distlock.Cluster).ResumeJob, job) })
}

func (s *swarm) triggerJob(step swarmStep) {
	s.controlJob(s.choose(step)[0], (*distlock.Cluster).TriggerJob, oneOf(step.rng, s.plan.jobs...))
}

// resumeJobs repeats each ResumeJob after the recovery. A new cluster may not list the job yet.
func (s *swarm) resumeJobs() {
	for _, job := range s.pausedJobs {
		if err := s.replicas[0].cluster().ResumeJob(s.w.until(servedWithin), job.name); err != nil && !errors.Is(err, distlock.ErrInvalid) {
			s.w.fatalf("resume %s: %v", job, err)
		}
	}
}

// pauseAllJobs pauses the jobs of a cluster that works.
func (s *swarm) pauseAllJobs() {
	for _, job := range s.plan.jobs {
		s.pausedJobs = append(s.pausedJobs, job)
		if err := s.replicas[0].cluster().PauseJob(s.w.until(servedWithin), job.name); err != nil {
			s.w.fatalf("pause %s: %v", job, err)
		}
	}
}

// checkJobsArePaused checks that the cluster after a clean end knows the pauses of pauseAllJobs.
func (s *swarm) checkJobsArePaused() {
	s.wait(time.Second) // the application registers its jobs
	all, err := s.replicas[0].cluster().Jobs(s.w.until(servedWithin))
	runs := func(job distlock.JobInfo) bool { return !job.Paused || len(job.Running) > 0 }
	if err != nil || len(all) != len(s.plan.jobs) || slices.ContainsFunc(all, runs) {
		s.w.errorf("a saved job is lost: %+v, %v", all, err)
	}
}

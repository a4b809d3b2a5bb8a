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

// Plans with cron jobs use two kinds. The frequent job is due every two seconds, so every fault
// hits one of its ticks, but the next run soon hides what happened to that tick. Nightly jobs have
// only one tick per simulation, so a lost tick must still be visible at the end, and no later tick
// supersedes their retries.

const nightlyJobs = 4

// nightly is a schedule that fires daily at this offset from midnight UTC. Virtual time starts at
// midnight.
type nightly time.Duration

func (n nightly) Next(t time.Time) time.Time {
	const day = 24 * time.Hour
	return t.Add(-time.Duration(n)).Truncate(day).Add(day + time.Duration(n))
}

// cronHabits describes when a cron job is due and how its runs behave.
type cronHabits struct {
	schedule   distlock.Schedule
	lasts      time.Duration // the duration of a run that isn't cancelled
	failures   int           // the number of failed runs before each success
	retryAfter time.Duration // if nonzero, errors are wrapped in RetryAfter
}

func (h cronHabits) String() string {
	text := fmt.Sprintf("lasts %s, %d failures, RetryAfter %s", h.lasts, h.failures, h.retryAfter)
	if at, isNightly := h.schedule.(nightly); isNightly {
		return fmt.Sprintf("due at %s, %s", time.Duration(at), text)
	}
	return text
}

func (h cronHabits) isNightly() bool {
	_, isNightly := h.schedule.(nightly)
	return isNightly
}

// succeedsWithin bounds the time from a tick to its successful run, provided that no fault disrupts
// the retries.
func (h cronHabits) succeedsWithin() time.Duration {
	return time.Duration(h.failures+1) * (h.lasts + h.retryAfter)
}

// drawRuns randomly chooses how the job's runs behave. Long runs last long enough for a fault to
// expire their session.
func (h *cronHabits) drawRuns(rng *rand.Rand, ttl time.Duration) {
	const short = 300 * time.Millisecond
	if h.isNightly() {
		h.lasts, h.failures = world.OneOf(rng, short, ttl, 3*ttl), world.OneOf(rng, 0, 0, 1, 2)
		h.retryAfter = world.OneOf(rng, 0, 100*time.Millisecond, time.Second, 2*ttl)
		return
	}
	// Most runs are short and succeed. If the job reported a failure all the time, we couldn't detect
	// a tick that was lost without a report.
	h.lasts, h.failures = world.OneOf(rng, short, short, short, short, 3*time.Second), world.OneOf(rng, 0, 0, 0, 1)
	h.retryAfter = world.OneOf(rng, 0, 100*time.Millisecond, 3*time.Second)
}

// drawNightlyJobs returns jobs whose ticks fall between p's first grants and its recovery.
func (p *Plan) drawNightlyJobs(rng *rand.Rand) (all []swarmJob) {
	var lastStep, lastRepair time.Duration
	for _, step := range p.steps {
		lastStep += step.after
		lastRepair = max(lastRepair, lastStep+step.lasts)
	}
	for i := range nightlyJobs {
		at := p.startsWithin + p.Settings.TTL + world.RandomDuration(rng, lastRepair+3*p.Settings.TTL)
		schedule := nightly(at.Truncate(time.Millisecond))
		all = append(all, swarmJob{name: fmt.Sprint("nightly", i), kind: jobs.Cron, cronHabits: cronHabits{schedule: schedule}})
	}
	return all
}

var errRunFails = errors.New("the run fails")

// runTick is the body of a cron job.
func (p *Process) runTick(ctx context.Context, job swarmJob, tick time.Time) error {
	h := p.swarm.Checker.granted(p, world.Claim{}, world.CallStart{}, distlock.LockFrom(ctx))
	defer h.releasing()
	run := p.swarm.ticks.begin(p, job, tick, h)
	if !job.isNightly() {
		p.ticks.Add(1)
	}
	err := p.work(ctx, job, job.lasts)
	if err == nil && run.number%(job.failures+1) < job.failures {
		err = errRunFails
	}
	p.swarm.ticks.end(run, outcomeOf(job, err, context.Cause(ctx)))
	if job.retryAfter > 0 {
		return distlock.RetryAfter(job.retryAfter, err)
	}
	return err
}

// A tick can be lost if its process or cluster terminates shortly before the tick or during its
// run. This is most common in small fleets, where any shutdown can terminate the cluster.
var onTicks = swarmFocus{
	name:  "the ticks of cron jobs",
	fleet: (*Plan).useFleetForCron,
	steps: func(p *Plan, rng *rand.Rand) {
		kinds := slices.Concat(
			someOf(rng, 1, 2, kindsNamed("kill", "restart gracefully", "replace", "switch machines off")),
			someOf(rng, 1, 2, p.fitting(kindsNamed("isolate each", "pause", "break streams", "trouble the witness", "partition from the witness too"))),
			someOf(rng, 0, 1, jobActions),
		)
		outlasts := p.Settings.TTL + p.Settings.witnessTimeout
		for range 2 + rng.IntN(3) {
			p.addSteps(rng, []stepKind{approachingATick}, []targets{everyOne}, stepTiming{
				count: 1, gaps: []time.Duration{2 * outlasts}, lengths: []time.Duration{outlasts},
			})
			p.addSteps(rng, kinds, []targets{aRunner, aRunner, theLeader, allButOne, everyOne, everyOne}, stepTiming{
				count: 1 + rng.IntN(2), gaps: []time.Duration{time.Millisecond}, lengths: []time.Duration{time.Second, 2 * outlasts},
			})
		}
	},
}

// A retry can be lost if the session expires during the run, leaving the process that ran it as the
// only one that knows about the retry.
var onRetries = swarmFocus{
	name:  "the retries of cron jobs",
	fleet: (*Plan).useFleetForCron,
	steps: func(p *Plan, rng *rand.Rand) {
		outlasts := p.Settings.TTL + p.Settings.witnessTimeout
		brief := stepTiming{count: 1, gaps: []time.Duration{time.Millisecond}, lengths: []time.Duration{time.Second}}
		long := brief
		long.least = outlasts
		for range 1 + rng.IntN(3) {
			p.addSteps(rng, []stepKind{enteringARun}, []targets{everyOne}, oneAtATime(1, time.Second))
			if p.HasWitness() && (p.Size == 1 || world.OneIn(rng, 3)) {
				p.addSteps(rng, kindsNamed("trouble the witness"), []targets{everyOne}, long)
			} else {
				p.addSteps(rng, kindsNamed("isolate each", "cut in one direction", "freeze the network", "pause"), []targets{aRunner}, long)
			}
			if world.OneIn(rng, 4) {
				p.addSteps(rng, jobActions, []targets{theOthers}, brief)
			}
		}
	},
}

// useFleetForCron gives p cron jobs, and a small fleet with a witness or a DataDir.
func (p *Plan) useFleetForCron(rng *rand.Rand) {
	p.Size, p.troubledStart, p.wallsDiffer = world.OneOf(rng, 1, 1, 2, 2, 3, 3, 3, 4), false, false
	p.Settings.Durable = world.OneIn(rng, 3)
	p.Settings.witness = !p.Settings.Durable || world.OneIn(rng, 2)
	if p.Settings.Durable {
		p.platform = world.OneOf(rng, world.Machines, world.StatefulSet)
	}
	p.jobs, p.CallEvery = []swarmJob{frequentJob}, 2*time.Second
}

var (
	approachingATick = stepKind{name: "wait until a tick is near", do: (*Swarm).approachTick}
	enteringARun     = stepKind{name: "wait until a nightly job runs", do: (*Swarm).enterRun}

	jobActions = append(kindsNamed("pause a job", "trigger a job"), stepKind{name: "force the key of a job", do: (*Swarm).forceJob})
)

// enterRun waits for the next nightly tick, if there is one. It times the next step to land either
// early in that run or between the commits that complete it.
func (s *Swarm) enterRun(step swarmStep) {
	due := s.nightlyJobsDueWithin(time.Hour)
	if len(due) == 0 {
		return
	}
	now := time.Now()
	job := slices.MinFunc(due, func(a, b swarmJob) int { return a.schedule.Next(now).Compare(b.schedule.Next(now)) })
	early := job.lasts/4 + world.RandomDuration(step.rng, job.lasts/4)
	s.Wait(job.schedule.Next(now).Sub(now) + world.OneOf(step.rng, early, early, job.lasts+s.someCommits(step.rng)))
}

func (s *Swarm) nightlyJobsDueWithin(d time.Duration) []swarmJob {
	return slices.DeleteFunc(slices.Clone(s.Plan.jobs), func(job swarmJob) bool {
		return !job.isNightly() || time.Until(job.schedule.Next(time.Now())) > d
	})
}

// someCommits returns a random fraction of the time taken by the commits that start and finish a
// run.
func (s *Swarm) someCommits(rng *rand.Rand) time.Duration {
	return time.Duration(rng.Int64N(int64(30 * s.Plan.Latency)))
}

// approachTick times the next step to land just before a tick, between the commits that start or
// finish its run, or during the run. It prefers a nightly tick that is due within step.lasts.
func (s *Swarm) approachTick(step swarmStep) {
	job := s.Plan.jobs[0]
	if due := s.nightlyJobsDueWithin(step.lasts); len(due) > 0 {
		job = world.OneOf(step.rng, due...)
	}
	commits := s.someCommits(step.rng)
	offset := world.OneOf(step.rng, -world.RandomDuration(step.rng, s.Settings.TTL), commits, world.RandomDuration(step.rng, job.lasts), job.lasts+commits)
	s.Wait(time.Until(job.schedule.Next(time.Now()).Add(offset)))
}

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

// A plan with cron jobs has two kinds of them. One is due every two seconds, so each fault hits one
// of its ticks. But its next run soon hides what has become of that tick. The others are nightly
// jobs, which have a single tick in a run of the swarm. They must still show a lost tick at the
// end, and no later tick replaces their retries.

const nightlyJobs = 4

// nightly is a schedule that is due each day at this time after midnight in UTC. Virtual time
// begins at midnight.
type nightly time.Duration

func (n nightly) Next(t time.Time) time.Time {
	const day = 24 * time.Hour
	return t.Add(-time.Duration(n)).Truncate(day).Add(day + time.Duration(n))
}

// cronHabits say when a cron job is due, and how its runs go.
type cronHabits struct {
	schedule   distlock.Schedule
	lasts      time.Duration // each run, unless it is cancelled
	failures   int           // so many runs fail before each one that succeeds
	retryAfter time.Duration // wraps each error in RetryAfter, unless it is zero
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

// succeedsWithin bounds the time from a tick to its success, if no fault disturbs the retries.
func (h cronHabits) succeedsWithin() time.Duration {
	return time.Duration(h.failures+1) * (h.lasts + h.retryAfter)
}

// drawRuns decides how the runs go. A long one outlasts a session that a fault ends.
func (h *cronHabits) drawRuns(rng *rand.Rand, ttl time.Duration) {
	const short = 300 * time.Millisecond
	if h.isNightly() {
		h.lasts, h.failures = world.OneOf(rng, short, ttl, 3*ttl), world.OneOf(rng, 0, 0, 1, 2)
		h.retryAfter = world.OneOf(rng, 0, 100*time.Millisecond, time.Second, 2*ttl)
		return
	}
	// Most runs are short and succeed, because a job that always shows a fault can hide nothing.
	h.lasts, h.failures = world.OneOf(rng, short, short, short, short, 3*time.Second), world.OneOf(rng, 0, 0, 0, 1)
	h.retryAfter = world.OneOf(rng, 0, 100*time.Millisecond, 3*time.Second)
}

// drawNightlyJobs returns jobs whose ticks lie between the first grants and the recovery of p.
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

// A tick gets lost if its process or its cluster ends shortly before it, or during its run. Small
// fleets have that most often, because each stop can end their cluster.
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

// A retry gets lost if the session ends during the run, and only that process knows of the retry.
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

// enterRun waits for the next nightly tick, if one is left. The next step then comes early in its
// run, or between the commits that end that run.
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

// someCommits returns a part of the time that the commits at the start and the end of a run take.
func (s *Swarm) someCommits(rng *rand.Rand) time.Duration {
	return time.Duration(rng.Int64N(int64(30 * s.Plan.Latency)))
}

// approachTick waits until the next step comes just before a tick, between the commits that begin
// or end its run, or in that run. It prefers a nightly tick that is due within the length of step.
func (s *Swarm) approachTick(step swarmStep) {
	job := s.Plan.jobs[0]
	if due := s.nightlyJobsDueWithin(step.lasts); len(due) > 0 {
		job = world.OneOf(step.rng, due...)
	}
	commits := s.someCommits(step.rng)
	offset := world.OneOf(step.rng, -world.RandomDuration(step.rng, s.Settings.TTL), commits, world.RandomDuration(step.rng, job.lasts), job.lasts+commits)
	s.Wait(time.Until(job.schedule.Next(time.Now()).Add(offset)))
}

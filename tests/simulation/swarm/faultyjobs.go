//go:build long || slowbuild

package swarm

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A job can itself be the fault, by ignoring cancellation or by killing every process that runs it.
// The first step simulates one of these in a healthy fleet and checks what the manual promises.
// Later steps combine them with other faults.
var onFaultyJobs = swarmFocus{
	name: "jobs that hang or kill their process",
	fleet: func(p *Plan, rng *rand.Rand) {
		p.useFleetForCron(rng)
		p.Size, p.Voters = world.OneOf(rng, 3, 3, 4), 3
		p.jobs = []swarmJob{world.OneOf(rng, swarmJobs...)}
	},
	steps: func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, world.OneOf(rng, hangingInACalmFleet, killingInACalmFleet, killingInACalmFleet))
		timing := stepTiming{count: 1, gaps: []time.Duration{2 * time.Second}, lengths: []time.Duration{20 * time.Second}}
		p.addSteps(rng, []stepKind{hangingJobs, killingJob}, []targets{everyOne}, timing)
		timing.count, timing.lengths = 3, []time.Duration{5 * time.Second}
		others := append(p.fitting(kindsNamed("restart gracefully", "scale up", "isolate each", "pause")), jobActions...)
		p.addSteps(rng, others, []targets{aRunner, aRunner, anyOne}, timing)
	},
}

var (
	hangingInACalmFleet = stepKind{name: "a cancelled job hangs for minutes", do: (*Swarm).checkHangIsReported}
	killingInACalmFleet = stepKind{name: "a job kills its processes for over a minute", do: (*Swarm).checkCrashesSlowDown}

	hangingJobs = stepKind{name: "cancelled jobs hang", do: func(s *Swarm, step swarmStep) { s.hangJobs(step.lasts) }}
	killingJob  = stepKind{name: "a job kills its processes", do: func(s *Swarm, step swarmStep) { s.poisonJob(step.rng, step.lasts) }}
)

// faultyJobPoll is the polling interval for faulty jobs. It is shorter than any job run.
const faultyJobPoll = 100 * time.Millisecond

// hangJobs keeps cancelled jobs from returning for d.
func (s *Swarm) hangJobs(d time.Duration) {
	s.work.hangs.Add(1)
	s.Later(d, func() { s.work.hangs.Add(-1) })
}

// hang blocks a cancelled job for as long as hangJobs is in effect and the process is alive.
func (p *Process) hang() {
	for p.hangs.Load() > 0 && !p.Instance.Stopped() && p.ctx.Err() == nil {
		time.Sleep(faultyJobPoll)
	}
}

// isFaulty reports whether ctx belongs to the plan's first job or, if that has shards, to shard 0.
func (p *Process) isFaulty(ctx context.Context) bool {
	return strings.TrimSuffix(distlock.LockFrom(ctx).Key(), "/0") == p.swarm.Plan.jobs[0].name
}

// faultyRunner returns the replica that is running the faulty job (see isFaulty), or nil.
func (s *Swarm) faultyRunner() *world.Replica {
	for _, r := range s.Replicas {
		if p := s.Host(r).application.Load(); p != nil && p.faultyRuns.Load() > 0 && len(r.Busy) == 0 {
			return r
		}
	}
	return nil
}

// poisonJob kills whichever process runs the faulty job, repeatedly, for d. The returned counter is
// incremented for each crash as the swarm waits.
func (s *Swarm) poisonJob(rng *rand.Rand, d time.Duration) (crashes *int) {
	crashes = new(int)
	end, down := time.Now().Add(d), s.Settings.TTL+world.RandomDuration(rng, 2*s.Settings.TTL)
	var poll func()
	poll = func() {
		if r := s.faultyRunner(); r != nil {
			*crashes++
			s.Record("the job kills %s", r.Name)
			s.RestartInPlace(r, false, down)
		}
		if time.Now().Before(end) {
			s.Later(faultyJobPoll, poll)
		}
	}
	poll()
	return crashes
}

func (s *Swarm) checkCrashesSlowDown(step swarmStep) {
	// Backoffs of 1, 4, 16 and 60 s put the fifth crash beyond this window.
	const window, most = 80 * time.Second, 4
	s.awaitJobs()
	s.awaitCalm() // a takeover forgets a job that no heartbeat has saved yet, along with its crashes
	crashes := s.poisonJob(step.rng, window)
	s.Wait(window)
	if *crashes == 0 || *crashes > most {
		s.World.Errorf("a job does not back off: got %d crashes in %s, want 1 to %d", *crashes, window, most)
	}
	s.Wait(longestJobPause) // so that the later steps find the job running
}

func (s *Swarm) checkHangIsReported(swarmStep) {
	const reportedWithin = 2*time.Minute + 5*time.Second
	job, c := s.Plan.jobs[0], s.Replicas[0].Cluster()
	s.awaitJobs()
	s.work.hangs.Add(1)
	defer s.work.hangs.Add(-1)
	// On a slow network, a cron run is over before PauseJob reaches it, so make the next run last.
	s.work.prolongs.Store(true)
	s.Wait(job.lasts)
	if !s.eventually(longestJobPause, func() bool { return s.faultyRunner() != nil }) {
		s.World.Fatalf("got no run of %s to cancel, want one", job.name)
	}
	s.work.prolongs.Store(false)
	s.World.Succeeds(c.PauseJob(s.World.Until(world.ServedWithin), job.name))
	s.Wait(job.lasts + time.Second)
	s.World.Succeeds(c.ResumeJob(s.World.Until(world.ServedWithin), job.name))
	s.Wait(reportedWithin)
	if seen := s.lookAt(job); !seen.allShowFault() || !strings.Contains(seen.listed.Last.Err, "force-unlock") {
		s.World.Errorf("a job hangs unseen: got %v, want a failure with the key to force-unlock", seen)
	}
}

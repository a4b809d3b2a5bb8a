package simulation_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// The swarm is one simulation of everything. Each seed switches most features off and draws a plan
// from the rest, so that a rare combination gets a whole run to itself.
// docs/contributing/testing.md describes it. Its files are:
//
//	swarm_plan_test.go        what a seed draws, and the conditions that a plan can break
//	swarm_focus_test.go       how most plans are steered to rare states
//	swarm_singlerules_test.go the states in which a promise rests on a single rule
//	swarm_fleet_test.go       the processes and their settings
//	swarm_site_test.go        the machines, the addresses and the DNS
//	swarm_platform_test.go    the Platform, which knows the processes that have ended
//	swarm_faults_test.go      the faults of networks, machines, clocks and the witness
//	swarm_disks_test.go       the faults of disks, and the comparison of the logs
//	swarm_operator_test.go    restarts, scaling, updates and mistakes
//	swarm_operations_test.go  those of whole fleets, with the default timeouts
//	swarm_incidents_test.go   processes that start while others are in trouble
//	swarm_rollout_test.go     the rolling update of a careful orchestrator
//	swarm_setup_test.go       adding, removing and copying a witness
//	swarm_outages_test.go     the failures that must cost nothing, or little time
//	swarm_promises_test.go    the events of the recommended setups, each with its limit
//	swarm_losses_test.go      those of them in which a cluster with a witness ends
//	swarm_bursts_test.go      a full state, and a flood of events
//	swarm_votes_test.go       a fault while a vote moves
//	swarm_events_test.go      one run of each event that few seeds draw
//	swarm_workload_test.go    the locks of the application
//	swarm_sidecalls_test.go   the calls that it makes beside those, and its Defaults
//	swarm_requests_test.go    how it makes a request, and which errors it accepts
//	swarm_jobs_test.go        its jobs, and the check of even shards
//	swarm_cron_test.go        its cron jobs, and the faults that aim at their ticks
//	swarm_faultyjobs_test.go  jobs that hang, or kill their process
//	swarm_api_test.go         the calls, options and settings that no plan has
//	swarm_checks_test.go      the checks of safety
//	swarm_record_test.go      those of the witness's record
//	swarm_transitions_test.go those of its transitions
//	swarm_recovery_test.go    the checks of the recovery
//	swarm_timers_test.go      those of the timers
//	swarm_ticks_test.go       those of the ticks and retries of cron jobs
//	swarm_reports_test.go     what the clusters report of those jobs
//	swarm_refusals_test.go    which request explains ErrHeld or ErrBusy
//	swarm_ledger_test.go      which fault explains a lost lock
//	swarm_allowances_test.go  all that the checks let pass

func TestVirtualSwarm(t *testing.T) {
	virtual(t, 100, func(w *world) { playSwarm(w, drawSwarmPlan(w.seed)) })
}

// Few seeds of the swarm have one of these focuses, so each also has runs of its own.
func TestVirtualJobsUnderFaults(t *testing.T) {
	t.Parallel()
	for name, focus := range map[string]swarmFocus{"ticks": onTicks, "retries": onRetries, "moves": onMovingJobs, "faulty": onFaultyJobs} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 4, func(w *world) { playSwarm(w, drawPlanWith(focus, w.seed)) })
		})
	}
}

// swarm is one run. Only the test's goroutine uses its fields, except as noted.
type swarm struct {
	*fleet
	plan     swarmPlan       // does not change
	ctx      context.Context // ends with the run
	workers  sync.WaitGroup
	witness  *faultyWitness
	checker  *swarmChecker
	records  *recordChecker
	refusals *refusalChecker
	ticks    *tickChecker
	ledger   *faultLedger
	work     *swarmWorkload

	schedule  []timedAction // the actions that are due later, by time
	affected  []*replica    // the targets of the latest fault
	links     swarmLinks
	deadNodes []string    // new pods avoid them
	anchor    swarmAnchor // zero after a troubled start

	settings, previous swarmSettings // of the processes that start, now and before the last update
	updates            int           // a rolling update goes on only while it is the latest
	longest            swarmSettings // has the longest timeouts of the run

	shrunk         bool // a process has gone for good, with its name and its DataDir
	reformed       bool // Reform was called
	reformAccepted bool // tryRepair has called it without an error

	pausedJobs []swarmJob // PauseJob was called for them

	// Other goroutines use these too.
	listsNothing      atomic.Bool  // discovery gives no address
	hasAdoptedWitness atomic.Bool  // see adoptWitness
	isFilled          atomic.Bool  // a step fills MaxState
	longestTTL        atomic.Int64 // longest.ttl
	processes         sync.Map     // each platformProcess, by its ID
	allowed           sync.Map     // the allowances that have applied

	mu    sync.Mutex   // guards hosts, which other goroutines read too
	hosts []*swarmHost // by the number of the member
}

func playSwarm(w *world, p swarmPlan) {
	ctx, cancel := context.WithCancel(context.Background())
	s := newSwarm(ctx, w, p)
	defer s.end(cancel)
	s.record("%s", p)
	s.workers.Go(s.ledger.follow)
	if p.firstStart != nil {
		p.firstStart(s)
	} else {
		s.startAll()
	}
	if !p.troubledStart {
		s.awaitRecovery()
		s.takeAnchor()
		s.startTimer()
	}
	for _, step := range p.steps {
		s.wait(step.after)
		if w.t.Failed() {
			return // later failures would only follow from the first
		}
		if w.inject("%s", step) {
			step.kind.do(s, step)
		}
	}
	for len(s.schedule) > 0 && !w.t.Failed() {
		s.wait(time.Until(s.schedule[0].at))
	}
	s.checkEnd()
}

func newSwarm(ctx context.Context, w *world, p swarmPlan) *swarm {
	s := &swarm{
		fleet: &fleet{w: w, names: &fixture.Resolver{}, load: &load{}, platform: p.platform, voters: p.voters, expect: p.expect},
		plan:  p, ctx: ctx, links: swarmLinks{state: map[[2]string]linkState{}},
	}
	w.names = swarmResolver{s.names, s}
	w.net.SetDelays(p.latency, 0)
	s.records, s.ledger = newRecordChecker(s), newFaultLedger(s)
	s.witness = &faultyWitness{ctx: ctx, store: distlocktest.NewWitness(), swapped: s.noteSwap, replaced: s.records.check, rng: w.rngFor(0, -2)}
	s.checker, s.work = newSwarmChecker(s), newSwarmWorkload(s)
	s.refusals, s.ticks = &refusalChecker{swarm: s}, newTickChecker(s)
	s.use(p.settings)
	s.previous = p.settings
	for i := range p.size + p.clients {
		s.replicas = append(s.replicas, s.create(w.rng, "", s.directory(), i >= p.size))
	}
	for _, r := range s.replicas {
		s.configuration(r)(&r.cfg)
	}
	return s
}

func (s *swarm) startAll() {
	for _, r := range s.replicas {
		s.start(r, randomDuration(s.w.rng, s.plan.startsWithin))
	}
}

// timedAction is something that the test's goroutine does later, such as the repair of a fault.
type timedAction struct {
	at time.Time
	do func()
}

// later runs do after d, on the test's goroutine. do may call later.
func (s *swarm) later(d time.Duration, do func()) {
	s.schedule = append(s.schedule, timedAction{time.Now().Add(d), do})
	slices.SortStableFunc(s.schedule, func(a, b timedAction) int { return a.at.Compare(b.at) })
}

// wait sleeps for d, and does what becomes due meanwhile.
func (s *swarm) wait(d time.Duration) {
	end := time.Now().Add(d)
	for len(s.schedule) > 0 && !s.schedule[0].at.After(end) {
		next := s.schedule[0]
		s.schedule = s.schedule[1:]
		time.Sleep(time.Until(next.at))
		next.do()
	}
	time.Sleep(time.Until(end))
}

// end stops all processes, and then the workers by cancel. It checks the complete history.
func (s *swarm) end(cancel context.CancelFunc) {
	s.actions.Wait()
	for _, r := range s.created {
		r.end(false)
	}
	cancel()
	s.workers.Wait()
	if !s.w.t.Failed() {
		s.w.history.check()
	}
	if s.w.t.Failed() {
		s.w.t.Logf("sequence:\n%s", strings.Join(s.sequence, "\n"))
	}
	s.w.t.Logf("%d grants in %s; %s", s.w.history.count(), time.Since(s.w.began).Round(time.Second), s.checker.summary())
}

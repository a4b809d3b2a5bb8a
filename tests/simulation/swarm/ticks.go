//go:build long || slowbuild

package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The cron checks compare a job's actual runs with what its cluster reports:
//
//   - No tick runs twice, unless its previous run requested a retry, was interrupted by a
//     graceful shutdown, or was the tick's first to be cancelled by a lost session.
//   - Every tick that was due either succeeded, or its job reported a failure, a miss or a pause
//     before its next success. If there is no later success, the report is still visible at the end
//     of the simulation.
//   - A retry runs if its cluster stored it, or if both its process and its cluster survive. So
//     does the repeat after a lost session.
//   - A job reports no problem before its first tick, and runs any tick that is due after recovery.
//
// These properties hold within a cluster, and across clusters if a witness carries the job's state
// over. Otherwise the checks start afresh in the next cluster, which is recorded as an allowance.

// beatsToSave is the number of heartbeats after which the witness is sure to have a new job's
// state. One isn't enough, because the leader may have prepared it before the job started.
const beatsToSave = 2

// runOutcome classifies how a run finished, which determines whether its tick may run again.
type runOutcome string

const (
	stillRuns      runOutcome = "still runs"
	succeeded      runOutcome = "has succeeded"
	failedForGood  runOutcome = "has failed for good"
	wantsRetry     runOutcome = "has asked for a retry"
	wasInterrupted runOutcome = "was interrupted"
	lostItsSession runOutcome = "has lost its session"
)

// isRetried reports whether the run's tick is owed a retry, whether or not the job asked for it.
func (o runOutcome) isRetried() bool { return o == wantsRetry || o == lostItsSession }

// outcomeOf classifies a run of job that returned err. cause is the run's context.Cause.
func outcomeOf(job swarmJob, err, cause error) runOutcome {
	switch {
	case err == nil:
		return succeeded
	case errors.Is(cause, distlock.ErrLeaving), errors.Is(cause, context.Canceled):
		return wasInterrupted
	case job.retryAfter > 0 && (cause == nil || errors.Is(cause, distlock.ErrSessionLost)):
		return wantsRetry
	case errors.Is(cause, distlock.ErrSessionLost):
		return lostItsSession
	}
	return failedForGood // includes runs that were paused or force-unlocked
}

// tickRun is one invocation of a cron job.
type tickRun struct {
	number  int // zero-based index among the job's runs in all processes
	tick    time.Time
	process *Process
	cluster wire.UUID // zero if the lock was lost before the call
	counts  bool      // its lock was recorded in the history; see Checker.granted
	began   time.Time

	isRepeat bool // an earlier run of the tick has lost its session

	// tickChecker.mu guards these.
	ended   time.Time
	outcome runOutcome
}

// cronLedger is everything that tickChecker knows about one job.
type cronLedger struct {
	swarmJob
	calls     int
	runs      []*tickRun // ordered by start time
	triggered bool       // an operator has tried to trigger the job

	since time.Time // only later ticks are checked; zero until the job has started
	// unsaved is the reason why the next cluster may not know about the job, or "" if it must.
	unsaved allowance
	beats   int // heartbeats stored by the witness since the job started

	records   map[wire.UUID]*shownRecord
	newest    wire.UUID   // the cluster that most recently started listing the job
	reported  []time.Time // times when a cluster reported a failure, miss or pause
	lastPause time.Time   // when a cluster last reported a pause
}

// tickChecker implements the cron checks. It is safe for concurrent use.
type tickChecker struct {
	swarm   *Swarm
	ledgers []*cronLedger // the slice itself is immutable

	mu      sync.Mutex           // guards the ledgers, and the fields below
	applied map[wire.UUID]uint64 // the last index observed in each cluster
	skew    time.Duration        // an upper bound on any wall clock's error
}

func newTickChecker(s *Swarm) *tickChecker {
	ch := &tickChecker{swarm: s, applied: map[wire.UUID]uint64{}}
	for _, job := range s.Plan.jobs {
		if job.isCron() {
			ch.ledgers = append(ch.ledgers, &cronLedger{swarmJob: job, records: map[wire.UUID]*shownRecord{}})
		}
	}
	return ch
}

// ledgerOf returns job's ledger, or nil if it isn't a cron job.
func (ch *tickChecker) ledgerOf(job swarmJob) *cronLedger {
	for _, l := range ch.ledgers {
		if l.name == job.name {
			return l
		}
	}
	return nil
}

// noteTrigger records that an operator is about to trigger job.
func (ch *tickChecker) noteTrigger(job swarmJob) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if l := ch.ledgerOf(job); l != nil {
		l.triggered = true
	}
}

// noteClockStep records that some wall clocks were skewed by size.
func (ch *tickChecker) noteClockStep(size time.Duration) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.skew += size.Abs()
}

// noteSwap tracks whether the witness has saved each job's state.
func (ch *tickChecker) noteSwap(c recordChange) {
	if len(ch.ledgers) == 0 || !ch.swarm.reliesOnWitness() {
		return
	}
	isForeign := ch.swarm.Host(c.writer).service != ownService
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for _, l := range ch.ledgers {
		switch owner := c.now.OwningCluster(); {
		case isForeign && owner != c.was.OwningCluster():
			l.beats, l.unsaved = 0, recordWasTaken
		case !l.since.IsZero() && owner == l.newest && !c.now.SameHeartbeat(c.was):
			l.beats++
			if l.beats == beatsToSave {
				l.unsaved = ""
			}
		}
	}
}

// isRunning reports whether job is a cron job with a run in progress.
func (ch *tickChecker) isRunning(job swarmJob) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	l := ch.ledgerOf(job)
	return l != nil && l.isRunning()
}

func (l *cronLedger) isRunning() bool {
	return slices.ContainsFunc(l.runs, func(run *tickRun) bool { return run.outcome == stillRuns })
}

// begin records a run of job under the lock h, and checks that tick is allowed to run.
func (ch *tickChecker) begin(p *Process, job swarmJob, tick time.Time, h *Hold) *tickRun {
	s := ch.swarm
	run := &tickRun{
		tick: tick, process: p, cluster: h.cluster, began: time.Now(), outcome: stillRuns,
		counts: h.hold != nil && !s.Checker.hasBroken(wallClocksAgree),
	}
	s.World.Note("m%d runs the tick %s of %s", p.Host.Index, tick.Sub(s.World.Began), job.name)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	l := ch.ledgerOf(job)
	if last := l.lastRunOf(tick); run.counts && last != nil && !last.outcome.isRetried() && last.outcome != wasInterrupted {
		s.World.Errorf("a tick ran twice: %s of %s, under %v; its run in m%d %s", tick.Sub(s.World.Began), job.name, h.hold, last.process.Host.Index, last.outcome)
	}
	run.isRepeat = slices.ContainsFunc(l.runs, func(earlier *tickRun) bool {
		return earlier.tick.Equal(tick) && earlier.outcome == lostItsSession
	})
	run.number = l.calls
	l.calls++
	l.runs = append(l.runs, run)
	return run
}

// lastRunOf returns the most recent run of tick that has counts set, or nil.
func (l *cronLedger) lastRunOf(tick time.Time) *tickRun {
	for _, run := range slices.Backward(l.runs) {
		if run.counts && run.tick.Equal(tick) {
			return run
		}
	}
	return nil
}

// end records that run is about to return.
func (ch *tickChecker) end(run *tickRun, outcome runOutcome) {
	if run.process.Instance.Stopped() { // a real process would have died before this point
		outcome = failedForGood
	}
	if outcome == lostItsSession && run.isRepeat {
		outcome = failedForGood
	}
	ch.swarm.World.Note("m%d: the run of the tick %s %s", run.process.Host.Index, run.tick.Sub(ch.swarm.World.Began), outcome)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	run.ended, run.outcome = time.Now(), outcome
}

// beginClusterLocked records that cluster has listed l's job for the first time.
func (ch *tickChecker) beginClusterLocked(l *cronLedger, cluster wire.UUID) *shownRecord {
	isFirst := len(l.records) == 0
	if !isFirst && l.unsaved != "" {
		ch.swarm.allow(l.unsaved)
	}
	if isFirst || l.unsaved != "" {
		l.since, l.runs, l.beats, l.unsaved = time.Time{}, nil, 0, jobHadNoWitness
		if ch.swarm.reliesOnWitness() {
			l.unsaved = jobWasNew
		}
	}
	l.newest, l.records[cluster] = cluster, &shownRecord{}
	return l.records[cluster]
}

// awaitTicks waits until every tick has either succeeded or been reported by its job. The fleet
// must have recovered.
func (s *Swarm) awaitTicks() {
	if len(s.ticks.ledgers) == 0 || s.Checker.hasEndedChecks() || s.Checker.hasBroken(wallClocksAgree) {
		return
	}
	recovered := time.Now()
	// A dead process may still hold a job's scheduler lock. Wait for it to expire, so that we also
	// check that the successor preserves the job's report.
	s.Wait(s.longest.TTL + time.Second)
	until := time.Now()
	for _, l := range s.ticks.ledgers {
		var problem error
		if !s.eventually(longestJobPause+l.succeedsWithin()+world.AMoment, func() bool {
			problem = s.ticks.check(l, s.lookAt(l.swarmJob), recovered, until)
			return problem == nil
		}) {
			s.World.Fatalf("%v; the job is %v", problem, l.swarmJob)
		}
	}
}

// check returns the first violation among a job's ticks up to until. seen is what the job currently
// reports.
func (ch *tickChecker) check(l *cronLedger, seen userView, recovered, until time.Time) error {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if l.since.IsZero() {
		return errors.New("a job has not started")
	}
	for tick := l.schedule.Next(l.since.Add(ch.skew)); !tick.After(until); tick = l.schedule.Next(tick) {
		if err := ch.checkTickLocked(l, tick, seen); err != nil {
			return err
		}
		hasRun := slices.ContainsFunc(l.runs, func(run *tickRun) bool { return run.tick.Equal(tick) })
		if l.isNightly() && !hasRun && tick.After(recovered.Add(ch.skew)) {
			return fmt.Errorf("a tick after the recovery does not run: %s", tick.Sub(ch.swarm.World.Began))
		}
	}
	if !l.isNightly() { // the next tick supersedes any retry
		return nil
	}
	wasNeverDue := l.schedule.Next(ch.swarm.World.Began).After(time.Now().Add(ch.skew))
	if wasNeverDue && !l.triggered && seen.anyShowsFault() {
		return fmt.Errorf("a job shows a fault before its first tick: %v", seen)
	}
	return ch.checkRetryLocked(l, seen.cluster)
}

// checkTickLocked checks that tick either succeeded or was reported by its job.
func (ch *tickChecker) checkTickLocked(l *cronLedger, tick time.Time, seen userView) error {
	var nextSuccess time.Time
	for _, run := range l.runs {
		switch {
		case run.outcome != succeeded:
		case run.tick.Equal(tick):
			return nil
		case run.tick.After(tick) && nextSuccess.IsZero():
			nextSuccess = run.ended
		}
	}
	earliest, at := tick.Add(-ch.skew), tick.Sub(ch.swarm.World.Began)
	isInTime := func(report time.Time) bool { return !report.Before(earliest) && !report.After(nextSuccess) }
	switch {
	case !nextSuccess.IsZero() && slices.ContainsFunc(l.reported, isInTime):
		return nil
	case !nextSuccess.IsZero():
		return fmt.Errorf("a tick is lost unseen: %s, until the success at %s", at, nextSuccess.Sub(ch.swarm.World.Began))
	case !l.lastPause.Before(earliest):
		return nil
	case l.isRunning() || !seen.listed.Next.After(tick):
		return fmt.Errorf("a tick does not end: %s; %v", at, seen)
	case !seen.allShowFault():
		return fmt.Errorf("a tick is lost unseen: %s; %v", at, seen)
	}
	return nil
}

// checkRetryLocked checks that the job's last run isn't still waiting for a retry that cluster
// should have run.
func (ch *tickChecker) checkRetryLocked(l *cronLedger, cluster wire.UUID) error {
	record := l.records[cluster]
	if len(l.runs) == 0 || record == nil {
		return nil
	}
	run := l.runs[len(l.runs)-1]
	wasStored := record.lastRetry.After(run.began)
	canBeStored := run.cluster == cluster && run.process.Host.application.Load() == run.process
	switch {
	case run.outcome == stillRuns, record.info.Runs > 0:
		return fmt.Errorf("a run does not end: that of %s", run.tick.Sub(ch.swarm.World.Began))
	case !run.outcome.isRetried():
	case l.schedule.Next(run.tick).Before(time.Now()): // the next tick superseded the retry
	case l.lastPause.After(run.began):
		ch.swarm.allow(retryWasPaused)
	case !wasStored && !canBeStored:
		ch.swarm.allow(retryHadNoKeeper)
	case record.lastStart.After(run.ended):
		ch.swarm.allow(retryMayHaveRun)
	default:
		return fmt.Errorf("a retry is lost: m%d has asked for it at %s", run.process.Host.Index, run.ended.Sub(ch.swarm.World.Began))
	}
	return nil
}

//go:build long || slowbuild

package jobcuts_test

import (
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// A story makes some writes, waits for the cut, and checks the outcome after the recovery. Its
// checks must hold wherever the cut falls.
type story struct {
	name string
	play func(*run)
}

var stories = []story{
	{"first-tick", firstTick},
	{"first-tick-of-a-lone-process", firstTickOfALoneProcess},
	{"retry", retry},
	{"trigger", oneTrigger},
	{"pause", onePause},
	{"pause-after-a-restore", pauseAfterARestore},
	{"pause-twice", pauseTwice},
	{"pause-then-resume", pauseThenResume},
	{"resume-then-pause", resumeThenPause},
	{"resume-twice", resumeTwice},
	{"needless-resume", needlessResume},
	{"restore-after-a-shutdown", func(r *run) { restore(r, func(m *world.Member) { r.LeaveInTurn(m) }) }},
	{"restore-after-a-crash", func(r *run) { restore(r, (*world.Member).Crash) }},
}

// Parts of the keys in a job's record.
const (
	stateKey   = "/state/"
	controlKey = "/control/"
)

// firstTick covers a new job's first plan, and the marker, start and end of a run.
func firstTick(r *run) {
	j := r.newJob("report", time.Second)
	r.countFrom(stateKey)
	j.runAsCron(r.LeaderFirst()[1:]...)
	r.awaitCut(2 * time.Second)
	r.recover()
	j.wantRuns(1)
}

func firstTickOfALoneProcess(r *run) {
	j := r.newJob("report", time.Second)
	r.countFrom(stateKey)
	j.runAsCron(r.LeaderFirst()[1])
	r.awaitCut(500 * time.Millisecond)
	r.recover()
	if r.crashes && r.victim.Load() != nil {
		// Nobody was left to run the tick, so it is only owed if the plan was stored.
		isStored := !j.info().Next.IsZero()
		j.runAsCron(r.unharmed()...)
		time.Sleep(time.Second)
		if !isStored {
			return
		}
	}
	j.wantRuns(1)
}

func retry(r *run) {
	j := r.newJob("report", time.Second)
	j.retryAfter = time.Second
	j.runAsCron(r.LeaderFirst()[1:]...)
	r.countFrom(stateKey)
	r.awaitCut(3 * time.Second)
	r.recover()
	if j.runs() == 0 { // the first run never began, so it asked for no retry
		j.wantRuns(1)
		return
	}
	j.wantRuns(2)
}

func oneTrigger(r *run) {
	j, followers := r.newJob("report"), r.LeaderFirst()[1:]
	// The caller also waits for the job's next run, so another process reads the record if it fails.
	j.runAsCron(followers[0])
	j.runAsCron(followers[1])
	r.countFrom(controlKey)
	result := j.begin(followers[0], trigger)
	r.awaitCut(time.Second)
	r.recover()
	if err := <-result; err == nil || j.runs() > 0 {
		j.wantRuns(1)
	}
}

// onePause checks that the job obeys whatever is stored, even if the command's outcome is unknown.
func onePause(r *run) {
	j, members := r.newJob("worker"), r.LeaderFirst()
	j.runAsSingleton(members[2], members[0])
	r.countFrom(controlKey)
	result := j.begin(members[1], pause)
	r.awaitCut(time.Second)
	r.recover()
	// A writer that has crashed can't notify the job, which then notices at its next periodic read.
	if err := <-result; err == nil || !r.crashes {
		j.wantPaused(err == nil || j.info().Paused)
	}
}

// pauseAfterARestore writes to a record that only has restored entries.
func pauseAfterARestore(r *run) {
	j := r.newJob("worker")
	j.runAsSingleton(r.Leader())
	j.confirm(pause)
	r.LeaveInTurn(r.Running()...)
	r.StartVoters(3)
	r.Unlock(r.Leader().Lock("restored"))
	time.Sleep(time.Second)
	r.countFrom(controlKey)
	j.begin(r.Leader(), pause)
	r.awaitCut(time.Second)
	r.recover()
	j.wantPaused(true)
}

func pauseTwice(r *run)      { twoCommands(r, false, pause, pause).wantPaused(true) }
func pauseThenResume(r *run) { twoCommands(r, false, pause, resume).wantPaused(false) }
func resumeThenPause(r *run) { twoCommands(r, true, resume, pause).wantPaused(true) }
func resumeTwice(r *run)     { twoCommands(r, true, resume, resume).wantPaused(false) }

// twoCommands cuts the first command, and confirms the second during the fault. The second is the
// later one in the log, so it must prevail.
func twoCommands(r *run, isPaused bool, first, second command) *job {
	j, followers := r.newJob("worker"), r.LeaderFirst()[1:]
	j.runAsSingleton(followers...)
	if isPaused {
		j.confirm(pause)
	}
	r.countFrom(controlKey)
	j.begin(followers[0], first)
	r.awaitCut(time.Second)
	j.confirm(second)
	r.recover()
	return j
}

// needlessResume repeats a resume that the job may already have acted on. That must not cancel the
// run.
func needlessResume(r *run) {
	j := r.newJob("worker")
	stop := j.runAsSingleton(r.Leader())
	j.confirm(pause)
	stop()
	r.countFrom(controlKey)
	j.begin(r.LeaderFirst()[1], resume)
	r.awaitCut(time.Second)
	j.runAsSingleton(r.unharmed()[0])
	j.confirm(resume)
	r.recover()
	j.wantPaused(false)
	if got := j.runs(); got != 2 {
		r.Errorf("got %d runs, want one before the pause and one after it", got)
	}
}

// restore stops the whole cluster, and cuts the next one's restore. While the fault lasts, the
// other processes act on part of the restored state.
func restore(r *run, stop func(*world.Member)) {
	const (
		takeover   = 45 * time.Second
		retryAfter = 2*settle + takeover
	)
	kept, lifted, failing := r.newJob("kept"), r.newJob("lifted"), r.newJob("failing", time.Second)
	failing.retryAfter = retryAfter
	failing.runAsCron(r.Leader())
	for _, j := range []*job{kept, lifted} {
		j.runAsSingleton(r.Leader())
		j.confirm(pause)
	}
	time.Sleep(settle) // a heartbeat saves the jobs
	for _, m := range r.Running() {
		stop(m)
	}

	r.countFrom("/") // the first requests are those of the restore
	for _, m := range r.Members {
		m.Start()
	}
	r.awaitCut(takeover)
	r.Unlock(r.unharmed()[0].Lock("restored"))
	lifted.confirm(resume)
	stopCron := failing.runAsCron(r.unharmed()...)
	time.Sleep(time.Until(failing.ticks[0].Add(retryAfter + settle)))
	r.recover()

	// Start all jobs anew, as the next deployment would, so that they read their records.
	stopCron()
	failing.runAsCron(r.unharmed()...)
	kept.runAsSingleton(r.unharmed()...)
	lifted.runAsSingleton(r.unharmed()...)
	time.Sleep(time.Second)
	kept.wantPaused(true)
	lifted.wantPaused(false)
	if got := failing.runs(); got != 2 {
		r.Errorf("got %d runs of the failed tick, want it and one retry", got)
	}
}

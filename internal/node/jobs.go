package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/raftfsm"
)

// AttachJobs gives the node the runner of its process, which needs the session.
func (n *Node) AttachJobs(r *jobs.Runner) {
	if n.Witness.IsConfigured() {
		r.BeatWanted = make(chan struct{}, 1)
		n.Go(func() { n.Witness.RequestBeats(r.BeatWanted) })
	}
	n.jobs.Store(r)
}

// Jobs returns the runner that lists and controls jobs, or nil before AttachJobs.
func (n *Node) Jobs() *jobs.Runner { return n.jobs.Load() }

// restoreTimeout bounds how long the state of the jobs delays the first grant. An entry that is
// later still arrives, but its job may have started by then.
const restoreTimeout = base.CallTimeout

// restorePoll is the pause between two checks of RestoreJobs. It is short, because the first grant
// waits for them.
const restorePoll = 25 * time.Millisecond

// CheckRestoreJobs returns an error if r has jobs that this process can no longer restore. Its
// cluster must then stay in its grace period, so that the next leader finds them in the record.
func (n *Node) CheckRestoreJobs(r witness.Record) error {
	hasJobs := r.Jobs != nil || r.RecentJobs != nil
	if runner := n.Jobs(); hasJobs && runner != nil && runner.Leaving.Err() != nil {
		return errors.New("the leader is leaving, so it cannot restore job state")
	}
	return nil
}

// RestoreJobs requests the entries that the previous cluster has saved in r, and waits until the
// requests are committed. term is about to end its grace period, which grants them.
func (n *Node) RestoreJobs(ctx context.Context, term *leader.Term, r witness.Record) {
	n.warnOfLostJobs(r)
	saved, restore := r.Jobs, (*jobs.Runner).Restore
	if saved == nil {
		saved, restore = r.RecentJobs, (*jobs.Runner).RestoreRecent
	}
	if saved == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	if !pollUntil(ctx, func() bool { return n.Jobs() != nil }) {
		n.warnOfAllJobs("this process has not started in time")
		return
	}
	keys, err := restore(n.Jobs(), n.whileRestoreCounts(term), saved, n.Go)
	if err != nil {
		n.warnOfAllJobs(err.Error())
		return
	}
	areRequested := func() bool {
		view := term.View()
		keys = slices.DeleteFunc(keys, func(key string) bool { return len(view.Locks(key, "", 1)) > 0 })
		return len(keys) == 0
	}
	if !pollUntil(ctx, areRequested) {
		n.Config.Logger.Warn("job state delayed: paused jobs may run until it is restored; "+
			"the restore continues automatically, but check whether any of them ran", "took", restoreTimeout)
	}
}

// IsRestoringJobs reports whether the cluster still lacks entries that RestoreJobs has requested.
func (n *Node) IsRestoringJobs() bool {
	runner := n.Jobs()
	return runner != nil && runner.IsRestoring()
}

// whileRestoreCounts returns the context for the entries that term restores. A session repeats its
// unanswered requests, and an entry that is granted late would bring back a retry that has run. So
// the context ends when this process leaves the cluster, or when term ends during the grace period.
// The next leader then finds the state in the record, and restores it again.
func (n *Node) whileRestoreCounts(term *leader.Term) context.Context {
	ctx, cancel := context.WithCancel(n.ctx)
	cluster, termEnded := term.View().Cluster(), term.Done()
	n.Go(func() { // ends with the cluster or the node
		defer cancel()
		for changed := n.Changed(); n.Identity.ClusterID() == cluster; changed = n.Changed() {
			select {
			case <-changed:
			case <-termEnded:
				if term.View().InGracePeriod() {
					return
				}
				termEnded = nil
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx
}

// warnOfLostJobs logs what the previous cluster has not saved in r.
func (n *Node) warnOfLostJobs(r witness.Record) {
	const unclean = "the previous cluster has not ended cleanly"
	switch {
	case r.RecentJobs != nil:
		n.Config.Logger.Warn("job state lost: pauses, resumes and triggers since the last witness heartbeat were not saved; "+
			"repeat those from just before the failure", "reason", unclean)
	case r.UnsavedJobs:
		n.warnOfAllJobs(unclean)
	}
	if r.OmittedJobs > 0 {
		reason := fmt.Sprintf("%s, and has left out %d of them", jobs.RecordFull, r.OmittedJobs)
		n.Config.Logger.Warn("job state lost: some jobs have no history and won't report missed ticks; "+
			"trigger those that were due during the downtime; a DataDir keeps all jobs", "reason", reason)
	}
}

func (n *Node) warnOfAllJobs(reason string) {
	n.Config.Logger.Warn("job state lost: paused jobs start again, and missed ticks are not made up; "+
		"pause those jobs again, and trigger those that were due during the downtime", "reason", reason)
}

// pollUntil waits until isDone returns true. It returns false if ctx ends first.
func pollUntil(ctx context.Context, isDone func() bool) bool {
	for !isDone() {
		select {
		case <-time.After(restorePoll):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// warnOfUnsavedJobs logs what the jobs lose because the last server of a cluster in memory leaves.
// With a witness, the record has their state, and the next cluster logs what it lacks.
func (n *Node) warnOfUnsavedJobs() {
	rep := n.LocalRaft.Replica()
	if rep == nil {
		return
	}
	if view := rep.FSM.View(); !view.Durable() && !view.Witnessed() {
		jobs.AtRisk(view, n.Config.Hooks.Now()).Log(n.Config.Logger, "the cluster is shutting down, and has neither a witness nor a DataDir to keep its state")
	}
}

// watchJobState logs what the jobs lose when this server gives up its cluster, as after Reform. It
// returns when the node stops.
func (n *Node) watchJobState() {
	var last *raftfsm.FSM // of the latest replica that has had a cluster
	for {
		changed := n.Changed()
		cluster := n.Identity.ClusterID()
		rep := n.LocalRaft.Replica()
		if last != nil && last.View().Cluster() != cluster {
			n.warnOfGivenUpJobs(last.View())
			last = nil
		}
		var forget <-chan time.Time
		if rep != nil && rep.FSM.View().Cluster() == cluster && !cluster.IsZero() {
			last = rep.FSM
		} else if last != nil { // unless the cluster ends soon, this process has only become a client
			forget = time.After(base.TaskTimeout)
		}
		select {
		case <-n.ctx.Done():
			return
		case <-forget:
			last = nil
		case <-changed:
		}
	}
}

func (n *Node) warnOfGivenUpJobs(view *raftfsm.View) {
	switch {
	case n.Membership.Leaving():
	case !view.Witnessed():
		jobs.AtRisk(view, n.Config.Hooks.Now()).Log(n.Config.Logger, "this process has given up its cluster")
	case !view.Dissolved(): // the next cluster knows only how many jobs the beats have left out
		_, lost := jobs.Save(view, n.Config.Hooks.Now())
		lost.Log(n.Config.Logger, jobs.RecordFull)
	}
}

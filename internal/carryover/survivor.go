package carryover

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/grace"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

// A Survivor passes on the state of a cluster that this process has outlived as a voter or standby.
// Its copy may be the only one to know of the paused jobs, and of the detached locks and cooldowns
// whose holders have died.
type Survivor struct {
	life       *base.Lifetime
	host       Host
	leader     leaderLink
	peers      *peers.Peers
	membership *membership.Manager
	identity   *self.Identity
	localRaft  *self.LocalRaft
	grace      *grace.Gate
	jobs       *JobRestorer
	dashboard  Dashboard
	wallClock  func() time.Time
	logger     *slog.Logger
}

// Watch passes on the state of each cluster that this server abandons, for example after a takeover
// or Reform. It returns when the node stops.
func (s *Survivor) Watch() {
	var last *replica.Replica // the last replica that belonged to a cluster
	var lastCluster wire.UUID
	for {
		changed := s.life.Changed()
		cluster := s.identity.ClusterID()
		rep := s.localRaft.Replica()
		if last != nil && lastCluster != cluster {
			abandoned := last
			s.life.Go(func() { s.abandoned(abandoned) })
			last = nil
		}
		var forget <-chan time.Time
		if rep != nil && s.clusterOf(rep) == cluster && !cluster.IsZero() {
			last, lastCluster = rep, cluster
		} else if last != nil {
			// The local Raft server stopped. If the cluster isn't abandoned soon, this process has merely
			// become a client, and its copy of the state is out of date.
			forget = time.After(base.TaskTimeout)
		}
		select {
		case <-s.life.Done():
			return
		case <-forget:
			last = nil
		case <-changed:
		}
	}
}

// clusterOf returns the cluster of the running replica rep. After a restart, its state may not say,
// because Raft applies no log entries until it has a leader.
func (s *Survivor) clusterOf(rep *replica.Replica) wire.UUID {
	return cmp.Or(rep.FSM.View().Cluster(), s.identity.RaftClusterID())
}

// remains are what a Survivor passes on from the cluster that it has abandoned.
type remains struct {
	cluster wire.UUID
	date    time.Time // the locks' times count from here
	locks   []wire.Restored
	// isFinal means that the cluster has committed its end, as after losing a split brain. Its own
	// predecessors have the originals of its locks, and know better whether they have ended.
	isFinal      bool
	predecessors []wire.UUID
	pauses       []byte    // the paused jobs, for jobs.Runner.Restore; nil if there are none
	atRisk       jobs.Loss // the same jobs, for a warning
}

// abandonedReason is the reason in the warnings about lost job state.
const abandonedReason = "this process has abandoned its cluster"

// abandoned passes on the state of rep, and reports the job state that is lost regardless.
func (s *Survivor) abandoned(rep *replica.Replica) {
	view, date, err := rep.LastState(s.life.Context())
	if err != nil || s.membership.Leaving() {
		return
	}
	now := s.wallClock()
	// A log that was only loaded from disk may be of any age.
	isRecent := !date.IsZero() && !rep.FSM.View().Cluster().IsZero()
	left := remains{cluster: view.Cluster(), date: date, isFinal: view.Dissolved() && !view.Witnessed(), predecessors: view.Predecessors()}
	switch {
	case !view.Witnessed():
		lost := jobs.AtRisk(view, now)
		if isRecent {
			left.pauses, left.atRisk.Paused, lost.Paused = jobs.SavePauses(view, now), lost.Paused, nil
		}
		s.reportLoss(lost, abandonedReason)
	case !view.Dissolved():
		// Some jobs may not have fit into the witness. The next cluster only learns how many were left
		// out, so log the details here.
		s.reportLoss(jobs.Save(view, now).BeyondPages.Loss(), jobs.WitnessFull)
		if isRecent { // the last heartbeat may have missed any pause
			s.dashboard.RecordLostPauses(jobs.AtRisk(view, now).Paused)
		}
	}
	if isRecent {
		for lock := range view.PersistentLocks {
			if !jobs.StoresState(view, lock.Restored) {
				left.locks = append(left.locks, lock.Restored)
			}
		}
	}
	if len(left.locks) > 0 || left.pauses != nil {
		s.passOn(left)
	}
}

// reportLoss reports lost job state in the log and on the dashboard.
func (s *Survivor) reportLoss(lost jobs.Loss, reason string) {
	lost.Log(s.logger, reason)
	s.dashboard.RecordLostPauses(lost.Paused)
}

// passOn offers the remains to each new cluster, until one grants locks or the node stops.
func (s *Survivor) passOn(left remains) {
	for {
		var next wire.UUID
		var r report // for next
		reply, err := peers.RetryRead(s.life.Context(), s.peers, func() (wire.LockReportReply, error) {
			switch current := s.identity.ClusterID(); {
			case current.IsZero() || current == left.cluster:
				return wire.LockReportReply{}, errors.New("there is no new cluster yet")
			case current != next:
				next, r = current, report{left.locks, left.date, left.isFinal && !slices.Contains(left.predecessors, current)}
			}
			// Even an empty report shows whether it is in time.
			return s.leader.reportLocks(s.life.Context(), &r, base.TaskTimeout)
		})
		if err != nil {
			return
		}
		if reply.IsComplete { // the record has the pauses, and this copy may be older
			left.pauses, left.atRisk = nil, jobs.Loss{}
		}
		if !reply.IsInTime {
			s.reportLoss(left.atRisk, abandonedReason)
			return
		}
		if s.restorePauses(left, next) {
			return
		}
	}
}

// restorePauses pauses the same jobs in the given cluster, which is in its grace period. It blocks
// until that has succeeded and the cluster grants locks. It returns false if the cluster is lost.
func (s *Survivor) restorePauses(left remains, cluster wire.UUID) bool {
	ctx, cancel := context.WithCancel(s.life.Context())
	defer cancel()
	if runner := s.host.Jobs(); runner != nil && left.pauses != nil {
		if _, err := runner.Restore(ctx, left.pauses, s.life.Go); err != nil {
			s.reportLoss(left.atRisk, err.Error())
		}
	}
	for s.identity.ClusterID() == cluster {
		if s.grace.Status().Grants && !s.jobs.IsRestoring() || base.Sleep(ctx, base.PollInterval, nil) != nil {
			return true
		}
	}
	return false
}

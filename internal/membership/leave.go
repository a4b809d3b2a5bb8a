package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// A voter that simply exits still counts for the quorum, so a few graceful stops could cost the
// majority. A leaving server therefore asks the leader first, and keeps running Raft until the
// leader agrees or waiting is of no use. LeaveRaft is the side of that server, and AwaitRemoval is
// the side of the leader.

const (
	// leaderTimeout is how long a process that leaves waits for a leader. Several elections fit in it.
	leaderTimeout = 10 * time.Second
	// giveUpCheckInterval is the pause between two checks whether that wait is still of use. Each
	// check reads the list of members.
	giveUpCheckInterval = 500 * time.Millisecond
	// maxReplacementWait is the longest time until a voter is overdue. With a deadline it is at most
	// half of the time that is left, because the removal needs the rest among busy processes.
	maxReplacementWait = 10 * time.Second
	// slowLeave is the wait that is worth a line in the log. A usual handover is shorter.
	slowLeave = 3 * time.Second
	// standbyLeaveTimeout bounds the wait of a standby, which the cluster rarely needs.
	standbyLeaveTimeout = base.CallTimeout

	// GoodbyeTimeout bounds the time that a leaving process spends on notifying other processes. It is
	// short, because a dead process must not delay the stop for long.
	GoodbyeTimeout = time.Second
)

// BeginLeave marks this process as leaving, and reports whether this is the first call. The node
// then calls LeaveRaft, and at last EndLeave.
func (mg *Manager) BeginLeave() (first bool) { return !mg.leaving.Swap(true) }

// EndLeave records that this process no longer waits for the leader.
func (mg *Manager) EndLeave() { mg.mayGo.Store(true) }

// Leaving reports whether BeginLeave was called.
func (mg *Manager) Leaving() bool { return mg.leaving.Load() }

// Overdue reports whether this voter in memory has waited too long for its replacement. The leader
// then removes it without one, because a voter that stops with its vote can cost the majority.
func (mg *Manager) Overdue() bool { return mg.overdue.Load() }

// LeavesAlone reports whether this process is leaving and belongs to no cluster any more.
func (mg *Manager) LeavesAlone() bool { return mg.Leaving() && mg.host.Facts().Cluster.IsZero() }

// MayGo reports whether EndLeave was called, so that Raft is about to stop.
func (mg *Manager) MayGo() bool { return mg.mayGo.Load() }

// LeaveRaft waits until the leader lets this voter or standby go.
//
// A voter stays until the leader has committed its removal. The leader first promotes a
// replacement, if one is ready in time, and waits until the other voters are a majority. So voters
// leave one at a time. A voter with a DataDir may stay in the configuration (planner.MayKeep).
//
// unanswered says that the process has asked in vain, so the configuration may still have it. That
// is an error only for a voter without a DataDir.
func (mg *Manager) LeaveRaft(ctx context.Context) (unanswered bool, _ error) {
	self := mg.host.Facts()
	server := self.Server
	if self.Replica == nil || !mg.OthersStay() {
		return false, nil // this process is a client, or no process can replace it
	}
	if !mg.cfg.Durable {
		defer mg.becomeOverdueBefore(ctx).Stop()
	}
	if !mg.votes() {
		removed := mg.leaveAsStandby(ctx, server)
		if removed || !mg.votes() {
			return !removed, nil
		}
	}
	err := mg.leaveAsVoter(ctx, server)
	if err != nil && mg.cfg.Durable {
		mg.cfg.Logger.Debug("the process leaves while it is a voter: no standby replaced it in time", "error", err)
		return true, nil
	}
	if err != nil {
		return true, fmt.Errorf("voter %q was not replaced: %w", mg.cfg.Name, err)
	}
	return false, nil
}

// votes reports whether the local Raft configuration has this process as a voter.
func (mg *Manager) votes() bool {
	self := mg.host.Facts()
	voters, _ := self.voters()
	return voters[self.Server]
}

// becomeOverdueBefore returns a timer that makes this voter overdue in time for the end of ctx.
func (mg *Manager) becomeOverdueBefore(ctx context.Context) *time.Timer {
	wait := maxReplacementWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return mg.cfg.Spawner.AfterFunc(wait, func() {
		mg.overdue.Store(true)
		mg.host.Announce()
	})
}

// leaveAsVoter asks the leader to let this voter go. If that takes long, the log says why, and so
// does the error.
func (mg *Manager) leaveAsVoter(ctx context.Context, server wire.UUID) error {
	var reporter base.WaitGroup
	defer reporter.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mg.cfg.Spawner.GoIn(&reporter, func() { mg.reportWait(ctx) }) // ends with ctx
	err := mg.RequestLeave(ctx, server)
	if err == nil {
		return nil
	}
	if missing := mg.missingNames(); missing != "" {
		return fmt.Errorf("%w (missing voters: %s)", err, missing)
	}
	return err
}

// reportWait logs for what this voter waits. It keeps looking for a missing voter until ctx ends,
// because gossip needs some seconds to notice one.
func (mg *Manager) reportWait(ctx context.Context) {
	for isFirst := true; ; isFirst = false {
		select {
		case <-time.After(slowLeave):
		case <-ctx.Done():
			return
		}
		if missing := mg.missingNames(); missing != "" {
			mg.cfg.Logger.Warn("the stop waits for a missing voter, or for a process that takes its vote: the others need a quorum; "+
				"start the missing voter or another process that can vote, and do not stop any more processes",
				"member", mg.cfg.Name, "missing", missing)
			return
		}
		if isFirst {
			mg.cfg.Logger.Info("the stop waits until a leader has a majority without this voter", "member", mg.cfg.Name)
		}
	}
}

// missingNames lists the voters that gossip does not see alive.
func (mg *Manager) missingNames() string {
	var names []string
	for _, m := range mg.host.MissingVoters() {
		names = append(names, m.Name)
	}
	return strings.Join(names, ", ")
}

// leaveAsStandby asks the leader to remove this standby. The leader may be about to promote it, and
// a voter that has left can cost the majority.
func (mg *Manager) leaveAsStandby(ctx context.Context, server wire.UUID) (removed bool) {
	ctx, cancel := context.WithTimeout(ctx, standbyLeaveTimeout+mg.peers.Backoff())
	defer cancel()
	err := mg.RequestLeave(ctx, server)
	if err != nil {
		mg.cfg.Logger.Debug("the leader has not removed this standby", "error", err)
	}
	return err == nil
}

// OthersStay reports whether a process that is not leaving could replace this one.
func (mg *Manager) OthersStay() bool {
	self := mg.host.Facts()
	needsWitness := self.witnessed() && !mg.cfg.HasPeers // with Peers, the leader can release it
	// A server lists all members, and a client lists the servers.
	for _, m := range mg.LocalMembers() {
		stays := !m.Self && m.State == gossip.Alive && !m.Leaving
		if stays && mayVoteIn(m.Member, mg.cfg.Durable, needsWitness) {
			return true
		}
	}
	return mg.countJoining(self) > 0
}

// countJoining counts the processes that have a session, but that gossip does not list in this
// cluster yet. Each could be a successor, because its Join may have returned. Gossip soon tells, or
// the session ends. Without a leader no session ends, and nothing can be handed over.
func (mg *Manager) countJoining(self Facts) (count int) {
	if self.Replica == nil || self.Leaderless {
		return 0
	}
	state := self.Replica.FSM.View()
	described := map[wire.UUID]bool{}
	for _, m := range mg.peers.Gossip.Members() {
		described[m.Instance] = m.Cluster == state.Cluster() || !gossip.IsLive(m)
	}
	for _, session := range state.Sessions() {
		// A session of this name is this process's own, or that of an instance that has ended.
		if session.Name != mg.cfg.Name && !described[session.Instance] {
			count++
		}
	}
	return count
}

// RequestLeave asks the current leader to remove server, and retries until the leader agrees or no
// other process can replace server. It fails if ctx ends or no leader is known for leaderTimeout.
func (mg *Manager) RequestLeave(ctx context.Context, server wire.UUID) error {
	asking, stop := context.WithCancelCause(ctx)
	var watcher base.WaitGroup
	defer watcher.Wait()
	defer stop(nil)
	// A call waits for the leader's consent, because each further call would cost a handshake.
	mg.cfg.Spawner.GoIn(&watcher, func() { stop(mg.awaitReasonToGiveUp(asking)) }) // ends with asking
	for round := 0; ; round++ {
		was := mg.peers.LeaderState()
		_, err := mg.askLeader(asking, wire.CallLeave, wire.EncodeUUID(server))
		if err == nil || mg.hasNoSuccessor() {
			return nil
		}
		werr := mg.peers.WaitRetry(asking, was, peers.RetryPause(round))
		switch cause := context.Cause(asking); {
		case errors.Is(cause, errNoSuccessor):
			return nil
		case errors.Is(cause, errNoLeader):
			return cause
		case werr != nil:
			return errors.Join(werr, err)
		}
	}
}

// The results of awaitReasonToGiveUp.
var (
	errNoSuccessor = errors.New("no other process can take the vote")
	errNoLeader    = fmt.Errorf("%w: there is no leader", base.ErrNoQuorum)
)

func (mg *Manager) hasNoSuccessor() bool { return !mg.OthersStay() || mg.LeavesAlone() }

// awaitReasonToGiveUp blocks until waiting for the leader's consent is of no use, or until ctx
// ends. It returns the reason.
func (mg *Manager) awaitReasonToGiveUp(ctx context.Context) error {
	led := time.Now() // when a leader was last known
	for {
		select {
		case <-time.After(giveUpCheckInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
		if !mg.host.Facts().Leaderless {
			led = time.Now()
		}
		switch {
		case mg.hasNoSuccessor():
			return errNoSuccessor
		case time.Since(led) > leaderTimeout:
			return errNoLeader
		}
	}
}

// AwaitRemoval marks server as leaving, so that Run removes it. It waits until server is removed,
// or may go while it stays in the Raft configuration.
func (mg *Manager) AwaitRemoval(ctx context.Context, term *leader.Term, server wire.UUID) error {
	ts := mg.stateOf(term)
	var meta gossip.Meta
	if m, ok := gossip.LatestInstance(server, mg.peers.Gossip.Members()); ok && gossip.IsLive(m) {
		meta = m.Meta
	}
	ts.mu.Lock()
	ts.leaving[server] = meta
	ts.mu.Unlock()
	tick := time.NewTicker(reconcileInterval)
	defer tick.Stop()
	for {
		conf, index, err := term.Replica.Configuration()
		if err != nil {
			return err
		}
		if !inConfiguration(conf, server) {
			return nil
		}
		// A plan without a change is not enough, because the planner also proposes nothing if no change
		// is safe.
		if v := mg.situation(term, conf, index); index > 0 && index <= term.Replica.Raft.AppliedIndex() && planner.MayKeep(v, server) {
			if mg.othersAnswer(ctx, term, v, server, len(v.VotersWithout(server))+1) {
				return term.Barrier(ctx)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-term.Done():
			return leader.ErrNotLeader
		}
	}
}

func inConfiguration(conf raft.Configuration, server wire.UUID) bool {
	for _, s := range conf.Servers {
		if string(s.ID) == server.String() {
			return true
		}
	}
	return false
}

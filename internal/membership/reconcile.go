package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

// The planner decides from facts that may be out of date when its change is made. The leader's loop
// in this file therefore makes one change at a time, checks first that the servers on which it
// relies answer, and lets Raft reject the change if the configuration is no longer the same.

const (
	// reconcileInterval is the interval between two rounds of Run.
	reconcileInterval = replica.HeartbeatInterval
	// pauseAfterChange is the pause after a change. It is short, because the removal of a dead voter
	// may have to follow a promotion.
	pauseAfterChange = 10 * time.Millisecond
	changeTimeout    = base.TaskTimeout // bounds one membership change
	standbys         = 2                // nonvoters that follow the log, ready for promotion

	// LostAfter is how long a server must be silent before the leader no longer expects it back.
	// It is longer than a restart, and still lets the change finish within half a minute.
	LostAfter = 20 * time.Second
)

// The leader backs off from a candidate for standby or voter that does not answer. The backoff
// starts at firstBackoff and doubles at most maxDoublings times. So every other candidate is tried,
// however many do not answer.
const (
	firstBackoff = 5 * time.Second
	maxDoublings = 4
)

// Run reconciles the Raft configuration until term ends. In each round it asks the planner for the
// next change and applies it.
func (mg *Manager) Run(term *leader.Term) {
	ctx, end, ok := term.Context(mg.ctx) // Term.End waits for this goroutine
	defer end()
	defer mg.dropTerm(term)
	if !ok {
		return
	}
	term.Go(func() { mg.keepReplicasRunning(ctx, term) }) // ends with ctx
	delays := make(chan map[wire.UUID]planner.SchedulingDelay)
	term.Go(func() { mg.gatherDelays(ctx, term, delays) }) // ends with ctx
	t := time.NewTimer(reconcileInterval)
	defer t.Stop()
	for {
		select {
		case <-term.Done():
			return
		case gathered := <-delays:
			mg.stepDownIfSlow(term, gathered)
			continue
		case <-t.C:
		}
		before := configurationIndex(term)
		mg.stepDownIfUnreachable(term)
		err := errors.Join(mg.reconcileTTL(ctx, term), mg.reconcile(ctx, term))
		// If the term has ended, the next leader retries the change, so the error needs no log line.
		ended := ctx.Err() != nil || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, leader.ErrNotLeader)
		if err != nil && !ended {
			mg.cfg.Logger.Debug("the Raft group is not changed yet; the leader will retry", "error", err)
		}
		if configurationIndex(term) != before {
			t.Reset(pauseAfterChange)
		} else {
			t.Reset(time.Until(base.NextTick(reconcileInterval)))
		}
	}
}

// configurationIndex returns the log index of the Raft group's newest configuration, or 0 if it is
// not known.
func configurationIndex(term *leader.Term) uint64 {
	_, index, err := term.Replica.Configuration()
	if err != nil {
		return 0
	}
	return index
}

// reconcile makes one membership change, if one is due.
func (mg *Manager) reconcile(ctx context.Context, term *leader.Term) error {
	ts := mg.stateOf(term)
	if term.View().Cluster().IsZero() {
		return nil // the first entry, which sets the number of voters, is not applied yet
	}
	conf, index, err := term.Replica.Configuration()
	if err != nil {
		return err
	}
	if index == 0 {
		// With index 0, Raft would not check that the configuration is unchanged.
		return errors.New("the index of the Raft group's configuration is not known")
	}
	if index > term.Replica.Raft.AppliedIndex() {
		return nil // the last change is not committed here yet
	}
	v := mg.situation(term, conf, index)
	if v.HasShrunk && len(v.VotersWithout(wire.UUID{})) >= v.Voters {
		ts.setShrunkAt(time.Time{})
	}
	if v.Equal(ts.settled) || planner.IsSettled(v) { // a plan sorts the whole fleet
		ts.settled = v
		return mg.endForDataDirs(ctx, term, v)
	}
	if mg.cfg.HasPeers && planner.NeedsProcessWithoutWitness(v) {
		err := mg.host.Record().Release(ctx, term)
		if err == nil {
			return nil // the next round has another situation
		}
		mg.cfg.Logger.Debug("a voter is not replaced yet", "error", err)
	}
	change, ok := planner.Next(v)
	if !ok {
		mg.stepDownIfLeaving(term, v)
		return mg.endForDataDirs(ctx, term, v)
	}
	ts.setChanging(change.Server)
	defer ts.setChanging(wire.UUID{})
	if !term.StillWrites(v.Format) { // after setChanging, which ServersRead reads
		return nil
	}
	if change.Kind == planner.AddNonvoter { // after setChanging, which ServersToName reads
		if err := mg.prepareServer(ctx, term, change.Server); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout+mg.peers.Backoff())
	defer cancel()
	id, addr := raft.ServerID(change.Server.String()), raft.ServerAddress(change.Server.String())
	term.Replica.HurryStandbys() // a promotion waits for one, and a removed one must learn of it
	var f raft.IndexFuture
	switch change.Kind {
	case planner.AddNonvoter:
		ts.noteAdded(change.Server)
		f = term.Replica.Raft.AddNonvoter(id, addr, change.Index, changeTimeout)
	case planner.Promote:
		if err := mg.preparePromotion(ctx, term, change.Server); err != nil {
			return fmt.Errorf("a standby is not promoted, because it does not answer: %w", err)
		}
		if !planner.MayPromote(mg.situation(term, conf, index), change.Server) {
			return nil // the check can take seconds, in which the standby may have begun to stop
		}
		f = term.Replica.Raft.AddVoter(id, addr, change.Index, changeTimeout)
	case planner.Demote, planner.Remove:
		if !mg.othersAnswer(ctx, term, v, change.Server, len(v.VotersWithout(change.Server))) {
			return fmt.Errorf("server %s keeps its role: without it most voters do not answer", change.Server)
		}
		if change.Shrinks { // before the change, so that each beat without the voter knows it
			ts.setShrunkAt(time.Now())
		}
		if change.Kind == planner.Demote {
			f = term.Replica.Raft.DemoteVoter(id, change.Index, changeTimeout)
		} else {
			f = term.Replica.Raft.RemoveServer(id, change.Index, changeTimeout)
		}
	}
	mg.cfg.Logger.Debug("the Raft group changes", "change", change.Kind, "server", change.Server, "why", change.Reason)
	// Raft answers once the change is committed or the leadership is lost. A term that has ended must
	// not wait for the commit.
	answered := make(chan error, 1)
	mg.cfg.Spawner.Go(func() { answered <- term.Replica.Await(f) }) // ends with Raft's answer
	select {
	case err := <-answered:
		if err == nil {
			// This comes first, because the beat that follows must not name a removed server.
			ts.setChanging(wire.UUID{})
			mg.host.RolesChanged()
		}
		return err
	case <-term.Done():
		return leader.ErrNotLeader
	}
}

// prepareServer names a new server in the witness, and asks it to run Raft. Both can hang for
// seconds, so it gives up when a change of the voters becomes due.
func (mg *Manager) prepareServer(ctx context.Context, term *leader.Term, server wire.UUID) error {
	ctx, stop := mg.cancelWhen(ctx, term, isVoteChangeDue)
	defer stop()
	if err := mg.host.Record().NameServers(ctx, term); err != nil {
		return fmt.Errorf("server %s is not added before the witness has its name: %w", server, err)
	}
	err := mg.askToRunRaft(ctx, server)
	if ctx.Err() != nil { // the server is not to blame
		return ctx.Err()
	}
	return mg.stateOf(term).noteAnswer(server, err)
}

// isVoteChangeDue reports whether the planner's next change gives or takes a vote.
func isVoteChangeDue(v planner.Situation) bool {
	next, _ := planner.Next(v)
	return next.Kind == planner.Promote || planner.SuffrageOf(v.Config, next.Server) == planner.Voter
}

// preparePromotion checks that standby answers. That takes seconds under overload, so it gives up
// when the standby turns out to be shutting down, as it often is together with the leader.
func (mg *Manager) preparePromotion(ctx context.Context, term *leader.Term, standby wire.UUID) error {
	ctx, stop := mg.cancelWhen(ctx, term, func(v planner.Situation) bool { return planner.IsShuttingDown(v, standby) })
	defer stop()
	return mg.stateOf(term).noteAnswer(standby, mg.checkStandby(ctx, term, standby))
}

// cancelWhen returns a context that is cancelled when the situation meets a condition, or Raft has
// stopped. The caller must call stop.
func (mg *Manager) cancelWhen(ctx context.Context, term *leader.Term, condition func(planner.Situation) bool) (_ context.Context, stop func()) {
	var watcher base.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	mg.cfg.Spawner.GoIn(&watcher, func() { // ends with ctx
		defer cancel()
		for base.Sleep(ctx, reconcileInterval, nil) == nil {
			conf, index, err := term.Replica.Configuration()
			if err != nil || condition(mg.situation(term, conf, index)) {
				return
			}
		}
	})
	return ctx, func() {
		cancel()
		watcher.Wait()
	}
}

// setChanging records the server whose role is being changed; zero means none.
func (ts *termState) setChanging(server wire.UUID) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.changing = server
}

// isChanging reports whether a change of server's role is decided and not yet committed.
func (ts *termState) isChanging(server wire.UUID) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return !server.IsZero() && ts.changing == server
}

// askToRunRaft asks server to run Raft. The call uses no relay, because replication needs a direct
// route.
func (mg *Manager) askToRunRaft(ctx context.Context, server wire.UUID) error {
	addr, ok := mg.peers.AddrOf(server)
	if !ok {
		return fmt.Errorf("%w of server %s", peers.ErrNoAddress, server)
	}
	call := wire.StartRaftCall{Cluster: mg.host.Facts().Cluster, Voters: mg.host.VoterPeers()}
	_, err := mg.peers.CallAddr(ctx, addr, server, wire.CallStartRaft, call.Encode())
	return err
}

// askInTime is askToRunRaft with a short timeout, for a server that should run Raft already.
func (mg *Manager) askInTime(ctx context.Context, term *leader.Term, server wire.UUID) error {
	ctx, cancel := context.WithTimeout(ctx, term.Replica.Patience(server))
	defer cancel()
	return mg.askToRunRaft(ctx, server)
}

// noteAnswer updates the backoff of a candidate with the result of a call. It returns err.
func (ts *termState) noteAnswer(server wire.UUID, err error) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if err == nil {
		delete(ts.backoff, server)
		return nil
	}
	times := ts.backoff[server].times
	ts.backoff[server] = backoffState{min(times+1, maxDoublings), time.Now().Add(firstBackoff << times)}
	return err
}

package witnessio

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A leader may answer only while it has the lease of the witness. It renews the lease with a
// periodic write of the record: a heartbeat, or beat.
//
// This file is the leader's loop of beats. witness/lead.go decides what it writes.

const (
	// beatAttempts allows a swap to be refused once, because a mark changes the version.
	beatAttempts = 2
	// maxBeatWait bounds the wait for the next beat. It covers two calls of a slow witness.
	maxBeatWait = 10 * time.Second
)

// clusterOf returns the facts in view that the rules need.
func clusterOf(view *raftfsm.View) witness.Cluster {
	n := view.Counters()
	return witness.Cluster{
		ID: view.Cluster(), Open: view.Open(), Ended: view.Dissolved(), Witnessed: view.Witnessed(), InGracePeriod: view.InGracePeriod(),
		Durable: view.Durable(), LastFence: n.LastFence, Sessions: n.Sessions,
	}
}

// Lead keeps the lease of term, which need not be ready. It returns when the term ends. It needs a
// goroutine of its own, so that a slow disk cannot delay a beat.
func (w *Witness) Lead(term *leader.Term) {
	ctx, end, ok := term.Context(w.ctx)
	defer end()
	if !ok {
		return
	}
	if err := term.Barrier(ctx); err != nil {
		return
	}
	if !w.IsConfigured() {
		w.leadWithoutWitness(ctx, term)
		return
	}
	w.distrustSeen() // another leader has written since
	defer w.forgetJobs(term)
	var handingOver atomic.Bool
	var clashLog base.Repeats
	for warned := false; ; {
		began := time.Now()
		err := w.withCallLock(ctx, func() error { return w.leadOnce(ctx, term, &clashLog) })
		term.CheckLease()
		w.descriptions.dropOld()
		w.warnIfUnused()
		c := clusterOf(term.View())
		failure := w.Failure()
		next := witness.Round{
			Cluster: c, Timeout: cmp.Or(w.beats.timeout(), w.cfg.WitnessTimeout), Took: time.Since(began),
			Failed: err != nil, WitnessFails: failure != nil, LeaseLeft: w.Lease.Left(c.ID),
		}.Next()
		if next.Stalled && !warned && !term.HasEnded() {
			warned = true
			w.cfg.Logger.Warn("the cluster pauses until its leader reaches the witness: "+
				"no locks are granted, and held locks will be lost if this persists; fix the witness, and the cluster resumes automatically; "+
				"do not delete or restore its record, because that risks split brain",
				"error", failure)
		}
		if next.HandOver && !handingOver.Load() {
			handingOver.Store(true)
			w.node.Go(func() { // ends with the term, or with the timeouts of its calls
				defer handingOver.Store(false)
				w.membership.HandOverToWitness(ctx, term, func() bool { return w.Failure() != nil })
			})
		}
		if w.pauseBeats(ctx, began, next.Pause) != nil {
			return
		}
	}
}

// pauseBeats waits for pause, or until a beat is asked for. began is the start of the last round.
// It fails if ctx has ended.
func (w *Witness) pauseBeats(ctx context.Context, began time.Time, pause time.Duration) error {
	end := time.Now().Add(pause)
	select {
	case <-time.After(pause):
	case <-w.beats.urgent:
	case <-w.beats.requested:
		return base.Sleep(ctx, min(time.Until(end), time.Until(began.Add(witness.RequestedBeatPause))), w.beats.urgent)
	case <-ctx.Done():
	}
	return ctx.Err()
}

// awaitBeat asks for a beat through request, and waits until the witness has acknowledged one that
// begins after this call. It fails as soon as the witness does.
func (w *Witness) awaitBeat(ctx context.Context, term *leader.Term, request chan struct{}) error {
	if err := w.Failure(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxBeatWait)
	defer cancel()
	earlier, _, _ := w.beats.state()
	base.Wake(request)
	for {
		_, acked, onAck := w.beats.state()
		if acked > earlier {
			return nil
		}
		select {
		case <-onAck:
		case <-time.After(base.PollInterval):
			if err := w.Failure(); err != nil {
				return err
			}
		case <-term.Done():
			return leader.ErrNotLeader
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// NameServers returns when the record names the servers of term, with the one that the leader is
// about to add. A server without a name could lead on after a takeover that has proven all named
// ones dead.
func (w *Witness) NameServers(ctx context.Context, term *leader.Term) error {
	if !term.View().Witnessed() {
		return nil
	}
	return w.awaitBeat(ctx, term, w.beats.urgent)
}

// BeatSoon makes a leader beat without its pause, because its servers have changed. A name that is
// out of date would keep a proof of death from being complete.
func (w *Witness) BeatSoon() { base.Wake(w.beats.urgent) }

// leadOnce does what is due in one round of Lead.
func (w *Witness) leadOnce(ctx context.Context, term *leader.Term, clashLog *base.Repeats) error {
	switch clusterOf(term.View()).Duty() {
	case witness.NoDuty:
		return nil
	case witness.Add:
		if added, err := w.addIfReady(ctx, term, clashLog); !added {
			return err
		}
	}
	return w.beat(ctx, term)
}

// beat swaps the next beat in.
func (w *Witness) beat(ctx context.Context, term *leader.Term) error {
	return w.update(ctx, beatAttempts, func(was witness.Seen) (write, error) {
		if clusterOf(term.View()).MustRaiseFences(was.Record) {
			if err := term.RaiseFences(ctx, was.Ceiling); err != nil {
				return write{}, err
			}
		}
		jobs := w.jobsForBeat(term)
		number := w.beats.begin()
		began := time.Now()
		l, err := w.gatherLeader(term)
		if err != nil {
			return write{}, err
		}
		// This follows gatherLeader, so the removal of each server that is missing there is committed.
		c, err := confirmedCluster(ctx, term)
		if err != nil {
			return write{}, err
		}
		l.Jobs = jobs
		_, l.SessionTTL = term.Replica.FSM.SessionTTL()
		times := l.Times(was.Record)
		l.SteadyFor = w.beats.choose(number, began, term.Leadership(), times)
		next := writeOf(witness.Beating, c, c.NextBeat(was.Record, l))
		next.times = times
		next.acknowledged = func() { w.beats.acknowledge(number) }
		return next, nil
	})
}

// confirmedCluster returns the cluster of term after a commit. A leader calls it between its read
// and its write, so a deposed one cannot write over its successor.
func confirmedCluster(ctx context.Context, term *leader.Term) (witness.Cluster, error) {
	err := term.Barrier(ctx)
	return clusterOf(term.View()), err
}

// gatherLeader takes the snapshot for a beat, without Jobs, SessionTTL and SteadyFor.
func (w *Witness) gatherLeader(term *leader.Term) (witness.Leader, error) {
	l := witness.Leader{Settings: w.settings(), Clock: w.fenceClock.Now(), IsLast: w.membership.Leaving() && !w.membership.OthersStay()}
	l.AboutToGrant = w.beats.isAboutToGrant(term.Leadership())
	servers, err := w.membership.ServersToName(term)
	if err != nil {
		return l, err
	}
	members := w.peers.Gossip.Members()
	view := term.View()
	l.HasOldMember = slices.ContainsFunc(members, keepsLongerTimes)
	roles, _ := w.raft.Roles()
	l.WantedVoters = view.Voters()
	l.YoungestVoterAge = youngestVoterAge(roles, members)
	if at := w.membership.ShrunkAt(term); !at.IsZero() { // after the roles, which change later
		l.ShrunkAt = l.Clock.Add(-time.Since(at))
	}
	for _, server := range servers {
		if server == l.Settings.Server.ID {
			continue
		}
		m, _ := gossip.LatestInstance(server, members)
		addr, _ := w.peers.AddrOf(server)
		name := w.peers.NameOf(server) // an address may stand in for it
		s := w.descriptions.of(server)
		s.Name = name[:min(len(name), wire.MaxName)]
		s.Addr = addr
		s.ID = server
		s.Proof = cmp.Or(view.Proof(server), s.Proof)
		l.OtherServers = append(l.OtherServers, witness.Peer{Server: s, Votes: roles[server] == planner.Voter, SharesLease: m.SharesLease})
	}
	return l, nil
}

// youngestVoterAge returns witness.Leader.YoungestVoterAge. It uses the times at which gossip has
// told this process of the voters, because their own clocks may be wrong.
func youngestVoterAge(roles map[wire.UUID]planner.Suffrage, members []gossip.Member) time.Duration {
	var ages []time.Duration
	for server, role := range roles {
		if role != planner.Voter {
			continue
		}
		m, isListed := gossip.LatestInstance(server, members)
		if !isListed || !gossip.IsLive(m) {
			return 0
		}
		ages = append(ages, time.Since(m.Since))
	}
	if len(ages) == 0 { // Raft has stopped
		return 0
	}
	return slices.Min(ages)
}

// keepsLongerTimes reports whether m could lead with release v0.3.0 or an earlier one, which its
// log format shows. See witness.Leader.HasOldMember.
func keepsLongerTimes(m gossip.Member) bool {
	couldLead := gossip.IsLive(m) && m.Witness && m.MayVote
	return couldLead && m.Format < raftfsm.LimitsVersion
}

// hasOldMember reports whether a process uses the witness by the rules of release v0.2.0.
func (w *Witness) hasOldMember() bool {
	return slices.ContainsFunc(w.peers.Gossip.Members(), func(m gossip.Member) bool { return gossip.IsLive(m) && m.Witness && !m.SharesLease })
}

// AnswerTry answers wire.CallTryWitness. It writes the record again as it is, which shows that this
// voter could beat if it led.
func (w *Witness) AnswerTry(ctx context.Context) error {
	if !w.IsConfigured() {
		return errors.New("this process has no witness")
	}
	return w.withCallLock(ctx, func() error {
		w.distrustSeen()
		return w.update(ctx, beatAttempts, func(was witness.Seen) (write, error) {
			return writeOf(witness.TestingAccess, witness.Cluster{ID: w.host.Identity().Cluster}, was.Record), nil
		})
	})
}

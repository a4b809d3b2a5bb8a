package witness

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// heartbeatWriter composes and writes a leader's heartbeats. Each describes the cluster's servers,
// jobs and locks, and renews the lease. record/lead.go decides what it says. The caller must hold
// the call lock.
type heartbeatWriter struct {
	env
	state        *state
	observer     *observer
	lease        *Lease
	record       *recordClient
	heartbeats   *heartbeatState
	jobs         *jobFeed
	lockStore    *lockStore
	descriptions *descriptions

	recreationLog base.LogLimiter // rate-limits the warning in checkRecreation
}

// write builds the next heartbeat and swaps it into the record.
func (hw *heartbeatWriter) write(ctx context.Context, term *leader.Term) error {
	return hw.record.update(ctx, heartbeatAttempts, func(was record.ObservedRecord) (write, error) {
		if err := hw.checkRecreation(ctx, term, was); err != nil {
			return write{}, err
		}
		if clusterOf(term.View()).MustRaiseFences(was.Record) {
			if err := term.RaiseFences(ctx, was.Ceiling); err != nil {
				return write{}, err
			}
		}
		jobs := hw.jobs.forHeartbeat(term)
		number := hw.heartbeats.begin()
		began := time.Now()
		l, err := hw.gatherLeader(term)
		if err != nil {
			return write{}, err
		}
		// Invariant: a server stays in the record until its removal is committed, because until then it
		// could still lead. confirmedCluster commits a Raft barrier after gatherLeader has listed the
		// servers, so any removal reflected in that list is committed by the time we write.
		c, err := confirmedCluster(ctx, term)
		if err != nil {
			return write{}, err
		}
		l.Jobs = jobs
		_, l.SessionTTL = term.Replica.FSM.SessionTTL()
		times := l.Timeouts(was.Record)
		l.TimeoutsStableFor = hw.heartbeats.choose(number, began, term.Leadership(), times)
		next := writeOf(record.Beating, c, c.NextHeartbeat(was.Record, l))
		next.times = times
		var locksStored func()
		isInGrace := !c.Open || c.InGracePeriod && !l.AboutToGrant
		next.Record.Detached, locksStored = hw.lockStore.KeeperOf(term).ForHeartbeat(was.Detached, next.Record.Timeout, isInGrace)
		next.Record.Detached.LogFormat = hw.lockStore.formatToRecord(was.Detached, isInGrace)
		next.acknowledged = func() {
			locksStored()
			hw.heartbeats.acknowledge(number)
		}
		return next, nil
	})
}

// errMayBeReplaced means that the leader must not recreate the record yet.
var errMayBeReplaced = errors.New("the witness record is missing, and another cluster may have replaced this one")

// checkRecreation returns errMayBeReplaced if was is missing, and the leader has to wait before it
// writes a heartbeat (see record/missing.go). After that wait, it advances the tokens to the
// clock, which has passed those of any other cluster.
func (hw *heartbeatWriter) checkRecreation(ctx context.Context, term *leader.Term, was record.ObservedRecord) error {
	view := term.View()
	if !was.IsMissing() || view.Durable() || hw.lease.Left(view.Cluster()) > 0 {
		return nil
	}
	f := hw.observer.Facts()
	f.Seen = was
	left := f.RecreationAt().Sub(f.Now)
	if left <= 0 {
		return term.RaiseFences(ctx, 0)
	}
	if hw.recreationLog.Allow(f.Now) {
		hw.cfg.Logger.Warn("the cluster pauses, because its witness record is missing and its lease has expired; "+
			"another cluster may have replaced it, so it waits for that one's locks to expire, and then resumes automatically",
			"reason", "the wait ends at "+hw.cfg.WallClock().Add(left).UTC().Format(time.TimeOnly)+" UTC")
	}
	if f.MustChallengeNotice() {
		if err := hw.record.replace(ctx, was, write{Change: was.ChallengeNotice()}); err != nil {
			return err
		}
	}
	hw.state.invalidateSeen()
	return errMayBeReplaced
}

// gatherLeader collects the inputs for a heartbeat, except for Jobs, SessionTTL and
// TimeoutsStableFor.
func (hw *heartbeatWriter) gatherLeader(term *leader.Term) (record.HeartbeatInputs, error) {
	l := record.HeartbeatInputs{Settings: hw.observer.settings(), Clock: hw.fenceClock.Now(), IsLast: hw.membership.Leaving() && !hw.membership.OthersStay()}
	l.AboutToGrant = hw.heartbeats.isAboutToGrant(term.Leadership())
	servers, err := hw.membership.ServersToRecord(term)
	if err != nil {
		return l, err
	}
	members := hw.peers.Gossip.Members()
	view := term.View()
	roles, _ := hw.raft.Roles()
	l.WantedVoters = view.Voters()
	l.YoungestVoterAge = youngestVoterAge(roles, members)
	// Read the time of the last voter demotion after reading the roles. A demotion sets that time
	// before it changes the role, so we never see a demoted voter without the time.
	if at := hw.membership.ShrunkAt(term); !at.IsZero() {
		l.ShrunkAt = l.Clock.Add(-time.Since(at))
	}
	for _, server := range servers {
		if server == l.Settings.Server.ID {
			continue
		}
		m, _ := gossip.LatestInstance(server, members)
		addr, _ := hw.peers.AddrOf(server)
		name := hw.peers.NameOf(server) // an address if the name is unknown
		s := hw.descriptions.of(server)
		s.Name = name[:min(len(name), wire.MaxName)]
		s.Addr = addr
		s.ID = server
		s.Proof = cmp.Or(view.Proof(server), s.Proof)
		l.OtherServers = append(l.OtherServers, record.Peer{Server: s, Votes: roles[server] == planner.Voter, HasWitness: m.Witness})
	}
	return l, nil
}

// youngestVoterAge returns the shortest time for which any voter has been known to be alive, or 0
// if one isn't alive. It uses the times at which this process learned of the voters through gossip,
// because their own clocks may be wrong.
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

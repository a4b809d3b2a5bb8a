package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// The survivors of a memory cluster that has lost most of its voters end it in these steps:
//
//  1. A process that has lost its leader probes whether the voters are gone for good (survey.go).
//  2. If a majority is gone, it probes every member that may have become a voter since the last
//     contact with the leader. If such a member does not answer, the recovery stops, because the
//     member may be on the other side of a partition, with a majority.
//  3. It tells all live members that the cluster has ended (recovery_notify.go). The members probe
//     the voters too, so that one mistaken process cannot end a cluster. Then each member gives up
//     the cluster and replies.
//  4. It gives up the cluster itself, and tells the processes that come later (latecomers.go).

const (
	// recoverEvery is the base pause between two attempts. It is short, because no lock is granted
	// meanwhile. A large fleet waits longer.
	recoverEvery = 250 * time.Millisecond
	// recoverEach is the extra pause per member, so that a whole fleet makes only a few hundred
	// attempts in a second. It also delays the first attempt.
	recoverEach = 5 * time.Millisecond
	// recoverBackoff times the duration of the last attempt is added to the pause, because more probes
	// would make slow replies slower.
	recoverBackoff = 2
)

// recoveryState is the state of the recovery. Only the driver loop uses it.
type recoveryState struct {
	// members is the gossip list from when a leader was last known, plus the Raft servers seen since.
	members []gossip.Member
	probing bool      // an attempt is under way
	next    time.Time // when the next attempt may begin

	nextCorrection time.Time // see correctEnded
}

// gatherMember takes a snapshot of this process. It must run on the driver loop.
func (dr *Driver) gatherMember() rules.Member {
	const backoffsPerAttempt = 4 // an attempt probes several members
	spread := max(time.Duration(dr.peers.Gossip.Size())*recoverEach, dr.peers.HandoverDelay())
	if dr.replica == nil { // the servers are few, so they need not wait
		spread = max(spread, dr.peers.QueueDelay())
	}
	return rules.Member{
		Now: time.Now(), HasCluster: !dr.machine.Cluster().IsZero(), Joined: dr.machine.Joined(),
		EndCommitted: dr.replica != nil && dr.machine.Open() && dr.replica.FSM.View().Dissolved(),
		HasDataDir:   dr.cfg.Dir != "", ExpectsLogs: dr.durability.ExpectsLogs(),
		LeaderlessFor: dr.contact.leaderlessFor(), EverConnected: dr.peers.EverConnected(), SessionTTL: dr.ttl.OfCluster(),
		Probing: dr.recovery.probing, NextProbe: dr.recovery.next,
		FleetDelay: spread + backoffsPerAttempt*dr.peers.Backoff(),
	}
}

// checkForEnd runs on every tick, and finds out whether this process's cluster has ended.
func (dr *Driver) checkForEnd() {
	dr.voters.remember()
	m := dr.gatherMember()
	if m.State() == rules.Ending {
		// The log does not say why the cluster has ended. If it has granted, that may have been in favor
		// of processes with a DataDir.
		hasGranted := !dr.replica.FSM.View().InGracePeriod()
		// giveUp cannot fail, because this reason counts despite a leader.
		_ = dr.giveUp(protocol.ClusterEnded{Cluster: dr.machine.Cluster(), Reason: giveup.EndCommitted, Durable: hasGranted})
		m = dr.gatherMember()
	}
	dr.tellLatecomers()
	dr.correctEnded()
	dr.reformByFile()
	if !dr.membership.MayGo() { // a process that has left needs no leader
		dr.stepRecovery(m)
	}
}

// stepRecovery takes the next step of the recovery of m.
func (dr *Driver) stepRecovery(m rules.Member) {
	r := &dr.recovery
	switch m.Recovery() {
	case rules.RememberMembers:
		r.members = dr.peers.Gossip.Members()
		dr.prober.discardSurvey()
	case rules.AwaitElection:
		r.addServers(dr.peers.Gossip.Members())
	case rules.ProbeVoters:
		r.addServers(dr.peers.Gossip.Members())
		r.probing = true
		cluster := dr.machine.Cluster()
		before := r.members
		dr.host.Go(func() { dr.attemptRecovery(m, cluster, before) }) // ends with its timeouts
	}
}

// hurryRecovery probes the voters now, if this process has no leader. Probes normally wait, so that
// a fleet does not dial the voters at once. A takeover asks only a few processes, so these may
// probe immediately. It must run on the driver loop.
func (dr *Driver) hurryRecovery() {
	dr.voters.remember()
	m := dr.gatherMember()
	m.NextProbe = time.Time{}
	m.FleetDelay = 0
	dr.stepRecovery(m)
}

// addServers adds the voters, standbys and leaders among members to r.members, because gossip no
// longer lists them after they restart.
func (r *recoveryState) addServers(members []gossip.Member) {
	r.members = slices.Clip(r.members) // gossip and a running attempt share the array
	for _, m := range members {
		if runsRaft(m) && !hasInstance(r.members, m.Instance) {
			r.members = append(r.members, m)
		}
	}
}

func hasInstance(members []gossip.Member, instance wire.UUID) bool {
	return slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Instance == instance })
}

// attemptRecovery makes one attempt to leave the leaderless state m, in cluster.
func (dr *Driver) attemptRecovery(m rules.Member, cluster wire.UUID, before []gossip.Member) {
	r := &dr.recovery
	if m.MayJoinOtherCluster() {
		if dr.tryJoinOtherCluster(cluster) {
			_ = dr.onLoop(dr.ctx, func() error { r.probing = false; return nil }) // fails only with the node
			return
		}
	}
	ev := protocol.ClusterEnded{Cluster: cluster, Reason: giveup.None}
	switch s := dr.prober.survey(cluster, before); s.Next() {
	case rules.AskForGoodbyes:
		dr.prober.askForGoodbyes()
	case rules.BelieveEnd:
		ev.Reason = giveup.EndFoundByProbe
	case rules.EndWithAllOthers:
		allAgree := dr.prober.notifyMembers(ev, s)
		if allAgree {
			ev.Reason = giveup.MajorityGone
		}
	}
	err := dr.onLoop(dr.ctx, func() error {
		pause := recoverEvery + m.FleetDelay + recoverBackoff*time.Since(m.Now)
		r.probing = false
		r.next = time.Now().Add(pause/2 + base.Jitter(pause/2))
		if ev.Reason == giveup.None {
			return nil
		}
		return dr.giveUp(ev)
	})
	if err != nil {
		dr.cfg.Logger.Debug("the cluster is not given up yet", "cluster", cluster, "error", err)
	}
}

// tryJoinOtherCluster gives up cluster if the leader of another one of this service answers. It
// reports whether it has done so.
func (dr *Driver) tryJoinOtherCluster(cluster wire.UUID) bool {
	foreign := slices.DeleteFunc(dr.prober.foreignMembers(), func(m gossip.Member) bool { return !dr.mayFollow(m) })
	if len(foreign) == 0 {
		return false
	}
	other, ok := dr.prober.findOtherLeader(foreign[rand.IntN(len(foreign))].Addr)
	if !ok {
		return false
	}
	dr.peers.Remember(other.Leader, other.Addr) // gossip finds the other cluster there
	err := dr.requestGiveUp(dr.ctx, protocol.ClusterEnded{Cluster: cluster, Reason: giveup.OtherClusterLeads})
	return err == nil
}

// checkStoredCluster asks the known addresses whether the cluster in the DataDir has ended, before
// Raft resumes it. Otherwise restarted voters could elect a leader while a successor is running.
func (dr *Driver) checkStoredCluster() {
	dr.peers.RefreshSeeds(dr.ctx, discovery.MaxLookup)
	addrs := dr.peers.KnownAddresses()
	answers := dr.prober.Ask(dr.ctx, Question{Limit: roundTimeout}, anyoneAt(addrs[:min(len(addrs), maxNotified)])...)
	if rules.EndedWhileStopped(answers, dr.heldLocks.inUse()) {
		// giveUp cannot fail, because this reason counts despite a leader.
		_ = dr.giveUp(protocol.ClusterEnded{Cluster: dr.machine.Cluster(), Reason: giveup.EndedWhileStopped})
		// The members of the next cluster have refused to gossip with a member of the old one.
		dr.peers.Gossip.Rediscover()
	}
}

// HandleClusterEnded handles the report of the process reporter that a cluster has ended. It
// returns an error if this process keeps that cluster.
func (dr *Driver) HandleClusterEnded(ctx context.Context, ev protocol.ClusterEnded, reporter wire.Hello) error {
	var before []gossip.Member
	isMember := false
	err := dr.onLoop(ctx, func() error {
		isMember = dr.machine.Joined() && dr.machine.Cluster() == ev.Cluster
		before = dr.recovery.members
		return nil
	})
	if err != nil {
		return err
	}
	if isMember {
		s, _ := dr.prober.probeVoters(ev.Cluster, before)
		voters := s.Count()
		switch voters.CheckReport(reporter.Cluster == ev.Cluster, s.InUse) {
		case rules.MajorityAnswers:
			return fmt.Errorf("%d of %d voters answer", voters.Running, voters.All)
		case rules.LocksMayBeHeld:
			return errors.New("a lock of that cluster may still be held")
		}
	}
	ev.Reason = giveup.EndReported
	return dr.requestGiveUp(ctx, ev)
}

// withoutEnded returns members except those of clusters that this process has given up, also before
// a restart. Gossip lists dead processes as alive for seconds.
func (dr *Driver) withoutEnded(members []gossip.Member) []gossip.Member {
	ended := dr.ended.Latest(MaxRecent)
	if len(ended) == 0 {
		return members
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return slices.Contains(ended, m.Cluster) })
}

// correctEnded lets this process join a cluster again that it has given up by mistake. The proof
// is that its leader answers a call.
func (dr *Driver) correctEnded() {
	r := &dr.recovery
	if dr.machine.Open() || time.Now().Before(r.nextCorrection) {
		return
	}
	r.nextCorrection = time.Now().Add(base.RefreshInterval + time.Duration(dr.peers.Gossip.Size())*recoverEach)
	for _, m := range dr.peers.Gossip.Members() {
		if !m.Leader || !gossip.IsLive(m) || !dr.ended.Has(m.Cluster) {
			continue
		}
		dr.host.Go(func() { // ends with the timeout of the call
			if other, ok := dr.prober.findOtherLeader(m.Addr); ok {
				dr.ended.Drop(other.Cluster)
			}
		})
	}
}

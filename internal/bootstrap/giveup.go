package bootstrap

import (
	"context"
	"errors"

	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/replica/store"
)

var errHasLeader = errors.New("this process knows a leader of that cluster")

// giveUp is the only place at which this process gives up an open cluster. Package giveup lists the
// reasons. It returns errHasLeader if a leader disproves ev.Reason. Otherwise the Done channel of
// every lock of ev.Cluster is closed when giveUp returns, unless the reason was outdated. giveUp
// must run on the driver loop.
func (dr *Driver) giveUp(ev protocol.ClusterEnded) error {
	p := giveup.Process{Belongs: ev.Cluster == dr.machine.Cluster(), Open: dr.machine.Open(), HasLeader: !dr.contact.Leaderless()}
	switch ev.Reason.Check(p) {
	case giveup.HasLeader:
		return errHasLeader
	case giveup.Outdated:
		return nil
	}
	if p.Belongs {
		dr.keepForSuccessor()
		dr.logGivingUp(ev)
	}
	// This precedes the step, which ends the session and stores the ended clusters. A session that
	// attaches meanwhile then finds the cluster here (node.sessionLink.Attach).
	dr.ended.Add(ev.Cluster)
	dr.peers.Gossip.Rediscover() // finds the next cluster
	dr.step(ev)
	if ev.Expect > 0 && !dr.machine.Open() { // only Reform sets Expect
		dr.identity.setReformConfirmed(true)
	}
	if ev.Reason.TellsOthers() {
		dr.latecomers = newLatecomers(ev)
	}
	return nil
}

// requestGiveUp calls giveUp from another goroutine, and waits for it.
func (dr *Driver) requestGiveUp(ctx context.Context, ev protocol.ClusterEnded) error {
	return dr.onLoop(ctx, func() error { return dr.giveUp(ev) })
}

// keepForSuccessor takes from the log what the next cluster needs: its fences must be greater, and
// it must know the clusters that have ended before.
func (dr *Driver) keepForSuccessor() {
	if dr.replica == nil {
		return
	}
	state := dr.replica.FSM.View()
	dr.peers.Fences.Keep(state.Counters().LastFence)
	dr.ended.Add(state.Predecessors()...)
}

// logGivingUp warns if this process loses locks. It keeps a copy of a stored log, in case the
// operator has made a mistake.
func (dr *Driver) logGivingUp(ev protocol.ClusterEnded) {
	switch {
	case dr.cfg.Dir != "" && store.HasLog(dr.cfg.Dir):
		folder, err := store.KeepCopy(dr.cfg.Dir, ev.Cluster)
		reason := "the log was moved to " + folder
		if err != nil {
			reason = err.Error()
		}
		dr.cfg.Logger.Warn(advice.LogGivenUp(ev), "reason", reason)
	case dr.session.HasSession() && !dr.membership.Leaving() && dr.grace.Status().Grants:
		dr.cfg.Logger.Warn(advice.LocksGivenUp(ev))
	}
}

package bootstrap

import (
	"context"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

// This file gives package bootstrap_test access to internals.

// NewIdle returns a second Driver for the same node. Its loop does not run.
func NewIdle(p Parts) (*Driver, error) {
	dr := newDriver(p.Driver.env, Node{RaftHost: p.Driver.raftHost, Session: p.Driver.session}, p)
	return dr, dr.Restore()
}

func (dr *Driver) Replica() *replica.Replica { return dr.replica }

func (dr *Driver) Events() <-chan protocol.Input { return dr.events }

func (dr *Driver) OnLoop(ctx context.Context, call func() error) error { return dr.onLoop(ctx, call) }

func (dr *Driver) ConfirmClaim(m gossip.Member) { dr.confirmClaim(m) }

func (dr *Driver) ConfirmedOnly(members []gossip.Member, own wire.UUID) []gossip.Member {
	return dr.confirmedOnly(members, own)
}

func (dr *Driver) StartRaft(cluster wire.UUID, bootstrap bool, voters []wire.UUID) error {
	return dr.startReplica(cluster, bootstrap, voters)
}

func (dr *Driver) StopRaft(a protocol.StopRaft) error { return dr.stopRaft(a) }

// ReportRemoved tells the loop that g is not in the leader's Raft configuration.
func (dr *Driver) ReportRemoved(g *replica.Replica, startRequests uint64) {
	dr.roleReplies <- roleReply{replica: g, startRequests: startRequests}
}

var AnswerOf = answerOf

func (pr *Prober) Liveness(m *gossip.Member) rules.Liveness {
	p := pr.probeMembers([]gossip.Member{*m})[0]
	liveness, _ := p.Judge(p.Answer)
	return liveness
}

func (dr *Driver) ReplicaConfig() replica.Config { return dr.replicaConfig(replica.NewMemory()) }

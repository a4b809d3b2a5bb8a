package node

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/formation"
	"github.com/godistlock/distlock/internal/formation/recovery"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/node/reads"
	"github.com/godistlock/distlock/internal/wire"
)

// handleCall serves the calls that concern the cluster rather than a session.
func (n *Node) handleCall(ctx context.Context, from wire.Hello, kind uint8, body []byte) ([]byte, error) {
	switch kind {
	case wire.CallFindLeader:
		return wire.EncodeLeaderReply(n.leaderReply(ctx)), nil
	case wire.CallLog:
		return n.Formation.Quorum.LogState().Encode(), nil
	case wire.CallBootstrap:
		return nil, n.Driver.HandleMessage(ctx, from, body)
	case wire.CallLeaveNotice:
		servers, err := recovery.DecodeLeaveNotices(body)
		if err != nil {
			return nil, err
		}
		n.LeaveNotices.Add(servers...)
		return n.LeaveNotices.Encode(), nil
	case wire.CallClusterEnded:
		ev, err := recovery.DecodeClusterEnded(body)
		if err != nil {
			return nil, err
		}
		err = n.Formation.Recovery.HandleClusterEnded(ctx, ev, from)
		// A nonzero Expect field means that the cluster was ended by a call to Reform.
		if ev.Expect > 0 && n.Formation.EndedClusters.Has(ev.Cluster) {
			n.Dashboard.RecordReform(from.Name)
		}
		return nil, err
	case wire.CallOverview, wire.CallKeys, wire.CallLogWrite:
		return n.Dashboard.HandleCall(ctx, kind, body)
	case wire.CallReport, wire.CallWorstKeys:
		return nil, n.Dashboard.Receive(kind, body)
	case wire.CallTakeoverProbe:
		return n.Driver.HandleTakeoverProbe(ctx)
	case wire.CallTryWitness:
		return nil, n.Witness.HandleTryWitness(ctx)
	case wire.CallSchedulingDelay:
		return n.Membership.HandleSchedulingDelay()
	case wire.CallStartRaft:
		call, err := wire.DecodeStartRaftCall(body)
		if err != nil {
			return nil, err
		}
		n.Peers.LearnPeers(call.Voters)
		if err := n.Driver.HandleStartRaft(ctx, call.Cluster); err != nil {
			return nil, err
		}
		return n.Witness.Describe(), nil
	}
	term := n.Leadership.AwaitTerm(ctx)
	if term == nil {
		return nil, leader.ErrNotLeader
	}
	switch kind {
	case wire.CallGrace:
		return n.Grace.HandleGrace(ctx, term, body)
	case wire.CallConfirmReform:
		return nil, n.Grace.ConfirmGone(term)
	case wire.CallGiveUpLocks:
		return nil, n.Witness.GiveUpLocks(ctx, term)
	case wire.CallSplitBrain:
		return n.Grace.HandleSplitBrain(ctx, term, body)
	case wire.CallForeignPeer:
		return nil, n.Formation.ForeignPeers.HandleForeignPeer(body)
	case wire.CallLease:
		return n.Witness.HandleLease(ctx, term, body)
	case wire.CallEnd:
		return nil, n.Witness.HandleEnd(ctx, term)
	case wire.CallQuery, wire.CallHolders, wire.CallInspect:
		return reads.HandleRead(ctx, term, kind, body)
	case wire.CallBatch:
		return reads.HandleBatch(ctx, term, body, n.Carryover.Handler.RefusesExtension)
	case wire.CallRoster:
		return term.Roster(ctx, body)
	case wire.CallJobs:
		return reads.HandleJobs(ctx, term, n.Witness.UnstoredJobs(), body)
	case wire.CallExtend:
		return reads.HandleExtend(ctx, term, body, n.Carryover.Handler.RefusesExtension)
	case wire.CallLockReport:
		return n.Carryover.Handler.HandleLockReport(ctx, term, body)
	case wire.CallPolicy:
		return n.Carryover.Handler.HandlePolicy(term, body)
	case wire.CallRecord:
		return n.Carryover.Handler.HandleRecord(ctx, term, body)
	case wire.CallConfirm:
		c, err := wire.DecodeConfirmCall(body)
		if err != nil {
			return nil, err
		}
		return formation.ConfirmFounder(ctx, term, c)
	case wire.CallMembers:
		w := wire.NewWriter()
		gossip.EncodeMembers(w, n.Gossip.Members())
		return w.Bytes(), nil
	case wire.CallRole:
		call, err := membership.DecodeRoleCall(body)
		if err != nil {
			return nil, err
		}
		s, err := n.Membership.RoleOf(ctx, term, call)
		if err != nil {
			return nil, err
		}
		return s.Encode(), nil
	case wire.CallStopping:
		instance, err := wire.DecodeUUID(body)
		if err != nil {
			return nil, err
		}
		n.Membership.NoteStopping(term, instance)
		return nil, nil
	case wire.CallLeave:
		server, err := wire.DecodeUUID(body)
		if err != nil {
			return nil, err
		}
		return nil, n.Membership.AwaitRemoval(ctx, term, server)
	}
	return nil, fmt.Errorf("call %d is not known", kind)
}

// leaderReply reports the known leader and the local state machine's progress.
func (n *Node) leaderReply(ctx context.Context) wire.LeaderReply {
	var a wire.LeaderReply
	if rep := n.LocalRaft.Replica(); rep != nil {
		view := rep.FSM.View()
		a.Applied = rep.Raft.AppliedIndex()
		a.Cluster = view.Cluster()
		a.Open = view.Open()
		a.Ended = view.Dissolved()
		a.Durable = view.Durable()
	}
	if term := n.Term(); term != nil && term.IsReady() {
		a.Leads = true
		a.Leader = n.Identity.ServerID()
		a.Addr = n.Config.Addr
		a.Term = term.Number
		return a
	}
	a.Leader, a.Addr = n.Peers.LeaderHint()
	return a
}

// AskLeader makes one call to the leader, which may be this process.
func (n *Node) AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	if n.IsLeader() {
		// The handlers for leader calls don't need the caller's Hello.
		return n.handleCall(ctx, wire.Hello{}, kind, body)
	}
	return n.Peers.CallLeader(ctx, kind, body)
}

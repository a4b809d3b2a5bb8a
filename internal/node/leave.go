package node

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/membership"
)

// BeginStop tells the leader that this process will leave soon, so that it gives its vote to a
// process that stays. Locks keep working. BeginStop does not block, and may be called repeatedly.
func (n *Node) BeginStop() {
	isFirstCall := n.Membership.BeginStop()
	if isFirstCall {
		n.Go(func() { n.Membership.AnnounceStop(n.ctx) }) // ends with the node
	}
}

// Leave takes this process out of the cluster in order: first out of the Raft configuration, and
// then out of gossip. The session must have ended, and the caller closes the node afterwards. Only
// the first call does anything.
//
// Leave returns an error if ctx ends before a voter without a DataDir may go.
func (n *Node) Leave(ctx context.Context) error { return n.LeaveBy(ctx, time.Time{}) }

// LeaveBy is Leave with a deadline for the goodbyes, which are sent even if ctx has ended. The zero
// time gives them their usual time.
func (n *Node) LeaveBy(ctx context.Context, goodbyeBy time.Time) error {
	isFirstCall := n.Membership.BeginLeave()
	if !isFirstCall {
		return nil
	}
	hadLeader := !n.Contact.Leaderless()
	n.Contact.SetLeaderLost(time.Now()) // the session has ended, so only Raft knows the leader now
	close(n.leaveBegun)
	n.Announce()
	unanswered, err := n.Membership.LeaveRaft(ctx)
	isLast := !n.Membership.OthersStay()
	if isLast {
		n.Witness.EndCleanly(ctx)
		n.warnOfUnsavedJobs()
	}
	n.Membership.EndLeave()
	isRemoved := !isLast && !unanswered
	if !isRemoved || !n.Identity.Open() {
		n.Witness.WriteLast(ctx, timeForStep(goodbyeBy, 3))
	}
	each := timeForStep(goodbyeBy, 2)
	departure := bootstrap.ClusterMayEnd
	if hadLeader && isRemoved {
		departure = bootstrap.ClusterGoesOn
	}
	n.Prober.SayGoodbyeWithin(each, departure)
	if gerr := n.Gossip.Leave(each); gerr != nil {
		n.Config.Logger.Debug("the other processes find out by themselves that this process left", "error", gerr)
	}
	return err
}

// timeForStep returns the time for each of the last steps, if so many must end by goodbyeBy.
func timeForStep(goodbyeBy time.Time, steps int) time.Duration {
	if goodbyeBy.IsZero() {
		return membership.GoodbyeTimeout
	}
	return min(membership.GoodbyeTimeout, time.Until(goodbyeBy)/time.Duration(steps))
}

package planner

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// An in-memory cluster with a witness drops an unresponsive voter even without a replacement.
//
// This is a trade-off. While one of three voters is unresponsive, the other two can't tolerate a
// failure, whether or not it is dropped. But the unresponsive voter may only be partitioned. If one
// of the other two then fails, it could restore quorum by coming back. A dropped voter can't do
// that, so the cluster terminates and its locks are lost.
//
// Dropping the voter is still better, because one that has been unresponsive for LostAfter is
// usually dead. Either of the two remaining voters can then leave. And if one crashes, they can
// prove that their cluster has terminated, whereas an unresponsive server in the witness record
// would make the takeover wait for WitnessTimeout.
//
// Without a witness the unresponsive voter stays, because the cluster could shrink to a single
// voter, which a roll call might miss. A durable voter stays because it may return with its log.

// shrink drops a voter without replacing it. The voter must either be lost, or have been
// unresponsive for several seconds (LeaveWaitExpired) while another voter is waiting to leave. In
// the second case, the dropped voter stays on as a nonvoter until it is lost, because re-adding a
// removed server would require a write to the witness.
func (p *plan) shrink() (Change, bool) {
	if !p.Witnessed || p.Durable || !p.hasMajority() {
		return Change{}, false
	}
	for _, s := range filter(p.voters, p.safeToRemove) {
		var c Change
		switch {
		case p.lost(s):
			c = p.dropVoter(s, "it is lost, and would delay a takeover")
		case p.members[s].LeaveWaitExpired && slices.ContainsFunc(p.VotersWithout(s), p.cannotLeave):
			c = p.dropVoter(s, "it is silent, and another voter leaves")
		default:
			continue
		}
		c.Shrinks = true
		return c, true
	}
	return Change{}, false
}

// cannotLeave reports whether voter s must go now but is needed for quorum.
func (p *plan) cannotLeave(s wire.UUID) bool {
	return p.mustGo(s) && !p.awaitsReplacement(s) && !p.hasMajorityWithout(s)
}

package planner

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// A memory cluster with a witness takes the vote of a silent server also without a replacement.
//
// That is a trade. While the third voter is silent, the other two tolerate no failure either way.
// But it may only be cut off. If one of the two then fails, it could restore the majority by its
// return, and once it is dropped it cannot: the cluster ends, with its detached locks.
//
// Dropping it is still better, because a voter that has been silent for LostAfter is usually dead.
// One of two voters can leave. And if one of them crashes, they can prove that their cluster has
// ended, while a silent server in the record would make the takeover wait for WitnessTimeout.
//
// Without a witness the silent voter stays, because the cluster could shrink to a single voter,
// which a roll call may overlook. A durable voter stays because it may return with its log.

// shrink takes the vote of a server that is lost, or whose LeaveWaitExpired is set and that keeps
// another voter from leaving. The latter stays a nonvoter until it is lost, because adding it again
// needs the witness.
func (p *plan) shrink() (Change, bool) {
	if !p.Witnessed || p.Durable || !p.hasMajority() {
		return Change{}, false
	}
	for _, s := range filter(p.voters, p.safeToRemove) {
		var c Change
		switch {
		case p.lost(s):
			c = p.takeVote(s, "it is lost, and would delay a takeover")
		case p.members[s].LeaveWaitExpired && slices.ContainsFunc(p.VotersWithout(s), p.cannotLeave):
			c = p.takeVote(s, "it is silent, and another voter leaves")
		default:
			continue
		}
		c.Shrinks = true
		return c, true
	}
	return Change{}, false
}

// cannotLeave reports whether voter s must go now, but is needed for the majority.
func (p *plan) cannotLeave(s wire.UUID) bool {
	return p.mustGo(s) && !p.awaitsReplacement(s) && !p.hasMajorityWithout(s)
}

package planner

import (
	"math"
	"slices"
)

// The leader refuses new locks while any voter or standby is full. So one small process with a role
// would stop a large service. But a cluster of equal pods that is full must still replace its
// voters. A process therefore loses its right to a role only in comparison with others:
//
//   - The locks nearly fill it, and enough processes with clearly more room can have all votes.
//   - The locks do not fit into it, it has no vote, and each voter that stays is larger. The
//     cluster then runs with fewer voters. If none stays, only a small process can save the locks.

// Unlimited is the Limit and the Capacity of a process without a memory limit.
const Unlimited = math.MaxInt64

// Memory describes the room for locks in a process, in bytes.
type Memory struct {
	Needed   int64 // what the locks would take if the process were a voter or standby
	Limit    int64 // its MaxState
	Capacity int64 // its MaxState without the application's heap, so it is equal for equal pods
}

// isNearlyFull is true before the first warning. The share is lower without a role, so that a state
// that hovers around it moves no vote back and forth.
func (m Memory) isNearlyFull(role Suffrage) bool {
	if role == 0 {
		return m.Needed > m.Limit/3*2
	}
	return m.Needed > m.Limit/4*3
}

// ExcludeTooSmall clears MayVote of the members that are too small for a role. memory is indexed
// like v.Members. It is no part of the Situation, which would then change with each lock.
func (v *Situation) ExcludeTooSmall(memory []Memory) {
	if !slices.ContainsFunc(memory, func(m Memory) bool { return m.isNearlyFull(0) }) {
		return
	}
	p := newPlan(*v)
	var limits, voterCapacities []int64
	for i, c := range v.Members {
		if c != p.members[c.Server] || !p.eligible(c.Server) {
			continue
		}
		votes := slices.Contains(p.voters, c.Server)
		canHoldLocks := votes || memory[i].Needed <= memory[i].Limit // a full voter exceeds its limit
		if !c.Unlisted && canHoldLocks {
			limits = append(limits, memory[i].Limit)
		}
		if votes {
			voterCapacities = append(voterCapacities, memory[i].Capacity)
		}
	}
	// bestLimit is the limit that the cluster would have if its largest processes had the votes.
	var bestLimit int64
	if len(limits) >= p.Voters {
		slices.Sort(limits)
		bestLimit = limits[len(limits)-p.Voters]
	}
	for i, m := range memory {
		role := SuffrageOf(v.Config, v.Members[i].Server)
		isOutgrown := m.isNearlyFull(role) && m.Limit < bestLimit/5*4
		isBelowVoters := role != Voter && len(voterCapacities) > 0 && m.Capacity < slices.Min(voterCapacities)
		if isOutgrown || isBelowVoters && m.Needed > m.Limit {
			v.Members[i].MayVote = false
		}
	}
}

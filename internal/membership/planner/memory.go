package planner

import (
	"math"
	"slices"
)

// The leader rejects new locks while any voter or standby is out of memory, so one small process
// with a role would stall a large service. However, a full cluster of identical pods must still be
// able to replace its voters. A process is therefore only disqualified relative to others, in two
// cases:
//
//   - The lock table nearly fills it, and there are enough processes with clearly more memory to
//     fill every voter seat.
//   - The lock table doesn't fit in it, it isn't a voter, and every voter that is staying is
//     larger. The cluster then runs with fewer voters. If no voter is staying, we accept the small
//     process, because it is the only way to preserve the locks.

// Unlimited is the value of Memory.Limit and Memory.Capacity for a process without a memory limit.
const Unlimited = math.MaxInt64

// Memory describes a process's memory budget for locks, in bytes.
type Memory struct {
	Needed int64 // the lock table's size if the process were a voter or standby
	Limit  int64 // the process's memory budget for the lock table (MaxState)
	// Capacity is what Limit would be if the application itself used little memory. Unlike Limit, it
	// is the same for identical pods, so it is used to compare the sizes of processes.
	Capacity int64
}

// isNearlyFull reports whether the lock table would use most of the process's budget. It turns true
// before the first memory warning is due. The threshold is lower for a process that isn't yet a
// voter or standby, so that votes don't move back and forth when usage hovers near the threshold.
func (m Memory) isNearlyFull(role Suffrage) bool {
	if role == 0 {
		return m.Needed > m.Limit/3*2
	}
	return m.Needed > m.Limit/4*3
}

// ExcludeTooSmall clears MayVote for members that have too little memory to be a voter or standby.
// memory[i] describes v.Members[i]. The memory figures aren't part of Inputs because they change
// with every lock, and the leader can only skip planning while Inputs stays the same.
func (v *Inputs) ExcludeTooSmall(memory []Memory) {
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
		// A current voter already holds the lock table, so it counts even if it is over its limit.
		canHoldLocks := votes || memory[i].Needed <= memory[i].Limit
		if !c.Unlisted && canHoldLocks {
			limits = append(limits, memory[i].Limit)
		}
		if votes {
			voterCapacities = append(voterCapacities, memory[i].Capacity)
		}
	}
	// bestLimit is the memory limit that the cluster would have if the processes with the most memory
	// were the voters.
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

//go:build long || slowbuild

package pairs_test

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file is "What a failure costs" of docs/guarantees.md as code. It knows no event and no cell,
// only what they have done to the voters and to the witness. Change it together with that page.

// The times of the rule.
const (
	longestWait  = 8 * time.Second // of a call, while most voters stay together and have a lease
	harmlessLoss = 3 * time.Second // most voters may be apart for so long
	shortBridge  = 8 * time.Second // an outage of the witness; BridgedOutage with the long W

	voteMovesWithin   = 2 * time.Second  // to a free process, in memory
	votesSpreadWithin = 15 * time.Second // to a node that has none
	keepsItsVoteFor   = 20 * time.Second // a silent voter that no process replaces
)

// allowedCost is what the rule lets a failure cost the processes that have not failed. The zero
// value allows nothing: each lock stays, and no call waits for more than longestWait.
type allowedCost struct {
	until      time.Time // sessions may be lost and calls may wait until then
	newCluster bool      // the cluster may be replaced
}

func (c allowedCost) and(other allowedCost) allowedCost {
	return allowedCost{swarm.Latest(c.until, other.until), c.newCluster || other.newCluster}
}

// witnessAbsence is an outage of the witness.
type witnessAbsence struct {
	bridgeEnds time.Time // each beat before the outage is good for shortBridge or BridgedOutage
	lastSeen   time.Time // the latest moment at which the witness was away
}

func (a witnessAbsence) allowedCost() allowedCost {
	if !a.lastSeen.After(a.bridgeEnds) {
		return allowedCost{}
	}
	return allowedCost{until: a.lastSeen.Add(world.AfterReturn)}
}

// majorityLoss is a time in which most voters were not together.
type majorityLoss struct {
	began, lastSeen time.Time
	durable         bool
	confirmedAt     time.Time // when a survivor was told that most voters are gone for good

	// These matter only in memory.
	isFinal          bool          // most voters have ended, so they cannot return
	restartedInPlace bool          // each server of the record runs, or has restarted in place
	timeout          time.Duration // the W of the record
	silentAt         time.Time     // the latest moment at which the record named a silent server
	// countsFrom is the latest of the last failure, the return of the witness, and the start of the
	// oldest process that runs.
	countsFrom time.Time
}

func (l majorityLoss) allowedCost() allowedCost {
	switch {
	case l.lastSeen.Sub(l.began) <= harmlessLoss && !l.isFinal:
		return allowedCost{}
	case !l.confirmedAt.IsZero():
		return allowedCost{newCluster: true, until: l.confirmedAt.Add(world.AfterReform)}
	case l.durable:
		return allowedCost{until: l.lastSeen.Add(world.AfterReturn)}
	}
	takeover := world.AfterLoss
	if l.restartedInPlace {
		takeover = world.AfterReturn
	}
	return allowedCost{newCluster: true, until: earliest(
		swarm.Latest(l.countsFrom, l.lastSeen).Add(world.AfterReturn), // most voters have returned
		swarm.Latest(l.countsFrom, l.silentAt).Add(takeover),          // no server is silent
		l.countsFrom.Add(l.timeout+world.AfterReturn),                 // W has passed
	)}
}

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// The table of pairs passes if the rule allows too much, so the examples of the manual pin it.
func TestTheRuleGivesTheCostsOfTheManual(t *testing.T) {
	failure := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(seconds time.Duration) time.Time { return failure.Add(seconds * time.Second) }
	forEver := at(3600)
	inMemory := func(l majorityLoss) allowedCost {
		l.began, l.timeout, l.countsFrom = failure, world.LongWitnessTimeout, swarm.Latest(l.countsFrom, failure)
		return l.allowedCost()
	}
	for name, c := range map[string]struct{ got, want allowedCost }{
		"an outage that the lease bridges":   {witnessAbsence{at(8), at(8)}.allowedCost(), allowedCost{}},
		"a longer outage":                    {witnessAbsence{at(8), at(40)}.allowedCost(), allowedCost{at(55), false}},
		"a stall of most voters":             {inMemory(majorityLoss{lastSeen: at(3), silentAt: at(3)}), allowedCost{}},
		"most voters are cut off":            {inMemory(majorityLoss{lastSeen: at(30), silentAt: at(30)}), allowedCost{at(45), true}},
		"they are evicted":                   {inMemory(majorityLoss{lastSeen: forEver, isFinal: true}), allowedCost{at(35), true}},
		"they are evicted in an outage":      {inMemory(majorityLoss{lastSeen: forEver, isFinal: true, countsFrom: at(60)}), allowedCost{at(95), true}},
		"they restart in place":              {inMemory(majorityLoss{lastSeen: forEver, isFinal: true, restartedInPlace: true}), allowedCost{at(15), true}},
		"one of them is on a dead node":      {inMemory(majorityLoss{lastSeen: forEver, isFinal: true, silentAt: forEver}), allowedCost{at(195), true}},
		"that node returns":                  {inMemory(majorityLoss{lastSeen: forEver, isFinal: true, silentAt: at(30)}), allowedCost{at(65), true}},
		"they return with their DataDir":     {majorityLoss{began: failure, lastSeen: at(300), durable: true}.allowedCost(), allowedCost{at(315), false}},
		"they are gone, and it is confirmed": {majorityLoss{began: failure, lastSeen: forEver, durable: true, confirmedAt: at(40)}.allowedCost(), allowedCost{at(52), true}},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, c.got, c.want)
		}
	}
}

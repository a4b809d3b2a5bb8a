//go:build long || slowbuild

package pairs_test

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file compares what the application suffers with what the rule allows at that moment.

const checkEvery = 100 * time.Millisecond

// pairChecker checks a run against the rule. Only the test's goroutine uses it.
type pairChecker struct {
	*pairObserver
	votes *voteChecker
	pages *pageChecker

	majorities []*majorityWatch // of the latest event, and of an earlier one whose loss lasts
	absence    witnessAbsence
	allowed    allowedCost // newCluster stays set, because the old one does not return
	hasEnded   bool
}

// beginChecks checks the run from now until end.
func (p *pairRun) beginChecks() *pairChecker {
	o := newPairObserver(p)
	ch := &pairChecker{pairObserver: o, votes: newVoteChecker(o), pages: newPageChecker(o)}
	o.refreshProcesses()
	for _, process := range o.processes {
		process.startedAt = process.host.CreatedAt
	}
	ch.checkUntilEnd()
	return ch
}

func (ch *pairChecker) checkUntilEnd() {
	if !ch.hasEnded && !ch.run.World.T.Failed() { // later failures would only follow from the first
		ch.check()
		ch.run.Later(checkEvery, ch.checkUntilEnd)
	}
}

// beforeEvent reads the voters against which the next event counts.
func (ch *pairChecker) beforeEvent() {
	ch.check()
	ch.majorities = slices.DeleteFunc(ch.majorities, func(m *majorityWatch) bool { return !m.isLost() })
	ch.majorities = append(ch.majorities, ch.watchMajority())
	ch.votes.beforeEvent()
}

func (ch *pairChecker) check() {
	ch.refresh()
	ch.followWitness()
	clusterWorked := ch.clusterWorks()
	ch.allowed.until = ch.absence.allowedCost().until
	for _, m := range ch.majorities {
		m.follow(clusterWorked)
		if m.needsReform() {
			if !ch.run.Reform(ch.reachable()[0].host.Replica) {
				ch.run.breaksRule("Reform was refused, although most voters are gone for good")
			}
			// The survivor's Join may just have timed out, and only its next start reads the file.
			m.loss.confirmedAt = time.Now().Add(restartsAfter)
		}
		ch.allowed = ch.allowed.and(m.loss.allowedCost())
	}
	ch.checkLostLocks()
	ch.checkWaits()
	ch.votes.check(ch.clusterWorks())
	ch.pages.check()
	ch.forgetWhatIsOver()
}

// clusterWorks reports whether most voters are together and have a lease.
func (ch *pairChecker) clusterWorks() bool {
	return time.Now().After(ch.allowed.until) && !slices.ContainsFunc(ch.majorities, (*majorityWatch).isLost)
}

func (ch *pairChecker) followWitness() {
	switch {
	case !ch.hasWitnessNow():
		ch.absence.lastSeen = time.Now()
	case ch.absence.allowedCost() != allowedCost{}: // the beats have not resumed yet
	case ch.stored.Timeout != world.LongWitnessTimeout:
		ch.absence.bridgeEnds = time.Now().Add(shortBridge)
	case ch.votes.outliveAnyMachine():
		ch.absence.bridgeEnds = time.Now().Add(world.BridgedOutage)
	default: // W has fallen, and the record has not yet
		ch.absence.bridgeEnds = swarm.Latest(ch.absence.bridgeEnds, time.Now().Add(shortBridge))
	}
}

// forgetWhatIsOver ends each excuse as soon as the fleet has recovered, so that it does not cover
// the next event.
func (ch *pairChecker) forgetWhatIsOver() {
	if ch.hasWitnessNow() && ch.allAreServedSince(ch.absence.lastSeen) {
		ch.absence.lastSeen = time.Time{}
	}
	ch.majorities = slices.DeleteFunc(ch.majorities, (*majorityWatch).isOver)
	if len(ch.majorities) == 0 {
		ch.majorities = append(ch.majorities, ch.watchMajority())
	}
}

func (ch *pairChecker) checkLostLocks() {
	for _, h := range ch.run.meter.takeLosses() {
		p := ch.processes[h]
		isOwnFailure := p == nil || time.Since(p.cutOffAt) < fixture.DefaultSessionTTL
		if !isOwnFailure && time.Now().After(ch.allowed.until) {
			ch.run.breaksRule("m%d has lost its lock", h.Index)
		}
	}
}

func (ch *pairChecker) checkWaits() {
	for _, p := range ch.reachable() {
		waitsSince, returned := ch.run.meter.waitsSince(p.host), p.troubledAt()
		if !ch.hasJoined(p.host) { // no process is added while the witness is away
			waitsSince, returned = p.startedAt, swarm.Latest(returned, ch.witnessAway)
		}
		limit := swarm.Latest(waitsSince.Add(longestWait), returned.Add(world.AfterReturn), ch.allowed.until)
		if time.Now().After(limit) {
			ch.run.breaksRule("m%d has waited for a lock for %s", p.host.Index, time.Since(waitsSince))
		}
	}
}

// end stops the checks, and checks that a detached lock has survived. If the rule allows a new
// cluster, that one must have restored the lock, provided that the record or the holder reports it.
func (ch *pairChecker) end() {
	ch.hasEnded = true
	ch.pages.requests.Wait()
	p := ch.run
	c := p.Replicas[0].Cluster()
	var err error
	switch {
	case p.World.T.Failed():
	case !ch.allowed.newCluster || world.ClusterOf(c) == p.Anchor.Cluster:
		err = c.CheckFence(p.World.Until(world.ServedWithin), swarm.AnchorKey, p.Anchor.Fence)
	case p.StoresLocks() || ch.holderWasThere():
		err = p.CheckStandIn()
	}
	if err != nil {
		p.breaksRule("a detached lock is lost: %v", err)
	}
}

// holderWasThere reports whether the anchor's holder has been running and connected throughout.
func (ch *pairChecker) holderWasThere() bool {
	for host, process := range ch.processes {
		if host.Replica.Cluster() == ch.run.Anchor.Holder && process.cutOffAt.IsZero() {
			return true
		}
	}
	return false
}

func (p *pairRun) breaksRule(format string, args ...any) {
	p.World.T.Helper()
	p.World.Errorf("the rule of docs/guarantees.md is broken: "+format, args...)
}

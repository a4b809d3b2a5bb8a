//go:build long || slowbuild

package mistakes_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// One rule judges every cell:
//
//  1. Within a group, no key ever has two holders, and fencing tokens increase. This part has no
//     exceptions.
//  2. If locks work when a rollout begins, it stalls or finishes without disrupting them.
//  3. The correct release rolls out unaided, and then every pod can lock.

const (
	// aTakeover is the longest wait for a new cluster that docs/guarantees.md allows.
	aTakeover = world.LongWitnessTimeout + world.AfterReturn
	// stalledAfter is how long an operator watches a rollout that may stall. It is longer than a
	// healthy rollout, and than the default WitnessTimeout.
	stalledAfter = time.Minute
	// finishesWithin is how long a rollout may take if it must not stall. It may need a takeover.
	finishesWithin = aTakeover + stalledAfter
)

// exception is a known way in which a mistake breaks the second or third part of the rule. Even
// then, every pod must be able to lock in the end, if necessary after scaling to zero.
type exception struct {
	cause      string
	update     excuse // for rolling out the mistake
	rollback   excuse // for undoing that update
	correction excuse // for replacing a first install
}

// excuse is what an exception allows in one rollout.
type excuse struct{ disrupts, stalls bool }

// These exceptions are limits of the startup probe.
var (
	noVoters = exception{
		cause:  "a process with NoVote is a legitimate client, so its probe passes until no voter is left",
		update: excuse{disrupts: true},
	}
	refusedPeers = exception{
		cause:  "without a witness, refused connections at all listed addresses look like an outage",
		update: excuse{disrupts: true},
	}
	otherCredentials = exception{
		cause:      "a running cluster rejects the corrected pods, which can't know that they are the correct ones",
		correction: excuse{stalls: true},
	}
	undialableLeader = exception{
		cause:      "nobody can join a leader that can't be dialed, so the corrected pods start a new cluster",
		correction: excuse{disrupts: true},
	}
	unlistedLeader = exception{
		cause:      "without Peers, an undialable leader looks the same as a fault in the new pod's own network",
		correction: excuse{stalls: true},
	}
	hiddenLeader = exception{
		cause:      "a leader on loopback doesn't answer at its listed address either, as if a firewall blocked the new pod",
		correction: excuse{stalls: true},
	}
	blockedLeader = exception{
		cause:      "the corrected pods join a leader whose own mistake keeps its new cluster from ever granting locks",
		correction: excuse{stalls: true},
	}
)

// These exceptions are changes that the manual doesn't support as a rolling update that keeps
// locks.
var (
	renamedGroup = exception{
		cause:      "a new cluster waits for the listed pods of another group, to prevent split brain",
		correction: excuse{stalls: true},
	}
	otherRecord = exception{
		cause:      "a process stops if it finds a running cluster with a different record, to prevent split brain",
		correction: excuse{stalls: true},
	}
	storageChange = exception{
		cause:      "adding DataDir starts a new cluster, in which processes without one can't vote",
		update:     excuse{disrupts: true},
		rollback:   excuse{stalls: true},
		correction: excuse{stalls: true},
	}
)

// outcome is the result of one rollout.
type outcome struct {
	finished   bool
	disruption string // the first one, or "" if there was none or locks didn't work to begin with
}

// observe rolls out r for up to limit, and waits for any damage to show.
func (d *deployment) observe(r *release, limit time.Duration) (o outcome) {
	worked := d.allAreLocking()
	d.meter.take()
	o.finished = d.rollOut(r, limit)
	if o.finished {
		d.run(orderEvery + anElection + world.AMoment)
	}
	if worked {
		o.disruption = d.meter.take()
	}
	d.Note("%s: finished %t, locking %t, disruption %q", r.name, o.finished, d.allAreLocking(), o.disruption)
	return o
}

// deployMistake rolls out the broken release, which may stall.
func (d *deployment) deployMistake(broken *release, allowed excuse) {
	d.checkDisruption(d.observe(broken, stalledAfter), allowed)
}

// deployFix rolls out the correct release, which must finish. If it doesn't, the operator follows
// the manual and stops all pods.
func (d *deployment) deployFix(correct *release, allowed excuse) {
	o := d.observe(correct, finishesWithin)
	d.checkDisruption(o, allowed)
	if d.breaksRule(!o.finished, allowed.stalls, "stalls") {
		d.Errorf("%s has stalled, want it to finish unaided%s", correct.name, d.describePods())
	}
	if !o.finished {
		d.scaleToZero()
	}
	d.wantRecovery()
}

func (d *deployment) checkDisruption(o outcome, allowed excuse) {
	if d.breaksRule(o.disruption != "", allowed.disrupts, "disrupts") {
		d.Errorf("%s has disrupted locking, want it to stall or keep locking: %s%s", d.release.name, o.disruption, d.describePods())
	}
}

// breaksRule reports whether the current rollout caused harm without an excuse. It tells the sweep
// whether an excuse was needed, so that the sweep can list those that can be deleted.
func (d *deployment) breaksRule(happened, isExcused bool, harm string) bool {
	if !isExcused {
		return happened
	}
	reason := fmt.Sprintf("%s: %s %s", d.cell, d.release.name, harm)
	d.Replay.Offer(reason)
	if happened {
		d.Replay.Allow(reason)
	}
	return false
}

// wantRecovery checks that the Deployment is rolled out, and that every pod can lock.
func (d *deployment) wantRecovery() {
	if !d.runUntil(aTakeover, func() bool { return d.isRolledOut() && d.allAreLocking() }) {
		d.Fatalf("%s doesn't work after %v, want every pod to lock%s", d.release.name, aTakeover, d.describePods())
	}
}

// allAreLocking reports whether some pods are ready, and all of those can lock.
func (d *deployment) allAreLocking() bool {
	ready := countReady(d.active)
	return ready > 0 && ready == count(d.active, func(p *pod) bool { return p.isReady() && p.isLocking() })
}

func (d *deployment) describePods() string {
	var text strings.Builder
	for _, p := range d.active {
		text.WriteString("\n  " + p.describe())
	}
	return text.String()
}

//go:build long || slowbuild

package midcall_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The seed selects the fault. The quick step "replay" runs one seed, and the slow step
// "simulations" runs enough consecutive seeds to cover every fault.
func TestLongFaultAtEachStepOfEveryCall(t *testing.T) {
	world.OnlyInLongTier(t)
	world.Run(t, len(faults), func(w *world.World) {
		play(w, faults[w.Seed%uint64(len(faults))], allPromises())
	})
}

func TestStallAtEachStepOfExtend(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		renewal := promise{"Lock.Extend renews", detached, extends(lockExtend, onVictim, expiry)}
		play(w, fault{"a 3 s stall", follower, survives, isolate(3 * time.Second)}, []promise{renewal})
	})
}

// A fault hits a cluster of three voters. The victim is the process whose calls or locks are under
// test. One follower is never hit directly, and acts as everyone else.
type fault struct {
	name   string
	role   role // of the victim
	fate   fate
	inject func(*run) // returns when the fault is over
}

type role string

const (
	leader   role = "leader"
	follower role = "follower"
)

// fate is what becomes of the victim's process.
type fate int

const (
	survives fate = iota
	leaves
	crashes
)

// The order matters only for seed 1, which the quick step uses.
var faults = []fault{
	{"a 3 s stall", leader, survives, isolate(3 * time.Second)},
	{"a 3 s stall", follower, survives, isolate(3 * time.Second)},
	{"a 5 s stall", leader, survives, isolate(5 * time.Second)},
	{"a 5 s stall", follower, survives, isolate(5 * time.Second)},
	{"a partition that outlasts the session", leader, survives, isolate(12 * time.Second)},
	{"a partition that outlasts the session", follower, survives, isolate(12 * time.Second)},
	{"delayed replies", leader, survives, delayReplies},
	{"delayed replies", follower, survives, delayReplies},
	{"reset connections", leader, survives, resetConnections},
	{"reset connections", follower, survives, resetConnections},
	{"cancellation", leader, survives, cancelCalls},
	{"cancellation", follower, survives, cancelCalls},
	{"cancellation during a stall", leader, survives, cancelCallsInStall},
	{"cancellation during a stall", follower, survives, cancelCallsInStall},
	{"a stall of the leader", follower, survives, isolateLeader},
	{"a crash of the leader", follower, survives, func(r *run) { r.leaderHost.Crash() }},
	{"a graceful shutdown of the leader", follower, survives, func(r *run) { r.LeaveInTurn(r.leaderHost) }},
	{"Leave", leader, leaves, leaveWithin(4 * time.Second)},
	{"Leave", follower, leaves, leaveWithin(4 * time.Second)},
	{"Leave past its deadline", leader, leaves, leaveWithin(0)},
	{"Leave past its deadline", follower, leaves, leaveWithin(0)},
	{"a crash", leader, crashes, func(r *run) { r.victimHost.Crash() }},
	{"a crash", follower, crashes, func(r *run) { r.victimHost.Crash() }},
	{"a machine failure", leader, crashes, func(r *run) { r.victimHost.DieWithMachine() }},
	{"a machine failure", follower, crashes, func(r *run) { r.victimHost.DieWithMachine() }},
}

func isolate(d time.Duration) func(*run) {
	return func(r *run) {
		r.Net.Isolate(r.victimHost.IP)
		time.Sleep(d)
		r.Net.HealAll()
	}
}

func isolateLeader(r *run) {
	r.Net.Isolate(r.leaderHost.IP)
	time.Sleep(3 * time.Second)
	r.Net.HealAll()
}

// delayReplies lets the victim's requests take effect without its knowledge.
func delayReplies(r *run) {
	for _, m := range r.Others(r.victimHost) {
		r.Net.CutOneWay(m.IP, r.victimHost.IP)
	}
	time.Sleep(3 * time.Second)
	r.Net.HealAll()
}

// resetConnections loses whatever is sent to the victim, so that requests have to be repeated.
func resetConnections(r *run) {
	r.Net.Tap(func(write simnet.Write) (int, simnet.Action) {
		if write.To == r.victimHost.IP && write.From != write.To {
			return 0, simnet.Reset
		}
		return 0, simnet.Deliver
	})
	time.Sleep(100 * time.Millisecond)
	r.Net.Tap(nil)
}

func cancelCalls(r *run) { r.cancel() }

func cancelCallsInStall(r *run) {
	time.AfterFunc(time.Second, r.cancel)
	isolate(3 * time.Second)(r)
}

// leaveWithin ignores Leave's error, which names the locks that the trials still hold.
func leaveWithin(d time.Duration) func(*run) {
	return func(r *run) { r.victimHost.Leave(r.Until(d)) }
}

// The timeline of a run, relative to the start of its fault.
const (
	// trialsStartAt leaves time for a lock to expire before the fault.
	trialsStartAt = -20 * time.Second
	// recoveredAt allows for the longest fault, and for the victim to rejoin after it.
	recoveredAt = 12*time.Second + world.AfterReturn
	// timeoutAt ends every wait, so that a key that is stuck fails its trial.
	timeoutAt = time.Minute
)

const (
	hop = simnet.DefaultDelay // half a round trip
	// steps is the number of trials per promise. The run fails if that is too few to span a call. The
	// trials queue behind each other, so a call that needs two commits can take about 30 hops.
	steps = 40
)

// run is one cluster with one fault.
type run struct {
	*world.World
	fault
	leaderHost, victimHost *world.Member
	victim, other          *distlock.Cluster
	states                 []*raftfsm.FSM // of all voters; still readable after a crash

	faultAt    time.Time
	background context.Context // done at timeoutAt
	ctx        context.Context // for the calls under test; some faults cancel it
	cancel     context.CancelFunc
}

// play tries each promise at each step of its call.
func play(w *world.World, f fault, promises []promise) {
	r := newRun(w, f)
	defer r.cancel()
	trials := make([][]*trial, len(promises))
	var running sync.WaitGroup
	for i, p := range promises {
		for step := range steps {
			// The first call starts just after the fault, and each of the others one hop earlier.
			t := &trial{run: r, kind: p.kind, key: fmt.Sprint("key-", i, "-", step), callAt: hop/2 - time.Duration(step)*hop}
			trials[i] = append(trials[i], t)
			running.Go(func() { p.check(t) })
		}
	}
	r.sleepUntil(0)
	w.Note("fault: %s", f.name)
	f.inject(r)
	running.Wait()
	for i, p := range promises {
		r.report(p, trials[i])
	}
}

func newRun(w *world.World, f fault) *run {
	w.Add(3, world.DefaultSessionTTL, world.AcceptsLongLocks)
	w.StartVoters(3)
	members := w.LeaderFirst()
	r := &run{World: w, fault: f, leaderHost: members[0], victimHost: members[1], other: members[2].Cluster()}
	if f.role == leader {
		r.victimHost = r.leaderHost
	}
	r.victim = r.victimHost.Cluster()
	for _, m := range members {
		w.Unlock(m.Lock("warm-up")) // waits out the grace period
		r.states = append(r.states, m.RaftServer().FSM)
	}
	world.SleepUpTo(w.Rand, time.Second) // shifts the fault against heartbeats and renewals
	r.faultAt = time.Now().Add(-trialsStartAt)
	r.background = w.Until(timeoutAt - trialsStartAt)
	r.ctx, r.cancel = context.WithCancel(r.background)
	return r
}

// now returns the time relative to the start of the fault.
func (r *run) now() time.Duration { return time.Since(r.faultAt) }

func (r *run) sleepUntil(at time.Duration) { time.Sleep(at - r.now()) }

// report fails the test once for a broken promise, however many of its trials failed.
func (r *run) report(p promise, trials []*trial) {
	what := fmt.Sprintf("%s (%s lock), with %s and the victim as %s", p.name, p.kind, r.name, r.role)
	failed := slices.DeleteFunc(slices.Clone(trials), func(t *trial) bool { return len(t.failures) == 0 })
	if len(failed) > 0 {
		t := failed[0]
		r.T.Errorf("%s: %d of %d trials failed. For the call on %q at %v: %s", what, len(failed), len(trials), t.key, t.callAt, t.failures[0])
	}
	if earliest := trials[len(trials)-1]; earliest.returnedAt >= 0 && !earliest.waits {
		r.T.Errorf("%s: the earliest call returned at %v, want it to return before the fault; raise steps", what, earliest.returnedAt)
	}
}

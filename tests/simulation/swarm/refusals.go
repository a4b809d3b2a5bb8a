package swarm

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// refusalChecker checks that other requests explain each ErrHeld and ErrBusy, because a caller
// skips its work for these errors. All goroutines may use it.
//
// It knows only what the application sees, so a request that the library leaks explains nothing.
// A request counts from its call until it is surely gone. That is so when Unlock has confirmed the
// release, or a try was refused. For a request that was cancelled or lost, see provesGone.
type refusalChecker struct {
	swarm *Swarm

	mu   sync.Mutex  // guards live, and the changing fields of each lockCall
	live []*lockCall // the cluster may still have their requests
}

// lockCall is one LockRequest of a process, with the defaults applied.
type lockCall struct {
	LockRequest
	process *Process
	asked   world.CallStart
	began   time.Time

	// Only these change.
	contenders []*lockCall    // those that were live for one of its keys since it began
	lock       *distlock.Lock // nil without a grant
	abandoned  time.Time      // when the call or its lock was first seen to have ended
}

func (ch *refusalChecker) begin(p *Process, r LockRequest) *lockCall {
	call := &lockCall{LockRequest: r, process: p, asked: ch.swarm.World.History.BeginCall(), began: time.Now()}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for _, other := range ch.live {
		if other.abandoned.IsZero() && other.lock != nil && other.lock.Err() != nil && !other.ignoresDone {
			other.abandoned = time.Now()
		}
		if slices.ContainsFunc(other.Keys, func(key string) bool { return slices.Contains(r.Keys, key) }) {
			call.contenders = append(call.contenders, other)
			other.contenders = append(other.contenders, call)
		}
	}
	ch.live = append(ch.live, call)
	return call
}

func (ch *refusalChecker) granted(call *lockCall, lock *distlock.Lock) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	call.lock = lock
	ch.live = slices.DeleteFunc(ch.live, call.provesGone)
}

// forget records that the cluster has confirmed the end of call.
func (ch *refusalChecker) forget(call *lockCall) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.live = slices.DeleteFunc(ch.live, func(other *lockCall) bool { return other == call })
}

// abandon records that the caller no longer waits for the lock of call, or renews it.
func (ch *refusalChecker) abandon(call *lockCall) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	call.abandoned = time.Now()
}

func (ch *refusalChecker) failed(call *lockCall, err error) {
	if errors.Is(err, distlock.ErrHeld) && !call.mayHaveLeftACooldown() {
		ch.forget(call)
	}
	isChecked := errors.Is(err, distlock.ErrBusy) && call.process.WouldRun() && !ch.swarm.Checker.hasEndedChecks()
	ch.mu.Lock()
	defer ch.mu.Unlock()
	call.abandoned = time.Now()
	switch {
	case !isChecked:
	case conflictsWith(call.Claim, slices.DeleteFunc(slices.Clone(call.contenders), call.provesGone)):
	case call.mayHaveLeftACooldown():
		ch.swarm.World.Note("m%d is refused: %v", call.process.Host.Index, err)
		ch.swarm.allow(ownTimerMayRun)
	default:
		ch.swarm.World.Errorf("no other request explains a refusal: m%d, after %s: %v", call.process.Host.Index, time.Since(call.began), err)
	}
}

// mayHaveLeftACooldown reports whether a fault may have cost c a grant before the caller got it.
// The request then queues again, behind the cooldown of that grant.
func (c *lockCall) mayHaveLeftACooldown() bool {
	return c.cooldown > 0 && !c.process.swarm.ledger.steadySince().Before(c.began)
}

// provesGone reports whether earlier was gone when the leader answered c. The leader applies the
// operations of one process in order. And in a steady cluster, sessions and timers end in time.
func (c *lockCall) provesGone(earlier *lockCall) bool {
	if earlier.abandoned.IsZero() || !earlier.abandoned.Before(c.began) || !c.process.WouldRun() {
		return false
	}
	s := c.process.swarm
	lingers := time.Duration(s.longestTTL.Load()) + timerSlack
	if earlier.hasTimer() {
		lingers += longestReservation
	} else if earlier.process == c.process {
		return true
	}
	return c.began.Sub(Latest(earlier.abandoned, s.ledger.steadySince())) > lingers
}

// conflictsWith reports whether contenders can keep a request with the claim c waiting. In a
// semaphore, it may also wait behind a request with a smaller limit.
func conflictsWith(c world.Claim, contenders []*lockCall) bool {
	units, limit := c.Weight, c.Limit
	for _, contender := range contenders {
		if c.IsExclusive() || contender.IsExclusive() {
			return true
		}
		units, limit = units+contender.Weight, min(limit, contender.Limit)
	}
	return units > limit
}

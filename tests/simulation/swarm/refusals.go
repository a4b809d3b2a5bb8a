//go:build long || slowbuild

package swarm

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// refusalChecker checks that every ErrHeld and ErrBusy is explained by other requests, because
// callers skip their work on these errors. It is safe for concurrent use.
//
// It only knows what the application sees, so a request leaked by the library doesn't count as an
// explanation. A request is live from the start of its call until it is definitely gone, meaning
// that Unlock confirmed the release or a TryLock was refused. For requests that were cancelled or
// lost, see provesGone.
type refusalChecker struct {
	swarm *Swarm

	mu   sync.Mutex  // guards live and the mutable fields of each lockCall
	live []*lockCall // calls whose requests the cluster may still have
}

// lockCall is a LockRequest made by one process, with the defaults applied.
type lockCall struct {
	LockRequest
	process *Process
	asked   world.CallStart
	began   time.Time

	// Only these fields are mutable.
	contenders []*lockCall    // other calls that were live on its keys since it began
	lock       *distlock.Lock // nil unless granted
	abandoned  time.Time      // when we first saw that the call failed or its lock was gone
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

// forget records that the cluster has confirmed that call's request is gone.
func (ch *refusalChecker) forget(call *lockCall) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.live = slices.DeleteFunc(ch.live, func(other *lockCall) bool { return other == call })
}

// abandon records that the caller has stopped waiting for or renewing call's lock.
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

// mayHaveLeftACooldown reports whether a fault may have caused c to lose a grant before the caller
// received it. In that case the request is queued again, behind that grant's cooldown.
func (c *lockCall) mayHaveLeftACooldown() bool {
	return c.cooldown > 0 && !c.process.swarm.ledger.steadySince().Before(c.began)
}

// provesGone reports whether earlier must have been gone by the time the leader responded to c. It
// relies on two facts: the leader applies each process's operations in order, and in a stable
// cluster, sessions and timers expire on time.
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

// conflictsWith reports whether contenders can block a request with claim c. A semaphore request
// may also have to wait behind one with a smaller limit.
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

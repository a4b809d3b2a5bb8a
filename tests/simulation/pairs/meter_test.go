//go:build long || slowbuild

package pairs_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file has the application of the table of pairs. It measures lost locks and waits.

// pairCost sums up what two events have cost the application, for the log of a run.
type pairCost struct {
	lostLocks     bool          // of processes that ran, on nodes that were not cut off
	withoutGrants time.Duration // the longest such time, in the whole fleet
}

func (c pairCost) String() string {
	return fmt.Sprintf("locks lost: %v; %.1f s without grants", c.lostLocks, c.withoutGrants.Seconds())
}

// pairMeter has what the processes have suffered, and when they lack the witness. All goroutines
// may use it.
type pairMeter struct {
	mu         sync.Mutex // guards the fields below
	cost       pairCost
	lastGrant  time.Time                 // zero until the first grant
	granted    map[*swarm.Host]time.Time // the latest grant
	asked      map[*swarm.Host]time.Time // the first call since that grant
	losses     []*swarm.Host             // since takeLosses
	lost       map[*swarm.Host]time.Time // the latest loss
	outageEnds time.Time
	cutEnds    map[*world.Replica]time.Time
}

func newPairMeter() *pairMeter {
	return &pairMeter{
		granted: map[*swarm.Host]time.Time{}, asked: map[*swarm.Host]time.Time{}, lost: map[*swarm.Host]time.Time{},
		cutEnds: map[*world.Replica]time.Time{},
	}
}

// noteOutage takes the witness away from all processes for d.
func (m *pairMeter) noteOutage(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outageEnds = swarm.Latest(m.outageEnds, time.Now().Add(d))
}

func (m *pairMeter) witnessIsAway() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.outageEnds)
}

// noteCut records that some reach neither the witness nor other nodes for d.
func (m *pairMeter) noteCut(some []*world.Replica, d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range some {
		m.cutEnds[r] = time.Now().Add(d)
	}
}

func (m *pairMeter) lacksWitness(r *world.Replica) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(swarm.Latest(m.outageEnds, m.cutEnds[r]))
}

// holdOwnKey keeps a lock on each process, until ctx ends.
func (m *pairMeter) holdOwnKey(ctx context.Context, k *swarm.Worker) {
	for k.Ctx = ctx; world.SleepWithin(ctx, 20*time.Millisecond); {
		h := m.lockFreshKey(ctx, k)
		switch {
		case h == nil:
		case k.TryHold(ctx, h, time.Hour):
			k.Unlock(h)
		case errors.Is(h.Lock.Err(), distlock.ErrSessionLost) && ctx.Err() == nil && !k.Instance.Stopped():
			m.noteLoss(k.Host)
		}
	}
}

func (m *pairMeter) noteLoss(h *swarm.Host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h.World.Note("m%d has lost its lock", h.Index)
	m.losses, m.lost[h] = append(m.losses, h), time.Now()
	if wasCutOff := time.Since(m.cutEnds[h.Replica]) < fixture.DefaultSessionTTL; !wasCutOff {
		m.cost.lostLocks = true
	}
}

// takeLosses returns the processes that have lost a lock since the last call.
func (m *pairMeter) takeLosses() []*swarm.Host {
	m.mu.Lock()
	defer m.mu.Unlock()
	losses := m.losses
	m.losses = nil
	return losses
}

// probe takes a lock and releases it.
func (m *pairMeter) probe(k *swarm.Worker) {
	if h := m.lockFreshKey(k.Wanted, k); h != nil {
		k.Unlock(h)
	}
}

// lockFreshKey takes a key that nobody else wants, so it waits only while the cluster does not
// serve this process. It returns nil if the call fails.
func (m *pairMeter) lockFreshKey(ctx context.Context, k *swarm.Worker) *swarm.Hold {
	m.noteCall(k.Host)
	h := k.LockIn(ctx, swarm.LockRequest{Keys: swarm.Only(k.FreshKey())})
	if h != nil && !k.Instance.Stopped() {
		m.noteGrant(k.Host)
	}
	return h
}

func (m *pairMeter) noteCall(h *swarm.Host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, waits := m.asked[h]; !waits {
		m.asked[h] = time.Now()
	}
}

func (m *pairMeter) noteGrant(h *swarm.Host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.asked, h)
	if !h.Answers() { // most voters may be on the node that is cut off
		return
	}
	now := time.Now()
	if !m.lastGrant.IsZero() {
		m.cost.withoutGrants = max(m.cost.withoutGrants, now.Sub(m.lastGrant))
	}
	m.lastGrant, m.granted[h] = now, now
}

// grantedAt returns when a process of h has last got a lock, or the zero time.
func (m *pairMeter) grantedAt(h *swarm.Host) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.granted[h]
}

// lastGrantAt returns when any process has last got a lock, or the zero time.
func (m *pairMeter) lastGrantAt() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastGrant
}

// lostAt returns when a process of h has last lost its lock, or the zero time.
func (m *pairMeter) lostAt(h *swarm.Host) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lost[h]
}

// waitsSince returns since when h has been calling in vain, or now.
func (m *pairMeter) waitsSince(h *swarm.Host) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if asked, waits := m.asked[h]; waits {
		return asked
	}
	return time.Now()
}

func (m *pairMeter) read() pairCost {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cost
}

package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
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
	lastGrant  time.Time                // zero until the first grant
	granted    map[*swarmHost]time.Time // the latest grant
	asked      map[*swarmHost]time.Time // the first call since that grant
	losses     []*swarmHost             // since takeLosses
	outageEnds time.Time
	cutEnds    map[*replica]time.Time
}

func newPairMeter() *pairMeter {
	return &pairMeter{granted: map[*swarmHost]time.Time{}, asked: map[*swarmHost]time.Time{}, cutEnds: map[*replica]time.Time{}}
}

// noteOutage takes the witness away from all processes for d.
func (m *pairMeter) noteOutage(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outageEnds = latest(m.outageEnds, time.Now().Add(d))
}

func (m *pairMeter) witnessIsAway() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.outageEnds)
}

// noteCut records that some reach neither the witness nor other nodes for d.
func (m *pairMeter) noteCut(some []*replica, d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range some {
		m.cutEnds[r] = time.Now().Add(d)
	}
}

func (m *pairMeter) lacksWitness(r *replica) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(latest(m.outageEnds, m.cutEnds[r]))
}

// holdOwnKey keeps a lock on each process, until ctx ends.
func (m *pairMeter) holdOwnKey(ctx context.Context, k *swarmWorker) {
	for k.ctx = ctx; sleepWithin(ctx, 20*time.Millisecond); {
		h := m.lockFreshKey(ctx, k)
		switch {
		case h == nil:
		case k.tryHold(ctx, h, time.Hour):
			k.unlock(h)
		case errors.Is(h.lock.Err(), distlock.ErrSessionLost) && ctx.Err() == nil && !k.instance.Stopped():
			m.noteLoss(k.host)
		}
	}
}

func (m *pairMeter) noteLoss(h *swarmHost) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h.w.note("m%d has lost its lock", h.i)
	m.losses = append(m.losses, h)
	if wasCutOff := time.Since(m.cutEnds[h.replica]) < fixture.DefaultSessionTTL; !wasCutOff {
		m.cost.lostLocks = true
	}
}

// takeLosses returns the processes that have lost a lock since the last call.
func (m *pairMeter) takeLosses() []*swarmHost {
	m.mu.Lock()
	defer m.mu.Unlock()
	losses := m.losses
	m.losses = nil
	return losses
}

// probe takes a lock and releases it.
func (m *pairMeter) probe(k *swarmWorker) {
	if h := m.lockFreshKey(k.wanted, k); h != nil {
		k.unlock(h)
	}
}

// lockFreshKey takes a key that nobody else wants, so it waits only while the cluster does not
// serve this process. It returns nil if the call fails.
func (m *pairMeter) lockFreshKey(ctx context.Context, k *swarmWorker) *swarmHold {
	m.noteCall(k.host)
	h := k.lockIn(ctx, lockRequest{keys: only(k.freshKey())})
	if h != nil && !k.instance.Stopped() {
		m.noteGrant(k.host)
	}
	return h
}

func (m *pairMeter) noteCall(h *swarmHost) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, waits := m.asked[h]; !waits {
		m.asked[h] = time.Now()
	}
}

func (m *pairMeter) noteGrant(h *swarmHost) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.asked, h)
	if !h.answers() { // most voters may be on the node that is cut off
		return
	}
	now := time.Now()
	if !m.lastGrant.IsZero() {
		m.cost.withoutGrants = max(m.cost.withoutGrants, now.Sub(m.lastGrant))
	}
	m.lastGrant, m.granted[h] = now, now
}

// grantedAt returns when a process of h has last got a lock, or the zero time.
func (m *pairMeter) grantedAt(h *swarmHost) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.granted[h]
}

// waitsSince returns since when h has been calling in vain, or now.
func (m *pairMeter) waitsSince(h *swarmHost) time.Time {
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

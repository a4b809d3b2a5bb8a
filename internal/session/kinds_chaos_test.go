package session

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/wire"
)

// TestChaosOfKinds is like TestChaos, with every kind of lock. No key may be granted and no grant
// may move while the Done of a conflicting grant is open.
func TestChaosOfKinds(t *testing.T) {
	eachSeed(t, 1, func(t *testing.T, seed uint64) { chaosOfKinds(t, seed) })
}

// holdings are the grants that callers have.
type holdings struct {
	mu  sync.Mutex
	all []*holding
	// down has the fences that may have been downgraded. Several callers may have had the same fence,
	// in turn or at the same time.
	down map[uint64]bool
}

type holding struct {
	g *Grant
	r Request
}

func (h *holdings) add(g *Grant, r Request) *holding {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = slices.DeleteFunc(h.all, func(x *holding) bool { return rawErr(x.g) != nil })
	x := &holding{g: g, r: r}
	h.all = append(h.all, x)
	return x
}

func (h *holdings) some(rng *rand.Rand) *holding {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.all) == 0 {
		return nil
	}
	return h.all[rng.IntN(len(h.all))]
}

// conflict returns a holding of key that conflicts with the request a, or nil.
func (h *holdings) conflict(key string, a *wire.RequestOptions, fence uint64) *holding {
	h.mu.Lock()
	defer h.mu.Unlock()
	used := a.Weight
	for _, x := range h.all {
		switch {
		case !slices.Contains(x.r.Keys, key) || x.g.Fence() == fence || rawErr(x.g) != nil:
		case a.Mode == wire.Units:
			if used += x.r.Weight; used > a.Limit {
				return x
			}
		case a.Mode == wire.Shared && (x.r.Mode == wire.Shared || h.down[x.g.Fence()]):
		default:
			return x
		}
	}
	return nil
}

// randomRequest returns a random request of any kind.
func randomRequest(rng *rand.Rand) Request {
	r := of(fmt.Sprint("k", rng.IntN(4)))
	switch rng.IntN(5) {
	case 0:
		r.Mode = wire.Shared
	case 1:
		r = units(uint32(1+rng.IntN(3)), 3, fmt.Sprint("s", rng.IntN(2)))
	case 2:
		r.Keys = []string{"k0", "k1", "k3"}
	}
	switch rng.IntN(4) {
	case 0:
		r.TTL = time.Duration(1+rng.IntN(300)) * time.Millisecond
	case 1:
		r.Detached = time.Duration(1+rng.IntN(4000)) * time.Millisecond
	}
	if rng.IntN(4) == 0 {
		r.Cooldown = time.Duration(1+rng.IntN(200)) * time.Millisecond
	}
	r.Try = rng.IntN(4) == 0
	return r
}

// chaosOfKinds returns how many sessions were lost.
func chaosOfKinds(t *testing.T, seed uint64) (losses uint64) {
	const (
		members = 4
		callers = 6
		length  = 60 * time.Second
	)
	rng := rand.New(rand.NewPCG(seed, 0))
	c := newCluster(t, seed).open()
	defer c.close()
	h := holdings{down: map[uint64]bool{}}
	c.mu.Lock()
	c.granting = func(key string, _, fence uint64) {
		if x := h.conflict(key, c.current, fence); x != nil {
			t.Errorf("seed %d: %s was granted with fence %d (%+v) while the Done of fence %d is open (%+v)", seed, key, fence, c.current, x.g.Fence(), x.r)
		}
	}
	c.moving = func(fence uint64) {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, x := range h.all {
			if x.g.Fence() == fence && x.g.kind != kindAdopt && rawErr(x.g) == nil {
				t.Errorf("seed %d: fence %d moves while its Done is open", seed, fence)
			}
		}
	}
	c.delay = 20 * time.Millisecond
	c.duplicateRate = 0.05
	c.breakWithin = 200
	c.mu.Unlock()

	ctx, stop := context.WithTimeout(bg, length)
	defer stop()
	var clocks []*simhost.Clock
	var all []*Manager
	var wg sync.WaitGroup
	var locked, failed, moved, updates atomic.Int64
	for n := range members {
		m, jump := c.memberWithJumpClock(fmt.Sprint("m", n), ttl)
		clocks, all = append(clocks, jump), append(all, m)
		for k := range callers {
			rng := rand.New(rand.NewPCG(seed, uint64(n*callers+k+1)))
			wg.Go(func() {
				for ctx.Err() == nil {
					wait, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(3000))*time.Millisecond)
					randomCall(wait, rng, m, &h, &locked, &failed, &moved, &updates)
					cancel()
				}
			})
		}
	}
	for ctx.Err() == nil { // inject faults
		time.Sleep(time.Duration(500+rng.IntN(3000)) * time.Millisecond)
		switch rng.IntN(5) {
		case 0, 1:
			c.depose(rng.IntN(2) == 0)
			time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond)
			if rng.IntN(4) == 0 {
				time.Sleep(2 * ttl)
			}
			c.elect()
		case 2:
			clocks[rng.IntN(members)].Jump(time.Duration(rng.Int64N(int64(3 * ttl))))
		case 3: // one process's link hangs
			c.mu.Lock()
			for l := range c.links {
				l.hung = true
				break
			}
			c.mu.Unlock()
		}
	}
	wg.Wait()
	c.mu.Lock()
	c.delay = 0
	c.duplicateRate = 0
	c.breakWithin = 0
	for l := range c.links {
		l.endLocked()
	}
	c.mu.Unlock()
	time.Sleep(8 * ttl) // wait for delayed copies, orphaned sessions, OpForgets and detached grants
	for _, m := range all {
		losses += m.Losses()
	}
	wantNothingLeft(t, c, all...)
	if locked.Load() < 100 || moved.Load() == 0 || updates.Load() == 0 {
		t.Errorf("seed %d: %d locks, %d moved, %d updates, %d sessions lost: nothing was tested", seed, locked.Load(), moved.Load(), updates.Load(), losses)
	}
	t.Logf("seed %d: %d locks, %d failed, %d moved, %d updates, %d sessions lost", seed, locked.Load(), failed.Load(), moved.Load(), updates.Load(), losses)
	for _, m := range all {
		m.Close()
	}
	return losses
}

// randomCall performs one random action of a caller.
func randomCall(ctx context.Context, rng *rand.Rand, m *Manager, h *holdings, locked, failed, moved, updates *atomic.Int64) {
	var x *holding
	switch rng.IntN(30) {
	case 0:
		m.Force(ctx, fmt.Sprint("k", rng.IntN(4)))
		return
	case 1:
		if x := h.some(rng); x != nil {
			m.Release(ctx, x.g.Handle())
		}
		return
	case 2:
		from := h.some(rng)
		if from == nil {
			return
		}
		g, err := m.Adopt(ctx, from.g.Handle(), nil)
		if err != nil {
			return
		}
		moved.Add(1)
		r := from.r
		r.Detached, r.Mode = 0, g.Mode()
		x = h.add(g, r)
	default:
		r := randomRequest(rng)
		g, err := m.Lock(ctx, r)
		if err != nil {
			failed.Add(1)
			return
		}
		locked.Add(1)
		x = h.add(g, r)
	}
	switch rng.IntN(4) {
	case 0:
		if x.g.Extend(ctx, time.Duration(1+rng.IntN(3000))*time.Millisecond) == nil {
			updates.Add(1)
		}
	case 1:
		h.mu.Lock()
		h.down[x.g.Fence()] = true
		h.mu.Unlock()
		if x.g.Downgrade(ctx) == nil {
			updates.Add(1)
		}
	}
	select {
	case <-x.g.Done():
	case <-time.After(time.Duration(rng.IntN(200)) * time.Millisecond):
	}
	if rng.IntN(10) > 0 || x.r.Detached == 0 {
		x.g.Release(ctx)
	}
}

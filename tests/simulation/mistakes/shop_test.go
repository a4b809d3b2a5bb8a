//go:build long || slowbuild

package mistakes_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	// anElection is the longest wait that docs/guarantees.md allows during a rollout.
	anElection = 8 * time.Second
	orderEvery = 2 * time.Second
)

// runShop is the program's main function, from the point where Start has returned.
func (p *pod) runShop(signalled context.Context, cluster *distlock.Cluster) error {
	serving, stopServing := context.WithCancel(context.Background())
	var work sync.WaitGroup
	defer work.Wait()
	defer stopServing()
	for _, task := range []func(context.Context, *distlock.Cluster){p.lead, p.takeOrder} {
		work.Go(func() {
			for world.SleepWithin(serving, orderEvery) {
				task(serving, cluster)
			}
		})
	}
	return cluster.LeaveWhenDone(signalled, leaveTimeout, func(context.Context) error {
		stopServing()
		work.Wait()
		return nil
	})
}

// lead waits for a key that all pods want, and holds it until the shutdown. So if a second cluster
// ever grants locks, the history sees two holders. Like a job, it runs even if p isn't ready.
func (p *pod) lead(ctx context.Context, cluster *distlock.Cluster) {
	call := p.history.BeginCall()
	lock, err := cluster.Lock(ctx, "leader")
	if err != nil {
		return // takeOrder reports outages
	}
	hold := p.history.Granted(p.Index, call, lock)
	select {
	case <-lock.Done():
		p.site.meter.disrupt("%v lost its lock: %v", p, lock.Err())
	case <-ctx.Done():
		p.unlock(hold)
	}
}

// takeOrder acquires a key that no other pod wants. Only ready pods get orders.
func (p *pod) takeOrder(serving context.Context, cluster *distlock.Cluster) {
	if !p.isReady() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(serving), anElection)
	defer cancel()
	call := p.history.BeginCall()
	lock, err := cluster.Lock(ctx, "order/"+p.name())
	if err != nil {
		p.site.meter.disrupt("%v is ready, but got no lock: %v", p, err)
		return
	}
	granted := grant{at: time.Now(), to: cluster, by: world.ClusterOf(cluster)}
	p.lastGrant.Store(&granted)
	p.site.meter.granted(p, granted.by)
	p.unlock(p.history.Granted(p.Index, call, lock))
}

func (p *pod) unlock(hold *world.Hold) {
	ctx, cancel := context.WithTimeout(context.Background(), anElection)
	defer cancel()
	p.history.Releasing(hold)
	p.history.Released(hold, hold.Lock.Unlock(ctx))
}

// grant describes a lock that was acquired for an order.
type grant struct {
	at time.Time
	to *distlock.Cluster
	by wire.UUID // the cluster's ID
}

// isLocking reports whether p has recently acquired a lock for an order, from a cluster that it
// hasn't abandoned since.
func (p *pod) isLocking() bool {
	last := p.lastGrant.Load()
	return last != nil && time.Since(last.at) <= orderEvery+anElection && world.ClusterOf(last.to) == last.by
}

// meter records the first disruption of locking: a lost lock, a failed order, or a new cluster,
// which would have lost the detached locks.
type meter struct {
	mu         sync.Mutex // guards the fields below
	cluster    wire.UUID  // that of the last grant
	disruption string
}

func (m *meter) granted(p *pod, cluster wire.UUID) {
	m.mu.Lock()
	previous := m.cluster
	m.cluster = cluster
	m.mu.Unlock()
	if !previous.IsZero() && previous != cluster {
		m.disrupt("%v got a lock from a new cluster", p)
	}
}

func (m *meter) disrupt(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.disruption == "" {
		m.disruption = fmt.Sprintf(format, args...)
	}
}

// take returns the first disruption since the last call, or "".
func (m *meter) take() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	disruption := m.disruption
	m.disruption = ""
	return disruption
}

package simulation_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// slowDatabase makes each call of the witness take a time that the test can change.
type slowDatabase struct {
	callTime atomic.Int64    // a time.Duration
	open     [7]atomic.Int32 // the calls that run, by member
}

// connect is a part of a podSet's template.
func (d *slowDatabase) connect(s *podSet, m *member) {
	m.cfg.Witness = delayedWitness{s.store, func(ctx context.Context, _ bool) error {
		d.open[m.i].Add(1)
		defer d.open[m.i].Add(-1)
		sleepWithin(ctx, time.Duration(d.callTime.Load()))
		return ctx.Err()
	}}
}

// Each call that runs needs a connection.
func TestVirtualAStalledDatabaseGetsFewConnections(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var database slowDatabase
		pods := w.deploy(len(database.open), database.connect).all()
		database.callTime.Store(int64(time.Hour))
		hasLed := map[*member]bool{}
		for end := time.Now().Add(3 * defaultTimeout); time.Now().Before(end); time.Sleep(time.Second / 4) {
			for _, m := range pods {
				hasLed[m] = hasLed[m] || m.ownNode().Term() != nil
				most := int32(1)
				if hasLed[m] {
					most = 4
				}
				if open := database.open[m.i].Load(); open > most {
					w.fatalf("%s has %d calls open, want at most %d", m.cfg.Name, open, most)
				}
			}
		}
		database.callTime.Store(0)
		w.run(servedWithin, pods...)
	})
}

func TestVirtualLeaveRecordsItsEndInASlowWitness(t *testing.T) {
	for _, c := range []struct{ size, killed int }{{1, 0}, {3, 0}, {3, 2}} {
		t.Run(fmt.Sprintf("%d of %d leave", c.size-c.killed, c.size), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				var database slowDatabase
				w.deploy(c.size, database.connect, withTimeout(longWitnessTimeout))
				database.callTime.Store(int64(3 * time.Second))
				time.Sleep(defaultTTL + randomDuration(w.rng, aMoment))
				pods := w.leaderFirst()
				for _, m := range pods[:c.killed] {
					m.crash()
				}
				var leaves sync.WaitGroup
				for _, m := range pods[c.killed:] {
					leaves.Go(func() { w.note("%s has left: %v", m.cfg.Name, m.leave(w.until(25*time.Second))) })
				}
				leaves.Wait()
				r := w.record()
				for _, m := range pods[c.killed:] {
					if slices.ContainsFunc(r.Servers, func(s witness.Server) bool { return s.Name == m.cfg.Name && !s.Left }) {
						w.errorf("%s has recorded neither the end nor its mark: %+v", m.cfg.Name, r)
					}
				}
			})
		})
	}
}

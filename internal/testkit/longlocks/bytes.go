package longlocks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/godistlock/distlock"
)

const (
	// warmUp lets a load spread its locks over the pages, and use up any burst that the store allows.
	warmUp = 10 * time.Second
	// window is how long we measure the store's growth.
	window = 20 * time.Second
)

// A Meter returns a size in bytes that the store itself reports, such as that of its log. Nothing
// else may write to the store during a measurement.
type Meter func(context.Context) (float64, error)

// MeasureBytes reports how much the store grows while ten locks a second replace held ones in
// random order. That includes the heartbeats. The other arguments are as for [Measure].
func MeasureBytes(b *testing.B, newStore func(*testing.B) func() distlock.Config, size Meter) {
	const interval = 100 * time.Millisecond
	for _, held := range []int{50, 1500} {
		b.Run(fmt.Sprint(held, " held"), func(b *testing.B) {
			c := &churn{Service: Start(b, newStore(b))}
			for range held { // one at a time, because a burst would crowd them into a few large pages
				c.add(1)
			}
			g := c.measure(size, func(length time.Duration) error {
				errs := make([]error, length/interval)
				pace(len(errs), interval, func(i int) { errs[i] = c.replace(i) })
				return errors.Join(errs...)
			})
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(g.bytes/g.locks/1e3, "KB/lock")
			b.ReportMetric(g.per(24*time.Hour)/1e9, "GB/day")
			b.ReportMetric(g.per(10*time.Minute)/1e6, "MB/10min")
		})
	}
}

// MeasureSaturated reports how much the store grows while callers replace locks back to back. It
// fails if that comes to more than limit bytes in ten minutes.
func MeasureSaturated(b *testing.B, newStore func(*testing.B) func() distlock.Config, size Meter, limit float64) {
	// The store's overhead for each write matters most when the pages are small.
	for _, load := range []struct{ held, callers int }{{20, 4}, {50, 16}, {300, 64}, {2200, 128}} {
		b.Run(fmt.Sprint(load.held, " held"), func(b *testing.B) {
			c := &churn{Service: Start(b, newStore(b))}
			c.add(load.held)
			g := c.measure(size, func(length time.Duration) error { return c.saturate(load.callers, length) })
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(g.locks/g.took.Seconds(), "locks/s")
			b.ReportMetric(g.per(10*time.Minute)/1e6, "MB/10min")
			if got := g.per(10 * time.Minute); got > limit {
				b.Errorf("got %.0f MB in ten minutes, want at most %.0f", got/1e6, limit/1e6)
			}
		})
	}
}

// A churn replaces a Service's long locks in random order.
type churn struct {
	*Service
	replaced atomic.Int64

	mu   sync.Mutex // guards the elements of held
	held []*distlock.Lock
}

// add acquires n more locks. It must not overlap with a load.
func (c *churn) add(n int) {
	c.t.Helper()
	locks, err := c.Acquire(n, time.Hour)
	c.must(err)
	c.held = append(c.held, locks...)
}

// replace acquires a new key in the process that i selects, and then unlocks a random held lock.
func (c *churn) replace(i int) error {
	lock, err := c.Members[i%processes].Lock(c.t.Context(), uuid.New().String(), distlock.Detached(time.Hour), distlock.Wait(patience))
	if err != nil {
		return err
	}
	j := rand.N(len(c.held))
	c.mu.Lock()
	lock, c.held[j] = c.held[j], lock
	c.mu.Unlock()
	c.replaced.Add(1)
	return lock.Unlock(c.t.Context())
}

// saturate has n callers replace locks back to back for the given time, and waits for them.
func (c *churn) saturate(n int, length time.Duration) error {
	end, errs := time.Now().Add(length), make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() {
			for errs[i] == nil && time.Now().Before(end) {
				errs[i] = c.replace(i)
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}

// growth is what a load has added to the store.
type growth struct {
	bytes, locks float64
	took         time.Duration
}

// per extrapolates the bytes to the given time.
func (g growth) per(d time.Duration) float64 { return g.bytes * d.Seconds() / g.took.Seconds() }

// measure runs load twice, and returns the growth during the second run.
func (c *churn) measure(size Meter, load func(length time.Duration) error) growth {
	c.t.Helper()
	c.must(load(warmUp))
	c.replaced.Store(0)
	before, err := size(c.t.Context())
	c.must(err)
	began := time.Now()
	c.must(load(window))
	after, err := size(c.t.Context())
	c.must(err)
	if after <= before {
		c.t.Fatalf("the store went from %.0f to %.0f bytes, want growth; is it compacting?", before, after)
	}
	return growth{bytes: after - before, locks: float64(c.replaced.Load()), took: time.Since(began)}
}

package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// keysOfCaller is the number of keys that a caller cycles through. The cluster treats a reused key
// like a new one.
const keysOfCaller = 1000

// caller is one goroutine that takes locks.
type caller struct {
	cluster *distlock.Cluster
	prefix  string
	load    *load
	from    time.Time // start of the measured interval
	until   time.Time // end of the measured interval
	pairs   int       // pairs that ended in the interval
	locks   []time.Duration
	longest time.Duration // longest Lock call that ended after from, even after until
	err     error
}

var errNoSample = errors.New("no Lock or no Unlock ended in the measured interval")

// load runs the callers of l and returns their rate. A busy machine can stall them for all of a
// short interval. load then measures again for twice as long, until ctx ends.
func (m *member) load(ctx context.Context, l load) (*rate, error) {
	for {
		r, err := m.loadOnce(ctx, &l)
		if !errors.Is(err, errNoSample) || ctx.Err() != nil {
			return r, err
		}
		l.Measure *= 2
	}
}

func (m *member) loadOnce(ctx context.Context, l *load) (*rate, error) {
	from := time.Now().Add(l.Warm)
	until := from.Add(l.Measure)
	callers := make([]*caller, l.Callers)
	var wg sync.WaitGroup
	for i := range callers {
		c := &caller{cluster: m.cluster, prefix: "order-" + strconv.Itoa(i) + "-", load: l, from: from, until: until}
		callers[i] = c
		if l.Pairs > 0 {
			wg.Go(func() { c.err = c.makePairs(ctx, l.Pairs/l.Callers, l.Value) })
		} else {
			wg.Go(func() { c.err = c.run(ctx) })
		}
	}
	wg.Wait()
	r := &rate{}
	pairs := 0
	var locks []time.Duration
	for _, c := range callers {
		if c.err != nil {
			return nil, c.err
		}
		pairs += c.pairs
		locks = append(locks, c.locks...)
		r.Longest = max(r.Longest, c.longest)
	}
	if l.Pairs > 0 {
		return nil, nil
	}
	if len(locks) == 0 || pairs == 0 {
		return nil, errNoSample
	}
	slices.Sort(locks)
	r.PerSecond = float64(pairs) / l.Measure.Seconds()
	r.P50 = quantile(locks, 0.5)
	r.P99 = quantile(locks, 0.99)
	return r, nil
}

// run locks and unlocks until c.until. A call counts if it ends in the measured interval.
func (c *caller) run(ctx context.Context) error {
	for i := 0; ; i++ {
		asked := time.Now()
		if !asked.Before(c.until) {
			return nil
		}
		lock, err := c.lock(ctx, i)
		if err != nil {
			return err
		}
		granted := time.Now()
		if c.counts(granted) {
			c.locks = append(c.locks, granted.Sub(asked))
		}
		if !granted.Before(c.from) {
			c.longest = max(c.longest, granted.Sub(asked))
		}
		if err := lock.Unlock(ctx); err != nil {
			return err
		}
		if c.counts(time.Now()) {
			c.pairs++
		}
	}
}

func (c *caller) counts(t time.Time) bool { return !t.Before(c.from) && t.Before(c.until) }

func (c *caller) key(i int) string { return c.prefix + strconv.Itoa(i%keysOfCaller) }

func (c *caller) makePairs(ctx context.Context, n, value int) error {
	var opts []distlock.LockOption
	if value > 0 {
		opts = append(opts, distlock.Value(make([]byte, value)))
	}
	for i := range n {
		lock, err := c.cluster.Lock(ctx, c.key(i), opts...)
		if err != nil {
			return err
		}
		if err := lock.Unlock(ctx); err != nil {
			return err
		}
	}
	return nil
}

// hold locks l.Pairs keys and keeps them.
func (m *member) hold(ctx context.Context, l *load) error {
	m.held = make([]*distlock.Lock, l.Pairs)
	return share(l, func(i int) (err error) {
		m.held[i], err = m.cluster.Lock(ctx, l.Prefix+"held-"+strconv.Itoa(i))
		return err
	})
}

// free releases the locks that hold took.
func (m *member) free(ctx context.Context, l *load) error {
	defer func() { m.held = nil }()
	return share(l, func(i int) error { return m.held[i].Unlock(ctx) })
}

// lost counts the locks of hold that have ended.
func (m *member) lost() (n int) {
	for _, l := range m.held {
		select {
		case <-l.Done():
			n++
		default:
		}
	}
	return n
}

// share distributes l.Pairs calls of do among l.Callers goroutines.
func share(l *load, do func(i int) error) error {
	errs := make([]error, l.Callers)
	var wg sync.WaitGroup
	for k := range errs {
		wg.Go(func() {
			for i := k; i < l.Pairs && errs[k] == nil; i += l.Callers {
				errs[k] = do(i)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// quantile returns the q-quantile of sorted durations.
func quantile(sorted []time.Duration, q float64) time.Duration {
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// median returns the median of durations in any order.
func median(all []time.Duration) time.Duration {
	return quantile(slices.Sorted(slices.Values(all)), 0.5)
}

//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// In the network part, requests arrive on a schedule, whether or not earlier ones have ended (an
// open loop). Latency counts from the planned arrival, so a stall counts for each request that it
// delays.

const (
	warmConnections = 32              // a client with a pool opens so many before the measurements
	drainTime       = 2 * time.Second // a request fails if it outlasts the arrivals by this much
	minArrivals     = 3               // keptRate compares thirds
)

// handler locks key, calls work, and waits until the release is acknowledged. It is safe for
// concurrent use.
type handler func(ctx context.Context, key string, work func()) error

// handle is the handler of a system that has no call like Do.
func (c client) handle(ctx context.Context, key string, work func()) error {
	m, err := c(key)
	if err != nil {
		return err
	}
	return withMutex(ctx, m, work)
}

func withMutex(ctx context.Context, m mutex, work func()) error {
	if err := m.Lock(ctx); err != nil {
		return err
	}
	work()
	return m.Unlock(ctx)
}

// arrivals asks the load process for requests.
type arrivals struct {
	Rate   int // per second
	Count  int
	HotKey bool // all requests have one key; otherwise each has a new one
}

func (a arrivals) duration() time.Duration {
	return time.Duration(a.Count) * time.Second / time.Duration(a.Rate)
}

// schedule returns when each request arrives. Requests for new keys are evenly spaced. Those for
// the hot key would then never meet, so they arrive at random times, the same for each system.
func (a arrivals) schedule() []time.Duration {
	random := rand.New(rand.NewPCG(1, 1))
	times := make([]time.Duration, a.Count)
	for i := range times {
		if a.HotKey {
			times[i] = time.Duration(random.Int64N(int64(a.duration())))
		} else {
			times[i] = time.Duration(i+1) * time.Second / time.Duration(a.Rate)
		}
	}
	slices.Sort(times)
	return times
}

func (a arrivals) key() string {
	if a.HotKey {
		return "hot"
	}
	return newKey()
}

// outcome is the answer to arrivals.
type outcome struct {
	Granted   []float64 // ms until the work can begin, in the order of arrival
	Released  []float64 // ms until the release is acknowledged, in the same order
	Completed float64   // successful requests per second, until the last one has ended
	Failure   string    // the error of one failed request
}

// keptRate reports whether all requests have succeeded and no backlog has built up. A system that
// is 2% too slow adds 20 ms to the latency in each second. Medians tell that from a short stall.
func (o outcome) keptRate(rate int) bool {
	third := len(o.Released) / 3
	first := median(slices.Clone(o.Released[:third]))
	last := median(slices.Clone(o.Released[2*third:]))
	seconds := float64(2*third) / float64(rate)
	return o.Failure == "" && (last-first)/seconds < 20
}

// serveArrivals is serveLoad for the network part.
func serveArrivals(connect func(ctx context.Context, addrs []string) (handler, error)) func([]string) error {
	return func(addrs []string) error {
		ctx := context.Background()
		h, err := connect(ctx, addrs)
		if err != nil {
			return err
		}
		var callers errgroup.Group
		for range warmConnections {
			callers.Go(func() error { return h(ctx, newKey(), func() {}) })
		}
		if err := callers.Wait(); err != nil {
			return err
		}
		return answer(func(a arrivals) (outcome, error) { return h.measure(ctx, a) })
	}
}

var keyCount atomic.Int64

func newKey() string { return fmt.Sprint("order-", keyCount.Add(1)) }

// measure runs each request in a goroutine of its own, and waits for all of them.
func (h handler) measure(ctx context.Context, a arrivals) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, a.duration()+drainTime)
	defer cancel()
	o := outcome{Granted: make([]float64, a.Count), Released: make([]float64, a.Count)}
	errs := make([]error, a.Count)
	var requests sync.WaitGroup
	began := time.Now()
	err := a.play(func(i int, planned time.Time) {
		requests.Go(func() {
			errs[i] = h(ctx, a.key(), func() { o.Granted[i] = time.Since(planned).Seconds() * 1000 })
			o.Released[i] = time.Since(planned).Seconds() * 1000
		})
	})
	requests.Wait()
	seconds := time.Since(began).Seconds()
	for _, err := range errs {
		if err != nil {
			o.Failure = err.Error()
		} else {
			o.Completed += 1 / seconds
		}
	}
	return o, err
}

// play calls arrive at the time of each request. It reads a timerfd, because Go's timers have steps
// of 1 ms. The timerfd wakes the process through the network poller, as a real request would.
func (a arrivals) play(arrive func(i int, planned time.Time)) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create a timerfd: %w", err)
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer timer.Close()
	var expirations [8]byte
	schedule := a.schedule()
	began := time.Now()
	for i, after := range schedule {
		planned := began.Add(after)
		if wait := time.Until(planned); wait > 0 {
			setting := unix.ItimerSpec{Value: unix.NsecToTimespec(wait.Nanoseconds())}
			if err := unix.TimerfdSettime(fd, 0, &setting, nil); err != nil {
				return fmt.Errorf("set a timerfd: %w", err)
			}
			if _, err := timer.Read(expirations[:]); err != nil {
				return err
			}
		}
		arrive(i, planned)
	}
	return nil
}

//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/bench/internal/spin"
	"golang.org/x/sync/errgroup"
)

// workload is a number of goroutines that lock and unlock without a pause.
type workload struct {
	Callers int
	OneKey  bool // otherwise each caller has its own key
}

var workloads = [...]workload{{1, false}, {16, false}, {64, false}, {maxCallers, false}, {16, true}}

const (
	maxCallers = 256
	oneKey     = len(workloads) - 1 // the index of the only workload with contention
)

func (w workload) String() string {
	switch {
	case w.OneKey:
		return fmt.Sprintf("one key, %d waiters", w.Callers)
	case w.Callers == 1:
		return "1 caller"
	}
	return fmt.Sprintf("%d callers", w.Callers)
}

// request asks the load process for one result.
type request struct {
	Workload         workload
	WarmUp, Measured time.Duration
	Busy             bool // the process computes meanwhile
}

type result struct {
	Pairs    float64 // per second
	Handoffs float64 // grants per second to another caller than the key's previous holder
	Latency  float64 // median of Lock, in ms
	Delay    float64 // the scheduling delay of a busy process, in ms
}

// mutex is one caller's handle for a key. Both methods wait for the servers' answer.
type mutex interface {
	Lock(context.Context) error
	Unlock(context.Context) error
}

// client returns a new mutex for key. The loopback part does not measure this call.
type client func(key string) (mutex, error)

// serveLoad returns the main function of a load process. The process answers requests from its
// standard input. It has no timeouts, because the parent kills it.
func serveLoad(connect func(ctx context.Context, addrs []string) (client, error)) func([]string) error {
	return func(addrs []string) error {
		ctx := context.Background()
		c, err := connect(ctx, addrs)
		if err != nil {
			return err
		}
		if _, err := c.prepare(ctx, workload{Callers: 1}); err != nil {
			return err
		}
		return answer(func(r request) (result, error) {
			if r.Busy {
				return c.measureBusy(ctx, r)
			}
			return c.measure(ctx, r)
		})
	}
}

// answer tells the parent that this process is ready, and then answers its requests.
func answer[Request, Reply any](measure func(Request) (Reply, error)) (err error) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var reply any = "ready"
	for {
		var r Request
		if err := errors.Join(out.Encode(reply), in.Decode(&r)); err != nil {
			return err
		}
		if reply, err = measure(r); err != nil {
			return err
		}
	}
}

// measure runs a workload. It counts the grants that arrive after the warm-up and before the end.
func (c client) measure(ctx context.Context, r request) (result, error) {
	mutexes, err := c.prepare(ctx, r.Workload)
	if err != nil {
		return result{}, err
	}
	var holder, handoffs atomic.Int64
	latencies := make([][]float64, len(mutexes))
	start := time.Now().Add(r.WarmUp)
	end := start.Add(r.Measured)
	callers, ctx := errgroup.WithContext(ctx)
	for i, m := range mutexes {
		callers.Go(func() error { // returns after end, or after any caller's error
			for called := time.Now(); called.Before(end); called = time.Now() {
				if err := m.Lock(ctx); err != nil {
					return err
				}
				isHandoff := r.Workload.OneKey && holder.Swap(int64(i)) != int64(i)
				if now := time.Now(); now.After(start) && now.Before(end) {
					latencies[i] = append(latencies[i], now.Sub(called).Seconds()*1000)
					if isHandoff {
						handoffs.Add(1)
					}
				}
				if err := m.Unlock(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		return result{}, err
	}
	all := slices.Concat(latencies...)
	seconds := r.Measured.Seconds()
	if len(all) == 0 {
		return result{}, errors.New("no grant during the measurement: raise -measure")
	}
	return result{Pairs: float64(len(all)) / seconds, Handoffs: float64(handoffs.Load()) / seconds, Latency: median(all)}, nil
}

// busyGoroutines compute for each processor of a busy process, which gives a scheduling delay of
// about 100 ms. At a much longer one redsync gets no lock, because it gives a server 400 ms.
const busyGoroutines = 10

// measureBusy is measure in a process that computes meanwhile.
func (c client) measureBusy(ctx context.Context, r request) (result, error) {
	end := time.Now().Add(r.WarmUp + r.Measured + time.Second) // measure prepares first
	delay := make(chan time.Duration, 1)
	go func() { delay <- spin.Until(end, busyGoroutines) }()
	busy, err := c.measure(ctx, r)
	busy.Delay = (<-delay).Seconds() * 1000
	return busy, err
}

// prepare returns one mutex for each caller. It uses all mutexes once and concurrently, so that the
// client opens its connections before the measurement. Different workloads use different keys.
func (c client) prepare(ctx context.Context, w workload) ([]mutex, error) {
	mutexes := make([]mutex, w.Callers)
	callers, ctx := errgroup.WithContext(ctx)
	for i := range mutexes {
		key := fmt.Sprintf("key-%d-%d", w.Callers, i)
		if w.OneKey {
			key = "shared"
		}
		callers.Go(func() (err error) {
			if mutexes[i], err = c(key); err != nil {
				return err
			}
			if err := mutexes[i].Lock(ctx); err != nil {
				return err
			}
			return mutexes[i].Unlock(ctx)
		})
	}
	return mutexes, callers.Wait()
}

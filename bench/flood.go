package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// ordinaryCallers is the number of callers on each of the two measured members.
const ordinaryCallers = 4

// Activities of the third member during the measurement.
const (
	besideIdle     = "idle"
	besideSpin     = "computing only"
	besideFlood    = "single-key flood"
	besideManyKeys = "64-key flood" // fewer callers, the same total of keys
)

// flood measures how a member that sends as many requests as it can affects two lightly loaded
// members. The cluster is in memory, so that the disk does not hide the effect.
//
// All members share this machine's processors. A flooding follower therefore runs at the lowest
// priority, as if it were on a separate machine. A flooding leader keeps its priority, because a
// slow leader slows down all members. For comparison, a third member that only computes shows the
// effect of the processor load alone.
func (b *bench) flood(ctx context.Context) error {
	rows := [][]string{{
		"third member's load", "third member's role", "flood pairs/s", "measured member", "pairs/s", "Lock p50", "Lock p99",
		"p99 ratio to idle", "p99 ratio to computing only", "p99 ratio to single-key flood",
	}}
	for _, from := range b.from {
		// Each case needs a new fleet, because a lowered priority stays low.
		f, err := b.startFleet(ctx, storeMemory, partFlood+"-"+from)
		if err != nil {
			return err
		}
		more, err := b.floodOf(ctx, f, from)
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	writeTable(b.out, fmt.Sprintf("Latency while one member floods the cluster (%d callers against %d)", ordinaryCallers, b.flooders), rows)
	return nil
}

func (b *bench) floodOf(ctx context.Context, f *fleet, from string) (rows [][]string, err error) {
	alone, spun, flooded := map[int]*rate{}, map[int]*rate{}, map[int]*rate{}
	for _, third := range []string{besideIdle, besideSpin, besideFlood, besideManyKeys} {
		leader, err := f.awaitHealthy(ctx)
		if err != nil {
			return nil, err
		}
		b.note("flood: %s, %s", from, third)
		at := callerIndex(from, leader)
		if at != leader {
			if _, err := f.procs[at].call(ctx, command{Do: doLowerPriority}); err != nil {
				return nil, err
			}
		}
		rates, err := b.besideThird(ctx, f, at, third)
		if err != nil {
			return nil, err
		}
		for i, r := range rates {
			if i == at {
				continue
			}
			role := fromFollower
			if i == leader {
				role = fromLeader
			}
			row := []string{third, from, "-", role, grouped(int64(r.PerSecond)), short(r.P50), short(r.P99), "1", "-", "-"}
			switch third {
			case besideIdle:
				alone[i] = r
			case besideSpin:
				spun[i] = r
				row[7] = fmt.Sprintf("%.1f", quotient(r, alone[i]))
			case besideFlood:
				q := quotient(r, alone[i])
				row[2] = grouped(int64(rates[at].PerSecond))
				row[7] = fmt.Sprintf("%.1f", q)
				row[8] = fmt.Sprintf("%.1f", quotient(r, spun[i]))
				flooded[i] = r
			case besideManyKeys:
				q := quotient(r, flooded[i])
				row[2] = grouped(int64(rates[at].PerSecond))
				row[7] = fmt.Sprintf("%.1f", quotient(r, alone[i]))
				row[8] = fmt.Sprintf("%.1f", quotient(r, spun[i]))
				row[9] = fmt.Sprintf("%.1f", q)
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// quotient returns r's p99 divided by base's p99. base may be nil after a leader change.
func quotient(r, base *rate) float64 {
	if base == nil || base.P99 == 0 {
		return 0
	}
	return float64(r.P99) / float64(base.P99)
}

// besideThird runs load on all members concurrently and returns their rates. The member at index at
// performs the activity third.
func (b *bench) besideThird(ctx context.Context, f *fleet, at int, third string) ([]*rate, error) {
	const margin = 500 * time.Millisecond // the third member starts earlier and ends later
	rates, errs := make([]*rate, len(f.procs)), make([]error, len(f.procs))
	var wg sync.WaitGroup
	ask := func(i int, do string, l *load) {
		wg.Go(func() { // ends with the call, which has a timeout
			a, err := f.procs[i].call(ctx, command{Do: do, Load: l, Timeout: callTimeout + l.Warm + l.Measure})
			rates[i], errs[i] = a.Load, err
		})
	}
	long := &load{Callers: b.flooders, Warm: margin, Measure: b.warm + b.measure + margin, Prefix: "flood-"}
	switch third {
	case besideSpin:
		ask(at, doSpin, &load{Warm: long.Warm, Measure: long.Measure})
	case besideFlood:
		ask(at, doLoad, long)
	case besideManyKeys:
		long.Callers = max(1, long.Callers/wire.MaxKeys)
		long.Keys = wire.MaxKeys
		ask(at, doLoad, long)
	}
	if err := sleep(ctx, margin); err != nil {
		return nil, err
	}
	for i := range f.procs {
		if i != at {
			ask(i, doLoad, &load{Callers: ordinaryCallers, Warm: b.warm, Measure: b.measure, Prefix: nameOf(i) + "-"})
		}
	}
	wg.Wait()
	return rates, errors.Join(errs...)
}

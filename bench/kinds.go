package main

import (
	"context"
	"errors"
	"fmt"
)

// kinds measures Lock and Unlock for each kind of lock. The cluster is in memory, so that the disk
// does not hide the cost.
func (b *bench) kinds(ctx context.Context) error {
	f, err := b.startFleet(ctx, storeMemory, partKinds)
	if err != nil {
		return err
	}
	rows := [][]string{{"kind", "callers", "pairs/s", "ratio to exclusive", "Lock p50", "Lock p99"}}
	for _, callers := range b.callers {
		more, merr := b.kindsOf(ctx, f, callers)
		if err = merr; err != nil {
			break
		}
		rows = append(rows, more...)
	}
	if err := errors.Join(err, f.end()); err != nil {
		return err
	}
	writeTable(b.out, "Lock and Unlock of each kind, in memory, taken by a follower", rows)
	return nil
}

func (b *bench) kindsOf(ctx context.Context, f *fleet, callers int) (rows [][]string, err error) {
	plain := 0.0
	for i, k := range kinds {
		leader, err := f.awaitHealthy(ctx)
		if err != nil {
			return nil, err
		}
		b.note("kinds: %s, %d callers", k.name, callers)
		l := &load{Callers: callers, Warm: b.warm, Measure: b.measure, Kind: i}
		a, err := f.procs[callerIndex(fromFollower, leader)].call(ctx, command{Do: doLoad, Load: l, Timeout: callTimeout + l.Warm + l.Measure})
		if err != nil {
			return nil, err
		}
		if i == 0 {
			plain = a.Load.PerSecond
		}
		rows = append(rows, []string{
			k.name, fmt.Sprint(callers), grouped(int64(a.Load.PerSecond)), fmt.Sprintf("%.2f", a.Load.PerSecond/plain), short(a.Load.P50), short(a.Load.P99),
		})
	}
	return rows, nil
}

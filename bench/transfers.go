package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// accounts is the number of keys that the callers of transfers choose from.
const accounts = 700

// transfers measures callers that lock two random accounts at once, in a cluster in memory. The
// reference is the same number of callers that lock one account each, measured just before.
func (b *bench) transfers(ctx context.Context) error {
	f, err := b.startFleet(ctx, storeMemory, partTransfers)
	if err != nil {
		return err
	}
	rows := [][]string{{"callers", "keys per lock", "locks/s", "keys/s", "keys/s, ratio to single keys", "ratio to the first crowd", "Lock p50", "Lock p99", "longest wait"}}
	first := make(map[int]float64) // locks per second of the first crowd, by keys per lock
	for _, callers := range b.crowds {
		more, merr := b.transfersOf(ctx, f, callers, first)
		if err = merr; err != nil {
			break
		}
		rows = append(rows, more...)
	}
	if err := errors.Join(err, f.end()); err != nil {
		return err
	}
	writeTable(b.out, fmt.Sprintf("Locks of random keys out of %s, in memory, taken by a follower", grouped(accounts)), rows)
	return nil
}

func (b *bench) transfersOf(ctx context.Context, f *fleet, callers int, first map[int]float64) (rows [][]string, err error) {
	single := 0.0
	for keys := 1; keys <= 2; keys++ {
		leader, err := f.awaitHealthy(ctx)
		if err != nil {
			return nil, err
		}
		b.note("transfers: %d callers, %d keys per lock", callers, keys)
		l := &load{Callers: callers, Warm: b.warm, Measure: b.measure, Accounts: accounts, Keys: keys}
		a, err := f.procs[callerIndex(fromFollower, leader)].call(ctx, command{Do: doLoad, Load: l, Timeout: callTimeout + l.Warm + l.Measure})
		if err != nil {
			return nil, err
		}
		r := a.Load
		first[keys] = cmp.Or(first[keys], r.PerSecond)
		row := []string{
			grouped(int64(callers)), fmt.Sprint(keys), grouped(int64(r.PerSecond)), grouped(int64(r.PerSecond) * int64(keys)), "1",
			fmt.Sprintf("%.2f", r.PerSecond/first[keys]), short(r.P50), short(r.P99), short(r.Longest),
		}
		if keys == 1 {
			single = r.PerSecond
		} else {
			ratio := r.PerSecond * float64(keys) / single
			row[4] = fmt.Sprintf("%.2f", ratio)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

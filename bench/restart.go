package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// holdingCallers is the number of goroutines that take the locks of the part restart.
const holdingCallers = 256

// restart measures a durable cluster with many held locks: how long one follower needs to take
// them, their memory, and the time from a restart of all members to the next grant.
func (b *bench) restart(ctx context.Context) (err error) {
	f, err := b.startFleet(ctx, storeDurable, partRestart)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.end()) }()
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return err
	}
	holder := (leader + 1) % members
	began := time.Now()
	hold := command{Do: doHold, Load: &load{Callers: holdingCallers, Keys: b.keys}, Timeout: 10 * time.Minute}
	if _, err := f.procs[holder].call(ctx, hold); err != nil {
		return err
	}
	row := []string{time.Since(began).Round(time.Millisecond).String()}
	for _, i := range []int{leader, (holder + 1) % members, holder} {
		a, err := f.procs[i].call(ctx, command{Do: doHeap})
		if err != nil {
			return err
		}
		row = append(row, fmt.Sprintf("%d B", a.Heap/int64(b.keys)))
	}
	if err := f.end(); err != nil {
		return err
	}
	began = time.Now()
	if err := f.startAll(ctx); err != nil {
		return err
	}
	if _, err := f.procs[leader].call(ctx, command{Do: doPair, Key: "after the restart"}); err != nil {
		return err
	}
	writeTable(b.out, fmt.Sprintf("A durable cluster restarts with %s held locks", grouped(int64(b.keys))), [][]string{
		{"taken in", "heap per lock: leader", "follower", "holder", "from the restart to the next grant"},
		append(row, time.Since(began).Round(time.Millisecond).String()),
	})
	return nil
}

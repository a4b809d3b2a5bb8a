package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// In the memory part, memoryCallers callers hold and free the keys. flushPairs pairs write more
// small entries than the log retains, and so replace its contents.
const (
	memoryCallers = 256
	flushPairs    = 5000
)

// memory measures the heap that remains after many keys were held together and then freed. It
// replaces the log's contents before the first and the last reading, so that both see a similar log
// and snapshot.
func (b *bench) memory(ctx context.Context) error {
	f, err := b.startFleet(ctx, storeMemory, partMemory)
	if err != nil {
		return err
	}
	rows, err := b.memoryOf(ctx, f)
	if err := errors.Join(err, f.end()); err != nil {
		return err
	}
	writeTable(b.out, fmt.Sprintf("Heap of an in-memory cluster that locks and frees %s keys", grouped(int64(b.keys))), rows)
	return nil
}

func (b *bench) memoryOf(ctx context.Context, f *fleet) ([][]string, error) {
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	holder := callerIndex(fromFollower, leader)
	const long = 10 * time.Minute
	flush := command{Do: doLoad, Load: &load{Callers: 1, Pairs: min(flushPairs, b.keys)}, Timeout: long}
	all := &load{Callers: memoryCallers, Pairs: b.keys}
	var heaps [3][]int64
	for i, steps := range [][]command{{flush}, {{Do: doHold, Load: all, Timeout: long}}, {{Do: doFree, Load: all, Timeout: long}, flush}} {
		for _, c := range steps {
			b.note("memory: %s", c.Do)
			if _, err := f.procs[holder].call(ctx, c); err != nil {
				return nil, err
			}
		}
		for _, p := range f.procs {
			a, err := p.call(ctx, command{Do: doUsage, Collect: true})
			if err != nil {
				return nil, err
			}
			heaps[i] = append(heaps[i], a.Usage.Heap)
		}
	}
	rows := [][]string{{"member", "before", "all held", "all freed"}}
	for i := range f.procs {
		role := "follower"
		switch i {
		case leader:
			role = "leader"
		case holder:
			role = "follower, the holder"
		}
		rows = append(rows, []string{role, mebi(heaps[0][i]), mebi(heaps[1][i]), mebi(heaps[2][i])})
	}
	return rows, nil
}

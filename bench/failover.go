package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// failover kills the leader repeatedly. It measures the time until a survivor is granted a lock
// that it requested after the kill.
func (b *bench) failover(ctx context.Context) error {
	rows := [][]string{{"log", "kills", "next grant, median", "worst", "both survivors, median", "worst"}}
	for _, store := range b.stores {
		f, err := b.startFleet(ctx, store, partFailover)
		if err != nil {
			return err
		}
		var first, both []time.Duration
		for i := range b.kills {
			var took [2]time.Duration
			if took, err = b.killLeader(ctx, f, fmt.Sprintf("kill-%d", i)); err != nil {
				break
			}
			b.note("failover: %s, kill %d: %s, the other survivor %s", store, i+1, short(took[0]), short(took[1]))
			first, both = append(first, took[0]), append(both, took[1])
		}
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		next := median(first)
		rows = append(rows, []string{
			store, fmt.Sprint(b.kills), short(next), short(slices.Max(first)),
			short(median(both)), short(slices.Max(both)),
		})
	}
	writeTable(b.out, "From SIGKILL of the leader to the next grant", rows)
	return nil
}

// killLeader kills the leader and returns the times until the first and the second survivor were
// granted a lock. It then restarts the killed member.
func (b *bench) killLeader(ctx context.Context, f *fleet, key string) (took [2]time.Duration, err error) {
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return took, err
	}
	// The random delay keeps the kills out of phase with the heartbeats.
	if err := sleep(ctx, rand.N(500*time.Millisecond)); err != nil {
		return took, err
	}
	type grant struct {
		at  time.Time
		err error
	}
	grants := make(chan grant, members)
	killed := time.Now()
	// kill waits for the exit, so the old leader cannot grant the requests below.
	if err := f.procs[leader].kill(); err != nil {
		return took, err
	}
	for i, p := range f.procs {
		if i != leader {
			go func() { // ends with the call, which has a timeout
				_, err := p.call(ctx, command{Do: doPair, Key: key + p.name})
				grants <- grant{time.Now(), err}
			}()
		}
	}
	for i := range took {
		g := <-grants
		if g.err != nil {
			return took, g.err
		}
		took[i] = g.at.Sub(killed)
	}
	return took, f.start(ctx, leader)
}

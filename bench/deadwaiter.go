package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// deadWaiters is the number of callers that wait in the process that is killed.
const deadWaiters = 16

// deadWaiter kills a process whose callers wait for a key, and then releases the key. It measures
// the time from the kill until a survivor has the key.
func (b *bench) deadWaiter(ctx context.Context) (err error) {
	f, err := b.startFleet(ctx, storeDurable, partDeadWaiter)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.end()) }()
	rows := [][]string{{"the waiter is", "kills", "next grant, median", "worst"}}
	for _, from := range []string{fromLeader, fromFollower} {
		took := make([]time.Duration, b.kills)
		for i := range took {
			if took[i], err = f.killWaiter(ctx, from); err != nil {
				return err
			}
			b.note("%s: %s, kill %d: %s", partDeadWaiter, from, i+1, short(took[i]))
		}
		rows = append(rows, []string{from, fmt.Sprint(b.kills), short(median(took)), short(slices.Max(took))})
	}
	writeTable(b.out, "From SIGKILL of a waiter to the next grant of its key, durable", rows)
	return nil
}

// killWaiter makes one measurement of deadWaiter, and restarts the killed member.
func (f *fleet) killWaiter(ctx context.Context, from string) (time.Duration, error) {
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return 0, err
	}
	const key = "held-0" // the first key of doHold
	at := callerIndex(from, leader)
	one := &load{Callers: 1, Pairs: 1}
	waiter := f.procs[at]
	holder := f.procs[(at+1)%members]
	next := f.procs[(at+2)%members]
	if _, err := holder.call(ctx, command{Do: doHold, Load: one}); err != nil {
		return 0, err
	}
	if _, err := waiter.call(ctx, command{Do: doQueue, Key: key}); err != nil {
		return 0, err
	}
	killed := time.Now()
	if err := waiter.kill(); err != nil {
		return 0, err
	}
	if _, err := holder.call(ctx, command{Do: doFree, Load: one}); err != nil {
		return 0, err
	}
	if _, err := next.call(ctx, command{Do: doPair, Key: key}); err != nil {
		return 0, err
	}
	took := time.Since(killed)
	return took, f.start(ctx, at)
}

// queue starts deadWaiters callers of the held key, and returns when all of them wait.
func (m *member) queue(ctx context.Context, key string) error {
	for range deadWaiters {
		go func() { _, _ = m.cluster.Lock(context.Background(), key) }() // ends with the process
	}
	for {
		infos, err := m.cluster.Locks(ctx, key)
		if err != nil || len(infos) == 1 && len(infos[0].Waiters) == deadWaiters {
			return err
		}
	}
}

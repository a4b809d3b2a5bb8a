package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"
)

// throughput measures uncontended pairs of Lock and Unlock.
func (b *bench) throughput(ctx context.Context) error {
	rows := [][]string{{"log", "taken by", "callers", "pairs/s", "Lock p50", "Lock p99", "fsync of 4 KiB", "loopback round trip"}}
	for _, store := range b.stores {
		f, err := b.startFleet(ctx, store, partThroughput)
		if err != nil {
			return err
		}
		more, err := b.throughputOf(ctx, f, store)
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	writeTable(b.out, "Lock and Unlock", rows)
	return nil
}

func (b *bench) throughputOf(ctx context.Context, f *fleet, store string) (rows [][]string, err error) {
	for _, callers := range b.callers {
		for _, from := range b.from {
			leader, err := f.awaitHealthy(ctx)
			if err != nil {
				return nil, err
			}
			b.note("throughput: %s, %d callers, taken by the %s", store, callers, from)
			name := fmt.Sprintf("%s-%s-%d", store, from, callers)
			r, g, err := b.measureLoad(ctx, f, leader, callerIndex(from, leader), name, callers)
			if err != nil {
				return nil, err
			}
			per := grouped(int64(r.PerSecond))
			fsync, trip := g.medians()
			rows = append(rows, []string{store, from, fmt.Sprint(callers), per, short(r.P50), short(r.P99), short(fsync), short(trip)})
		}
	}
	return rows, nil
}

// measureLoad runs load on the member at index at, and samples the baseline before and after.
func (b *bench) measureLoad(ctx context.Context, f *fleet, leader, at int, name string, callers int) (r *rate, g baseline, err error) {
	if err := g.sample(f.folder); err != nil {
		return nil, g, err
	}
	if err := b.profileAll(ctx, f, doProfile, name, leader); err != nil {
		return nil, g, err
	}
	l := &load{Callers: callers, Warm: b.warm, Measure: b.measure}
	a, err := f.procs[at].call(ctx, command{Do: doLoad, Load: l, Timeout: callTimeout + l.Warm + l.Measure})
	if err != nil {
		return nil, g, err
	}
	if err := b.profileAll(ctx, f, doWrite, name, leader); err != nil {
		return nil, g, err
	}
	return a.Load, g, g.sample(f.folder)
}

// profileAll begins or ends the profiles of all members.
func (b *bench) profileAll(ctx context.Context, f *fleet, do, name string, leader int) error {
	if b.profile == "" {
		return nil
	}
	folder, err := filepath.Abs(b.profile)
	if err != nil {
		return err
	}
	for i, p := range f.procs {
		role := p.name
		if i == leader {
			role = "leader"
		} else if i == callerIndex(fromFollower, leader) {
			role = "follower"
		}
		if _, err := p.call(ctx, command{Do: do, File: filepath.Join(folder, name+"."+role)}); err != nil {
			return err
		}
	}
	return nil
}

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

// alone measures a single-process cluster, as used in an application's unit tests: the time to the
// first lock, and the idle cost.
func (b *bench) alone(ctx context.Context) error {
	folder := filepath.Join(b.folder, partAlone)
	if err := mkdir(folder); err != nil {
		return err
	}
	b.note("alone: %d starts", b.starts)
	var first []time.Duration
	for range b.starts - 1 {
		p, took, err := startAlone(ctx, folder)
		if err != nil {
			return err
		}
		if err := p.kill(); err != nil {
			return err
		}
		first = append(first, took)
	}
	p, took, err := startAlone(ctx, folder)
	if err != nil {
		return err
	}
	b.note("alone: idle for %s", b.idle)
	cpu, resident, err := idle(ctx, p, b.idle)
	if err := errors.Join(err, p.kill()); err != nil {
		return err
	}
	first = append(first, took)
	start := median(first)
	row := []string{
		fmt.Sprint(len(first)), short(start), short(slices.Max(first)), "not measured here", "not measured here",
	}
	if resident > 0 {
		row[3] = fmt.Sprintf("%.2f %%", cpu*100)
		row[4] = mebi(resident)
	}
	writeTable(b.out, "One process alone", [][]string{
		{"starts", "Join and first Lock, median", "worst", fmt.Sprintf("CPU (of one core), idle for %s", b.idle), "resident memory when idle"}, row,
	})
	return nil
}

func startAlone(ctx context.Context, folder string) (*process, time.Duration, error) {
	p, err := launch(partAlone, filepath.Join(folder, "log"))
	if err != nil {
		return nil, 0, err
	}
	a, err := p.call(ctx, command{Do: doFirst, Join: &join{Bind: "127.0.0.1:0"}})
	if err != nil {
		return nil, 0, errors.Join(err, p.kill())
	}
	return p, a.Took, nil
}

// idle returns the fraction of a core that p uses while idle for d, and its resident bytes
// afterwards.
func idle(ctx context.Context, p *process, d time.Duration) (cpu float64, resident int64, err error) {
	before, err := p.call(ctx, command{Do: doUsage})
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	if err := sleep(ctx, d); err != nil {
		return 0, 0, err
	}
	after, err := p.call(ctx, command{Do: doUsage})
	if err != nil {
		return 0, 0, err
	}
	return float64(after.Usage.CPU-before.Usage.CPU) / float64(time.Since(began)), after.Usage.Resident, nil
}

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

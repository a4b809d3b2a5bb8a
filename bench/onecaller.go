package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// oneCaller compares one caller in a follower of a durable cluster with the bare program, and with
// a caller that uses AsyncUnlock. Short rounds alternate between the three.
func (b *bench) oneCaller(ctx context.Context) (err error) {
	f, err := b.startFleet(ctx, storeDurable, partOneCaller)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.end()) }()
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return err
	}
	addr, err := f.startBare(ctx, leader)
	if err != nil {
		return err
	}
	plain := load{Callers: 1, Warm: b.warm, Measure: b.measure}
	async := plain
	async.Async = true
	names := []string{"the bare program", "Lock and Unlock", "with AsyncUnlock"}
	commands := []command{{Do: doCallBare, Bare: &bare{Bind: addr}, Load: &plain}, {Do: doLoad, Load: &plain}, {Do: doLoad, Load: &async}}
	var perSecond, p50 [3][]float64
	for round := range b.rounds {
		b.note("%s: round %d of %d", partOneCaller, round+1, b.rounds)
		for turn := range commands {
			i := (round + turn) % len(commands)
			commands[i].Timeout = callTimeout + b.warm + b.measure
			a, err := f.procs[callerIndex(fromFollower, leader)].call(ctx, commands[i])
			if err != nil {
				return err
			}
			perSecond[i] = append(perSecond[i], a.Load.PerSecond)
			p50[i] = append(p50[i], float64(a.Load.P50))
		}
	}
	rows := [][]string{{"caller", "Lock p50", "ratio to the bare program", "pairs/s", "ratio to Lock and Unlock"}}
	for i, name := range names {
		rows = append(rows, []string{
			name, short(time.Duration(middle(p50[i]))), middleRatio(p50[i], p50[0]),
			grouped(int64(middle(perSecond[i]))), middleRatio(perSecond[i], perSecond[1]),
		})
	}
	writeTable(b.out, "One caller in a follower, durable, medians of alternating rounds", rows)
	return nil
}

// middleRatio returns the median of the ratios within each round.
func middleRatio(of, to []float64) string {
	ratios := make([]float64, len(of))
	for i := range of {
		ratios[i] = of[i] / to[i]
	}
	return fmt.Sprintf("%.2f", middle(ratios))
}

// startBare starts the bare program in the processes of f, and returns the address of its leader.
func (f *fleet) startBare(ctx context.Context, leader int) (string, error) {
	addrs, err := freePorts(members)
	if err != nil {
		return "", err
	}
	for i, addr := range addrs { // the leader comes last
		p := f.procs[(leader+1+i)%members]
		cfg := &bare{Bind: addr, File: filepath.Join(f.folder, p.name+".bare")}
		if i == members-1 {
			cfg.Followers = addrs[:i]
		}
		if _, err := p.call(ctx, command{Do: doServeBare, Bare: cfg}); err != nil {
			return "", err
		}
	}
	return addrs[members-1], nil
}

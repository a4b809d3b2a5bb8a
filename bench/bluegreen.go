package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// stopTimeout fits into the default grace period of Kubernetes.
	stopTimeout = 25 * time.Second
	// blueGreenLoad is the number of computing goroutines for each processor that the manual allows
	// during a change of the leader.
	blueGreenLoad = 15
)

// blueGreen stops all voters of six busy members at once. Each of the other three holds a lock.
func (b *bench) blueGreen(ctx context.Context) error {
	rows := [][]string{{"store", "scheduling delay", "longest stop", "failed stops", "elections", "locks lost"}}
	for _, store := range b.stores {
		f, err := b.startVariant(ctx, store, "bluegreen", variant{secret: benchSecret, spares: members})
		if err != nil {
			return err
		}
		cells, err := b.stopVoters(ctx, f)
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		rows = append(rows, append([]string{store}, cells...))
	}
	writeTable(b.out, "All voters stop at once", rows)
	return nil
}

// stopVoters makes one measurement of blueGreen, and returns its cells.
func (b *bench) stopVoters(ctx context.Context, f *fleet) ([]string, error) {
	blue, green, err := f.splitVoters(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := askAll(ctx, green, func(p *process) command {
		return command{Do: doHold, Load: &load{Callers: 1, Pairs: 1, Prefix: p.name}}
	}); err != nil {
		return nil, err
	}
	var delay time.Duration
	var strained errgroup.Group
	strained.Go(func() (err error) {
		_, delay, err = strain{goroutines: blueGreenLoad}.applyTo(ctx, f, nil, b.strainFor)
		return err
	})
	_ = sleep(ctx, b.strainFor/10) // the calls below report the end of ctx
	began := time.Now()
	stops, stopErr := askAll(ctx, blue, func(*process) command { return command{Do: doLeave} })
	if stopErr != nil { // a result, and no fault of the measurement
		b.note("bluegreen: %v", stopErr)
	}
	if err := strained.Wait(); err != nil {
		return nil, err
	}
	holders, err := askAll(ctx, green, func(*process) command { return command{Do: doLost} })
	if err != nil {
		return nil, err
	}
	var longest time.Duration
	for _, a := range stops {
		longest = max(longest, a.Took)
	}
	failed := slices.DeleteFunc(stops, func(a answer) bool { return a.Error == "" })
	lost := 0
	for _, a := range holders {
		lost += a.Lost
	}
	elections, err := f.electionsSince(began)
	return []string{short(delay), short(longest), fmt.Sprint(len(failed)), fmt.Sprint(len(elections)), fmt.Sprint(lost)}, err
}

// splitVoters returns the members that vote, and the others.
func (f *fleet) splitVoters(ctx context.Context) (voters, others []*process, err error) {
	_, states, err := f.poll(ctx)
	for i, s := range states {
		if s.Voter {
			voters = append(voters, f.procs[i])
		} else {
			others = append(others, f.procs[i])
		}
	}
	return voters, others, err
}

// leave stops the member as a service does at SIGTERM, and returns how long that took.
func (m *member) leave(ctx context.Context) (time.Duration, error) {
	signalled, signal := context.WithCancel(ctx)
	signal()
	began := time.Now()
	err := m.cluster.LeaveWhenDone(signalled, stopTimeout)
	return time.Since(began), err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"
)

// sizedFleet is a fleet of any size.
type sizedFleet struct {
	*fleet
	real  int // number of processes that run one member each
	swarm int // number of members that one extra process simulates
	alive int // number of live members
}

const (
	swarmName    = "swarm"
	notSimulated = "not simulated here"
)

func (b *bench) newFleet(n, swarm int) (*sizedFleet, error) {
	addrs, err := freePorts(n + 1 + swarm)
	if err != nil {
		return nil, err
	}
	f := &fleet{folder: filepath.Join(b.folder, fmt.Sprintf("%s-%d", partFleet, n+swarm)), addrs: addrs, seeds: addrs[:seeds]}
	f.expect = max(members, n/2+1) // a majority of the members that start together
	if swarm > 0 {
		f.expect = members // the simulated members join after bootstrap
	}
	return &sizedFleet{fleet: f, real: n, swarm: swarm}, mkdir(f.folder)
}

func (f *sizedFleet) String() string {
	if f.swarm > 0 {
		return fmt.Sprintf("%s (%s simulated)", grouped(int64(f.real+f.swarm)), grouped(int64(f.swarm)))
	}
	return fmt.Sprint(f.real)
}

// all calls all running processes concurrently and returns their answers.
func (f *sizedFleet) all(ctx context.Context, c func(i int) command) ([]answer, error) {
	answers, errs := make([]answer, len(f.procs)), make([]error, len(f.procs))
	var wg sync.WaitGroup
	for i, p := range f.procs {
		if p != nil {
			wg.Go(func() { answers[i], errs[i] = p.call(ctx, c(i)) })
		}
	}
	wg.Wait()
	return answers, errors.Join(errs...)
}

// await waits until all members meet condition a. The processes together poll at most 200 times per
// second, because more polling would distort the measurement.
func (f *sizedFleet) await(ctx context.Context, a await) error {
	a.Pause = max(10*time.Millisecond, time.Duration(len(f.procs))*5*time.Millisecond)
	_, err := f.all(ctx, func(int) command { return command{Do: doAwait, Await: &a, Timeout: fleetTimeout} })
	return err
}

// concurrently runs do(0) to do(n-1) concurrently and waits for them.
func concurrently(n int, do func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// roles returns the leader and another member to compare it with, preferably a client.
func (f *sizedFleet) roles(ctx context.Context) (leader, other int, err error) {
	leader, other = -1, -1
	client := false
	for i, p := range f.procs {
		if p.name == swarmName {
			continue
		}
		a, err := p.call(ctx, command{Do: doStatus})
		if err != nil {
			return 0, 0, err
		}
		switch {
		case a.State.Leader == p.name:
			leader = i
		case other < 0 || !client && a.State.Client:
			other = i
			client = a.State.Client
		}
	}
	if leader < 0 {
		return 0, 0, errors.New("there is no leader")
	}
	return leader, other, nil
}

// share returns how many of the held locks belong to process i.
func (f *sizedFleet) share(i, held int) int {
	if f.procs[i].name == swarmName {
		return f.swarm * held / f.alive
	}
	return max(1, held/f.alive)
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// scenario is one measurement of the network part.
type scenario struct {
	roundTrip time.Duration
	rate      int // requests per second
	hotKey    bool
}

func (sc scenario) String() string {
	text := fmt.Sprintf("%g ms round trip, %s requests per second", sc.roundTrip.Seconds()*1000, number(float64(sc.rate)))
	if sc.hotKey {
		text += " for one key"
	}
	return text
}

// scenarios puts the heavy loads last, so that an overload cannot disturb a lighter one.
func scenarios() (all []scenario) {
	if *keys != "hot" {
		for _, rate := range slices.Sorted(slices.Values(*rates)) {
			for _, roundTrip := range *roundTrips {
				all = append(all, scenario{roundTrip: roundTrip, rate: rate})
			}
		}
	}
	if *keys != "new" {
		for _, roundTrip := range *roundTrips {
			all = append(all, scenario{roundTrip: roundTrip, rate: slices.Min(*rates), hotKey: true})
		}
	}
	return all
}

func (sc scenario) appliesTo(s *system) bool { return !sc.hotKey || !s.lacksLocks }

// lasting returns the requests that arrive during d.
func (sc scenario) lasting(d time.Duration) arrivals {
	return arrivals{Rate: sc.rate, Count: int(d * time.Duration(sc.rate) / time.Second), HotKey: sc.hotKey}
}

// measured returns the requests of one round.
func (sc scenario) measured() arrivals {
	a := sc.lasting(*arriveFor)
	a.Count = max(a.Count, requestsPerRound())
	return a
}

// sample holds the results of one system in one scenario and one round.
type sample struct {
	outcome
	pings                 []float64 // ms
	servers, client, line float64   // ms of processor time per second
}

// playNetworkRound gives each system a turn. A new cluster of the library grants nothing during its
// grace period. To wait for that only once, these clusters start together, and idle until their
// turn. The other systems run alone.
func playNetworkRound(ctx context.Context, systems []*system) error {
	var perSystem time.Duration
	for _, sc := range scenarios() {
		perSystem += *warmUp + sc.measured().duration() + 2*drainTime
	}
	var ours []*system
	for _, s := range systems {
		if s.hasGrace {
			ours = append(ours, s)
		} else if err := s.takeNetworkTurn(ctx, perSystem, func() {}); err != nil {
			return err
		}
	}
	return startTogether(ctx, ours, func(ctx context.Context, s *system, awaitTurn func()) error {
		return s.takeNetworkTurn(ctx, time.Duration(len(ours))*perSystem, awaitTurn)
	})
}

// turnFunc starts a cluster of s, calls awaitTurn, measures the cluster, and removes it.
type turnFunc func(ctx context.Context, s *system, awaitTurn func()) error

// startTogether starts the systems. When all are ready, it measures one after the other.
func startTogether(ctx context.Context, systems []*system, takeTurn turnFunc) error {
	turns, ctx := errgroup.WithContext(ctx)
	var starting sync.WaitGroup
	starting.Add(len(systems))
	awaitLast := starting.Wait
	for _, s := range systems {
		started := sync.OnceFunc(starting.Done)
		awaitPrevious := awaitLast
		ended := make(chan struct{})
		awaitLast = func() { <-ended }
		turns.Go(func() error {
			defer close(ended)
			defer started() // also after a failure
			return takeTurn(ctx, s, func() {
				started()
				awaitPrevious()
			})
		})
	}
	return turns.Wait()
}

// takeNetworkTurn measures all scenarios with one new cluster on a new network. It calls awaitTurn
// before the load begins.
func (s *system) takeNetworkTurn(ctx context.Context, planned time.Duration, awaitTurn func()) error {
	var n network
	defer n.close()
	if err := n.open(scenarios()[0].roundTrip); err != nil {
		return err
	}
	return s.takeTurn(ctx, &n, planned, func(ctx context.Context, c *cluster, t *turn) error {
		awaitTurn()
		return n.measure(ctx, s, c, t)
	})
}

func (n *network) measure(ctx context.Context, s *system, c *cluster, t *turn) (err error) {
	pause(ctx, 500*time.Millisecond) // a pool may still be opening connections
	t.samples = map[scenario]sample{}
	for _, sc := range scenarios() {
		if !sc.appliesTo(s) {
			continue
		}
		if t.samples[sc], err = n.play(ctx, c, sc); err != nil {
			return fmt.Errorf("%s: %w", sc, err)
		}
	}
	return nil
}

func (n *network) play(ctx context.Context, c *cluster, sc scenario) (s sample, err error) {
	if err := n.setRoundTrip(sc.roundTrip); err != nil {
		return s, err
	}
	if err := c.ask(sc.lasting(*warmUp), new(outcome)); err != nil {
		return s, err
	}
	ctx, stopPings := context.WithCancel(ctx)
	var pinger errgroup.Group
	pinger.Go(func() (err error) {
		s.pings, err = n.ping(ctx)
		return err
	})
	usage, err := cpuUsage(append([]*exec.Cmd{n.line}, c.processes...), func() error {
		return c.ask(sc.measured(), &s.outcome)
	})
	stopPings()
	if err := errors.Join(err, pinger.Wait()); err != nil {
		return s, err
	}
	s.line = usage[0]
	s.servers, s.client = splitUsage(usage[1:])
	return s, nil
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// scenario is one measurement of the network part.
type scenario struct {
	roundTrip time.Duration
	rate      int // requests per second
}

func (sc scenario) String() string {
	return fmt.Sprintf("%g ms round trip, %s requests per second", sc.roundTrip.Seconds()*1000, number(float64(sc.rate)))
}

// scenarios puts the highest rate last, so that an overload cannot disturb a lower rate.
func scenarios() (all []scenario) {
	for _, rate := range slices.Sorted(slices.Values(*rates)) {
		for _, roundTrip := range *roundTrips {
			all = append(all, scenario{roundTrip, rate})
		}
	}
	return all
}

// sample holds the results of one system in one scenario and one round.
type sample struct {
	outcome
	pings                 []float64 // ms
	servers, client, line float64   // ms of processor time per second
}

// takeNetworkTurn measures all scenarios with one new cluster on a new network.
func (s *system) takeNetworkTurn(ctx context.Context) error {
	var n network
	defer n.close()
	if err := n.open(); err != nil {
		return err
	}
	if err := n.setRoundTrip(scenarios()[0].roundTrip); err != nil {
		return err
	}
	planned := time.Duration(len(scenarios()))*(*warmUp+*arriveFor+2*drainTime) + *idleFor
	return s.takeTurn(ctx, &n, planned, n.measure)
}

func (n *network) measure(ctx context.Context, c *cluster, t *turn) (err error) {
	pause(ctx, 500*time.Millisecond) // a pool may still be opening connections
	if *idleFor > 0 {
		if err := c.measureIdle(ctx, t, *idleFor); err != nil {
			return err
		}
	}
	t.samples = map[scenario]sample{}
	for _, sc := range scenarios() {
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
	if err := c.ask(arrivals{sc.rate, *warmUp}, new(outcome)); err != nil {
		return s, err
	}
	ctx, stopPings := context.WithCancel(ctx)
	var pinger errgroup.Group
	pinger.Go(func() (err error) {
		s.pings, err = n.ping(ctx)
		return err
	})
	usage, err := cpuUsage(append([]*exec.Cmd{n.line}, c.processes...), func() error {
		return c.ask(arrivals{sc.rate, *arriveFor}, &s.outcome)
	})
	stopPings()
	if err := errors.Join(err, pinger.Wait()); err != nil {
		return s, err
	}
	s.line = usage[0]
	s.servers, s.client = splitUsage(usage[1:])
	return s, nil
}

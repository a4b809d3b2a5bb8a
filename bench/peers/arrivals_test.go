//go:build linux

package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestKeptRate(t *testing.T) {
	for _, tc := range []struct {
		name    string
		latency func(i int) int // in ms
		want    bool
	}{
		{"slow but steady", func(int) int { return 300 }, true},
		{"a stall at the end", func(i int) int { return 1 + i/900*200 }, true},
		{"a growing backlog", func(i int) int { return 1 + i/25 }, false},
	} {
		var o outcome
		for i := range 1000 {
			o.Latencies = append(o.Latencies, float64(tc.latency(i)))
		}
		if got := o.keptRate(1000); got != tc.want {
			t.Errorf("%s: keptRate = %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestRequestsArriveWhileOthersHang(t *testing.T) {
	a := arrivals{Rate: 1000, Duration: 20 * time.Millisecond}
	var arrived atomic.Int64
	allArrived := make(chan struct{})
	o, err := handler(func(ctx context.Context, _ string) error {
		if arrived.Add(1) == 20 {
			close(allArrived)
		}
		select {
		case <-allArrived:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}).measure(t.Context(), a)
	if err != nil || o.Failure != "" || len(o.Latencies) != 20 {
		t.Fatalf("measure = %+v, %v", o, err)
	}
}

func TestFastFailuresMissTheRate(t *testing.T) {
	refuse := handler(func(context.Context, string) error { return errors.New("refused") })
	o, err := refuse.measure(t.Context(), arrivals{Rate: 1000, Duration: 5 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if got := (series{{outcome: o}}).shortfall(1000); !strings.Contains(got, `0 per second, and fails with "refused"`) {
		t.Errorf("shortfall = %q", got)
	}
}

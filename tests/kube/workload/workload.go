//go:build linux

// Package workload uses locks in the pods, and logs what it sees. The image's main function comes
// from contrib/kubewitness/example; lab/images replaces its LeaveWhenDone call with Run.
package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/kube/history"
	"github.com/godistlock/distlock/tests/kube/plan"
)

// step is the pause between two observations, and so the precision of the figures.
var step = 100 * time.Millisecond

var (
	pod     = os.Getenv("HOSTNAME")
	options plan.Options
)

// init runs before the example starts the library.
func init() {
	report(history.Event{Kind: history.Started})
	if text := os.Getenv(plan.Variable); text != "" {
		must(json.Unmarshal([]byte(text), &options))
	}
	if options.Idle {
		step = time.Second
	}
	if options.NoLibrary {
		go campaign(context.Background())
		serveProbes()
	}
}

// Run runs the workload during cluster.LeaveWhenDone, which drains it like an HTTP server.
func Run(ctx context.Context, cluster *distlock.Cluster, timeout time.Duration, before ...func(context.Context) error) error {
	if options.NoLeave {
		signal.Reset(syscall.SIGTERM)
	}
	alive, exit := context.WithCancel(context.Background())
	serving, stopServing := context.WithCancel(alive)
	defer stopServing()
	var background, requests sync.WaitGroup
	defer background.Wait()
	defer exit()

	background.Go(func() { campaign(ctx) })
	background.Go(func() { runJob(ctx, cluster) })
	background.Go(func() { reportDials(alive) })
	requests.Go(func() {
		awaitFirstGrant(serving, cluster)
		background.Go(func() { strain(alive) })
		useLocks(serving, cluster)
	})

	signalled := make(chan time.Time, 1)
	drain := func(ctx context.Context) error {
		signalled <- time.Now()
		report(history.Event{Kind: history.Stopping})
		sleep(ctx, options.Drain)
		stopServing()
		requests.Wait()
		return nil
	}
	err := cluster.LeaveWhenDone(ctx, timeout, append([]func(context.Context) error{drain}, before...)...)
	stopped := history.Event{Kind: history.Stopped, Took: time.Since(<-signalled)}
	if err != nil {
		stopped.Err = err.Error()
	}
	report(stopped)
	return err
}

func report(e history.Event) {
	e.Pod = pod
	if e.At.IsZero() {
		e.At = time.Now()
	}
	line, err := json.Marshal(e)
	must(err)
	fmt.Fprintf(os.Stdout, "%s%s\n", history.Prefix, line)
}

// reportUnlessEnded reads the clock before it checks tenure, so the event lies within the tenure
// even if the process pauses.
func reportUnlessEnded(tenure context.Context, e history.Event) {
	e.At = time.Now()
	if tenure.Err() == nil {
		report(e)
	}
}

// repeat calls f once in each step, until ctx ends.
func repeat(ctx context.Context, f func()) {
	for ctx.Err() == nil {
		f()
		sleep(ctx, step)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

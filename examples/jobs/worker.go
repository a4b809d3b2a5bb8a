package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"time"

	"github.com/godistlock/distlock"
)

const (
	singletonKey = "mailer"
	cronKey      = "report"
	shardsKey    = "orders"

	shardCount = 12
	cronPeriod = 2 * time.Second
	sessionTTL = 4 * time.Second  // a killed process's jobs move within this time
	leaveTime  = 10 * time.Second // for Leave

	// stopTime is how long a job keeps running after it is cancelled. If another process started the
	// job in that window, the checker would report an overlap.
	stopTime = 100 * time.Millisecond
)

func shardKey(shard int) string { return shardsKey + "/" + strconv.Itoa(shard) }

// worker is one process of the service.
type worker struct {
	name   string
	events io.Writer
}

// serve joins the cluster and runs the jobs.
func (w worker) serve(stop context.Context, bind string, peers []string) error {
	cluster, err := distlock.JoinContext(stop, distlock.Config{
		Name: w.name, Bind: bind, Peers: peers, Secret: os.Getenv("DISTLOCK_SECRET"), SessionTTL: sessionTTL, Logger: slog.Default(),
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	return w.runJobs(stop, cluster)
}

// runJobs runs the jobs until stop is cancelled, then leaves the cluster.
func (w worker) runJobs(stop context.Context, cluster *distlock.Cluster) error {
	// Every process makes the same three calls. Leave stops them, and any failure cancels stop.
	stop, fail := context.WithCancel(stop)
	defer fail()
	ctx := context.Background()
	results := make(chan error, 3)
	ended := func(err error) { results <- err; fail() }
	go func() { ended(cluster.RunSingleton(ctx, singletonKey, w.sendMail)) }()
	go func() { ended(cluster.RunCron(ctx, cronKey, distlock.Every(cronPeriod), w.writeReport)) }()
	go func() { ended(cluster.RunShards(ctx, shardsKey, shardCount, w.consume)) }()

	w.reportReady(stop, cluster)
	err := cluster.LeaveWhenDone(stop, leaveTime)
	return errors.Join(err, <-results, <-results, <-results)
}

func (w worker) sendMail(ctx context.Context) error { return w.work(ctx, singletonKey) }

func (w worker) consume(ctx context.Context, shard int) error { return w.work(ctx, shardKey(shard)) }

// writeReport returns immediately, so with a plain lock every process would get to run it. A real
// job should be idempotent, because an interrupted tick can rerun.
func (w worker) writeReport(_ context.Context, tick time.Time) error {
	w.report(event{Kind: ticked, Tick: tick})
	return nil
}

// work simulates a job that runs until it is cancelled.
func (w worker) work(ctx context.Context, key string) error {
	fence, _ := distlock.FenceFrom(ctx)
	w.report(event{Kind: started, Key: key, Fence: uint64(fence)})
	<-ctx.Done()
	time.Sleep(stopTime)
	w.report(event{Kind: stopped, Key: key})
	return nil
}

// reportReady tells the parent when this process can acquire locks. A real rollout waits for
// /readyz, which takes a few seconds longer.
func (w worker) reportReady(ctx context.Context, cluster *distlock.Cluster) {
	for ctx.Err() == nil && cluster.Err() == nil {
		if cluster.Status().Ready {
			w.report(event{Kind: ready})
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (w worker) report(e event) {
	e.Process = w.name
	e.send(w.events)
}

// runWorker is the entry point of a child process. A line on stdin stands in for SIGTERM, which
// Windows cannot send. If the parent dies, stdin closes and the child exits immediately.
func runWorker(name, bind string, peers []string) (exitCode int) {
	signal.Ignore(os.Interrupt) // the parent handles Ctrl-C
	stop, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { // runs until the process exits
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			cancel()
		}
		os.Exit(1)
	}()
	w := worker{name, os.Stdout}
	if err := w.serve(stop, bind, peers); err != nil {
		w.report(event{Kind: failed, Error: err.Error()})
		return 1
	}
	return 0
}

//go:build linux

package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/godistlock/distlock"
)

const secretVariable = "DISTLOCK_BENCH_SECRET"

// distlockSystems returns the library that is linked into binary, with and without DataDir.
func distlockSystems(name, binary, role string) (durable, memory *system) {
	onDisk := func(i int, addrs []string, dir string) []string {
		return append([]string{binary, "distlock", addrs[i], dir}, addrs[:serverCount]...)
	}
	inMemory := func(i int, addrs []string, _ string) []string { return onDisk(i, addrs, "") }
	load := []string{binary, role}
	return &system{name: name + ", durable", color: "#0072b2", hasGrace: true, server: onDisk, load: load},
		&system{name: name + ", in memory", color: "#009e73", hasGrace: true, server: inMemory, load: load}
}

func serveDistlock(args []string) error {
	c, err := join(context.Background(), distlock.Config{Bind: args[0], DataDir: args[1], Peers: args[2:]})
	if err != nil {
		return err
	}
	<-c.Done()
	return c.Err()
}

// connectDistlock joins without a vote, so each request crosses the network as with etcd.
func connectDistlock(ctx context.Context, addrs []string) (client, error) {
	c, err := join(ctx, distlock.Config{Bind: "127.0.0.1:0", NoVote: true, Peers: addrs})
	return func(key string) (mutex, error) { return &distlockMutex{cluster: c, key: key}, nil }, err
}

// distlockHandler calls Do from a client, with the options that the manual recommends for
// Config.Defaults. It passes them to each call, because earlier commits lack that field.
func distlockHandler(more ...distlock.LockOption) func(context.Context, []string) (handler, error) {
	options := append([]distlock.LockOption{distlock.Wait(2 * time.Second), distlock.Caller()}, more...)
	work := func(context.Context, distlock.Fence) error { return nil }
	return func(ctx context.Context, addrs []string) (handler, error) {
		c, err := join(ctx, distlock.Config{Bind: hostIP(clientHost).String() + ":0", NoVote: true, Peers: addrs})
		if err != nil {
			return nil, err
		}
		for countVoters(c) < serverCount { // fewer voters would commit with less work
			pause(ctx, 20*time.Millisecond)
		}
		return func(ctx context.Context, key string) error { return c.Do(ctx, key, work, options...) }, nil
	}
}

func countVoters(c *distlock.Cluster) (voters int) {
	for _, m := range c.Status().Members {
		if m.Role == distlock.Voter {
			voters++
		}
	}
	return voters
}

func join(ctx context.Context, cfg distlock.Config) (*distlock.Cluster, error) {
	cfg.Secret = os.Getenv(secretVariable)
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return distlock.JoinContext(ctx, cfg)
}

type distlockMutex struct {
	cluster *distlock.Cluster
	key     string
	held    *distlock.Lock
}

func (m *distlockMutex) Lock(ctx context.Context) (err error) {
	m.held, err = m.cluster.Lock(ctx, m.key)
	return err
}

func (m *distlockMutex) Unlock(ctx context.Context) error { return m.held.Unlock(ctx) }

package demo

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/godistlock/distlock"
)

// sessionTTL is the minimum that the library allows. A dead or paused shop keeps its locks for at
// most this long.
const sessionTTL = 2 * time.Second

// witnessTimeout is how long the record must stay unchanged before a new cluster takes over.
const witnessTimeout = 3 * time.Second

// locks is the part of the library that a shop uses. It is an interface so that the demo's tests
// can run without a cluster.
type locks interface {
	lock(ctx context.Context, key string) (grant, error)
	leader() string    // empty while there is no leader or this process cannot take locks
	dashboard() string // the address at which this process serves the dashboard
	close() error
}

// grant is the part of *distlock.Lock that a shop uses.
type grant interface {
	Fence() distlock.Fence
	Err() error
	Unlock(ctx context.Context) error
}

type cluster struct {
	*distlock.Cluster
	httpAddr string
	stopHTTP func()
}

type joinFunc func(context.Context, start, distlock.Witness) (locks, error)

// join makes this process a member of the shops' cluster. w may be nil.
func join(ctx context.Context, s start, w distlock.Witness) (locks, error) {
	cfg := distlock.Config{
		Group:      "shop",
		Name:       s.Name,
		Bind:       s.Bind,
		Peers:      s.Peers,
		Secret:     s.Secret,
		Expect:     s.Expect,
		DataDir:    s.Dir,
		SessionTTL: sessionTTL,
		Logger:     slog.New(slog.NewTextHandler(os.Stderr, nil)), // a file in the demo's folder

		OpenDashboard: true, // serveDashboard listens on loopback
	}
	if w != nil {
		cfg.Witness = w
		cfg.WitnessTimeout = witnessTimeout
	}
	c, err := distlock.JoinContext(ctx, cfg)
	if err != nil {
		return nil, err
	}
	addr, stop, err := serveDashboard(c.Handler())
	if err != nil {
		c.Close()
		return nil, err
	}
	return cluster{c, addr, stop}, nil
}

func (c cluster) lock(ctx context.Context, key string) (grant, error) {
	l, err := c.Lock(ctx, key, distlock.Caller()) // the dashboard shows this line
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (c cluster) leader() string {
	if st := c.Status(); st.Ready {
		return st.Leader
	}
	return ""
}

func (c cluster) dashboard() string { return c.httpAddr }

func (c cluster) close() error {
	c.stopHTTP()
	return c.Close()
}

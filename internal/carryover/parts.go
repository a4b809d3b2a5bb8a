package carryover

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/grace"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// Host is the node that this package runs in. Package node documents the methods.
type Host interface {
	Term() *leader.Term
	IsLeader() bool
	AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error)
	Jobs() *jobs.Runner
}

// Dashboard shows the operator what can't pass to the next cluster.
type Dashboard interface {
	RecordRefusedLock(wanted time.Duration)
	RecordLostPauses(keys []string)
}

// Config holds this package's settings, and its dependencies on the rest of the process.
type Config struct {
	AcceptsLoss bool // the process is part of a test, so it accepts long locks without storage

	Life       *base.Lifetime
	Host       Host
	Peers      *peers.Peers
	Membership *membership.Manager
	Identity   *self.Identity
	LocalRaft  *self.LocalRaft
	Grace      *grace.Gate
	Witness    *witness.Witness
	Dashboard  Dashboard
	WallClock  func() time.Time
	Logger     *slog.Logger
}

// Parts holds one component for each role that a process can have when locks and jobs pass on.
type Parts struct {
	Caller   *Caller      // it holds locks or runs jobs
	Survivor *Survivor    // it has a copy of the earlier cluster's state
	Handler  *Handler     // it is the leader
	Jobs     *JobRestorer // it is the leader that ends a grace period
}

// New returns the components. The caller must start Survivor.Watch.
func New(c Config) Parts {
	link := leaderLink{host: c.Host, peers: c.Peers}
	restorer := &JobRestorer{life: c.Life, host: c.Host, identity: c.Identity, localRaft: c.LocalRaft, wallClock: c.WallClock, logger: c.Logger}
	waits := func() base.Semaphore { return make(base.Semaphore, wire.MaxRecordWaits) }
	return Parts{
		Caller: &Caller{
			life: c.Life, leader: link, peers: c.Peers, identity: c.Identity, grace: c.Grace,
			recordWaits: map[wire.LockChange]base.Semaphore{
				wire.LockAcquired: waits(), wire.LockExtended: waits(), wire.LockReleased: waits(), wire.JobChanged: waits(),
			},
		},
		Survivor: &Survivor{
			life: c.Life, host: c.Host, leader: link, peers: c.Peers, membership: c.Membership, identity: c.Identity, localRaft: c.LocalRaft,
			grace: c.Grace, jobs: restorer, dashboard: c.Dashboard, wallClock: c.WallClock, logger: c.Logger,
		},
		Handler: &Handler{witness: c.Witness, membership: c.Membership, dashboard: c.Dashboard, acceptsLoss: c.AcceptsLoss},
		Jobs:    restorer,
	}
}

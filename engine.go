package distlock

import (
	"context"
	"net/http"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/lifecycle"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A Cluster knows its node only through the interfaces in this file, although each has just one
// implementation. The compiler generates the methods of every generic type that a package can reach
// from the names it uses, even through unexported fields and methods (golang/go issue 56718). If a
// public type led to the node, each package of the application would take seconds longer to
// compile. TestImportersStaySmall checks that none does.

// joiner is a *lifecycle.Joiner.
type joiner interface {
	WaitReady(ctx context.Context) error
	Reform(ctx context.Context, gone []string) error
	ExplainJoin(err error) error
	ExplainLock(err error) error
}

// stopper is a *lifecycle.Stopper.
type stopper interface {
	ShutDown(ctx context.Context, timeout time.Duration, before []func(context.Context) error) error
	Leave(ctx context.Context) error
	Close()
}

// monitor is a *lifecycle.Monitor.
type monitor interface {
	Status() lifecycle.Status
	Metrics() []metrics.Metric
	NewHandler(status func() any) http.Handler
}

// lockTable is the leader's table of locks, which a *node.Node gives access to.
type lockTable interface {
	Locks(ctx context.Context, prefix string) ([]raftfsm.LockInfo, error)
	Holders(ctx context.Context, key string) ([]raftfsm.GrantInfo, error)
	Inspect(ctx context.Context, key string) ([]raftfsm.LockInfo, error)
	Query(ctx context.Context, q wire.Query) (leader.QueryResult, error)
	Watch(ctx context.Context, prefix string) (<-chan wire.Event, error)
	Extend(ctx context.Context, h wire.Handle, d time.Duration) (cooldown time.Duration, _ error)
	AwaitGrantEnd(ctx context.Context, key string, fence uint64) error
	ClusterID() wire.UUID
}

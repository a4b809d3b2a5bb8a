// Package testhook gives tests in other packages access to unexported parts of package distlock.
//
// Package distlock sets the function variables when it is initialized. It imports this package, so
// its own types appear here as any.
package testhook

import (
	"context"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

var (
	// Machine returns the environment that distlock.Join uses.
	Machine func() Environment

	// Join is distlock.JoinContext in env. It takes a distlock.Config. It always returns a
	// *distlock.Cluster, which is nil after an error.
	Join func(ctx context.Context, config any, env Environment) (cluster any, err error)

	// SetJoin changes a *distlock.Config, so that distlock.Join passes it to join. join has the type
	// of distlock.JoinContext.
	SetJoin func(config, join any)

	// NewLocker returns a *distlock.Cluster that has only a session. Only the methods of
	// distlock.Locker work.
	NewLocker func(*session.Manager) any

	// Inspect returns the internals of a *distlock.Cluster.
	Inspect func(cluster any) Internals
)

// Environment holds the parts of the machine that a test can replace.
type Environment struct {
	Network mux.Network
	Clock   base.Clock
	Proof   wire.Proof // identifies the machine; if zero, a restart proves no death
	Machine discovery.Machine
	Names   discovery.Resolver // resolves peers; nil means the system's resolver
	Hooks   node.Hooks         // injects faults
}

// Internals holds unexported parts of a distlock.Cluster.
type Internals struct {
	Group    string
	Node     *node.Node
	Sessions *session.Manager
	Leaving  context.Context // ends when the Cluster begins to leave or stop

	// Unready and RoleStable are the two checks of /readyz. Both return nil in a ready process.
	Unready    func() error
	RoleStable func(context.Context) error
}

//nolint:unused // only other packages use this file, through node.Reveal
package distlock

import (
	"context"

	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
)

// internalAPI exposes internals to other packages in this module: the CLI, distlocktest and tests.
// They obtain it with node.Reveal(&cfg). It lives in Config because that is all that an application
// under test passes to Join.
type internalAPI struct {
	// Join, if not nil, replaces JoinContext for this Config.
	Join func(context.Context, Config) (*Cluster, error)
	// Start, if not nil, replaces Start for this Config.
	Start func(Config) (*Cluster, error)
}

type hiddenAPI = node.Hidden[internalAPI]

// Machine returns the environment that Join uses.
func (internalAPI) Machine() environment { return machine() }

// JoinIn is JoinContext in env.
func (internalAPI) JoinIn(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	return join(ctx, cfg, env)
}

// StartIn is Start in env. ctx limits only the lookup of Config.Bind.
func (internalAPI) StartIn(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	return start(ctx, cfg, env)
}

// NewLocker returns a Locker that has only a session, and no node.
func (internalAPI) NewLocker(sessions *session.Manager) Locker {
	return &Cluster{settings: new(settings.Settings), sessions: sessions, observers: new(session.Observers)}
}

// Inspect returns the internals of c.
func (internalAPI) Inspect(c *Cluster) internals {
	return internals{c.settings.Group, c.node, c.sessions, c.leaving, c.unready, c.roleStable}
}

// internals holds unexported parts of a Cluster.
type internals struct {
	Group      string
	Node       *node.Node
	Sessions   *session.Manager
	Leaving    context.Context
	Unready    func() error
	RoleStable func(context.Context) error
}

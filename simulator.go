//nolint:unused // only other packages use this file, through node.Reveal
package distlock

import (
	"context"

	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
)

// simulator exposes internals to distlocktest and this module's tests. It lives in Config because
// that is all the code under test passes to Join. Other packages obtain it with node.Reveal(&cfg).
type simulator struct {
	// Join, if not nil, replaces JoinContext for this Config.
	Join func(context.Context, Config) (*Cluster, error)
	// Start, if not nil, replaces Start for this Config.
	Start func(Config) (*Cluster, error)
}

type hiddenSimulator = node.Hidden[simulator]

// Machine returns the environment that Join uses.
func (simulator) Machine() environment { return machine() }

// JoinIn is JoinContext in env.
func (simulator) JoinIn(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	return join(ctx, cfg, env)
}

// StartIn is Start in env. ctx limits only the lookup of Config.Bind.
func (simulator) StartIn(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	return start(ctx, cfg, env)
}

// NewLocker returns a Locker that has only a session, and no node.
func (simulator) NewLocker(sessions *session.Manager) Locker {
	return &Cluster{settings: new(settings.Settings), sessions: sessions, observers: new(session.Observers)}
}

// Inspect returns the internals of c.
func (simulator) Inspect(c *Cluster) internals {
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

package distlock

import (
	"context"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/testhook"
)

// init lets distlocktest and internal/test replace the environment of a Cluster and inspect it.
func init() {
	testhook.Machine = machine
	testhook.Join = func(ctx context.Context, config any, env environment) (any, error) {
		return join(ctx, config.(Config), env)
	}
	testhook.SetJoin = func(config, join any) {
		config.(*Config).testJoin = join.(func(context.Context, Config) (*Cluster, error))
	}
	testhook.NewLocker = func(sessions *session.Manager) any {
		return &Cluster{sessions: sessions, observers: new(session.Observers)}
	}
	testhook.Inspect = func(cluster any) testhook.Internals {
		c := cluster.(*Cluster)
		return testhook.Internals{
			Group: c.settings.Group, Node: c.node, Sessions: c.sessions, Leaving: c.leaving,
			Unready: c.unready, RoleStable: c.roleStable,
		}
	}
}

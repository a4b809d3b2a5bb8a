package lifecycle

import (
	"context"

	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
)

// Internals holds the parts of a process that distlocktest and our own tests inspect.
type Internals struct {
	Group    string
	Node     *node.Node
	Sessions *session.Manager
	Leaving  context.Context // cancelled when the process starts to leave or stop

	// Unready and RoleStable are the two checks behind /readyz. Both return nil if the process is
	// ready.
	Unready    func() error
	RoleStable func(context.Context) error
}

// Inspect returns the internals of the process that monitor reports on. monitor must be a *Monitor,
// which a Cluster only knows through an interface.
func Inspect(monitor interface{ Status() Status }) Internals {
	m := monitor.(*Monitor)
	return Internals{
		Group: m.settings.Group, Node: m.node, Sessions: m.sessions, Leaving: m.state.leaving,
		Unready: m.joiner.unready, RoleStable: m.roleStable,
	}
}

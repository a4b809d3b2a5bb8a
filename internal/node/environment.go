package node

import (
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// Environment holds the parts of the machine that a process depends on. A simulation replaces them.
type Environment struct {
	Network mux.Network
	Clock   base.Clock
	// Proof identifies the machine, which lets a restarted process prove that its predecessor is dead.
	// If it is zero, only the weaker, address-based proof is possible (see rules/liveness.go).
	Proof   wire.Proof
	Machine discovery.Machine
	Names   discovery.Resolver // resolves peers; nil means the system's resolver
	Memory  hostmemory.Limits  // the process's memory limits; zero means none
	Heap    hostmemory.Heap    // used only if Memory has a limit
	Hooks   Hooks              // injects faults
	// MayLinger means that the program can go on after its Cluster has stopped. In a test, a stop
	// usually stands for the end of a process.
	MayLinger bool
	// Started, if not nil, is called once the node has started. It lets a simulation observe a process
	// that is still in Join, which may already be a voter or the leader.
	Started func(*Node)
}

// OpaqueEnvironment is an Environment behind an interface. A public type may refer to it without
// leading the compiler to the Node.
type OpaqueEnvironment interface{ isEnvironment() }

func (Environment) isEnvironment() {}

// Hidden stores a value inside a public struct, where only other packages in this module can get at
// it. The struct embeds Hidden under an unexported alias. Hidden exports nothing, so the struct's
// public API doesn't change.
type Hidden[T any] struct{ value T }

func (h *Hidden[T]) hidden() *T { return &h.value }

// Reveal returns the value of the Hidden that is embedded in outer.
func Reveal[T any](outer interface{ hidden() *T }) *T { return outer.hidden() }

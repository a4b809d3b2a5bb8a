package lifecycle

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/wire"
)

// The next process to get a port or a DataDir takes that as proof that its predecessor is dead, and
// frees its keys immediately. But a Cluster releases both when it stops, while the program and its
// work may go on. If it stops with locks held, it therefore leaves a mark until its session has
// expired. The kernel removes the mark if the program exits sooner, so a successor only waits while
// the work could still be running.
//
// The mark needs no message to the leader, so it also works after Close, and during a partition.

// lingering identifies the mark of a process. The zero value is for a simulated one, which has no
// program that could outlive it.
type lingering struct {
	name  string // only a successor with the same name ends the session
	bound string // the listener's address
	dir   string // "" without a DataDir
}

func lingeringOf(env node.Environment, nc node.Config) lingering {
	if !env.MayLinger {
		return lingering{}
	}
	return lingering{name: nc.Name, bound: nc.Proof.Bound, dir: nc.Dir}
}

// mark sets the mark for d. It must precede the release of the port and the directory.
func (l lingering) mark(spawner *base.Spawner, d time.Duration) {
	if l == (lingering{}) {
		return
	}
	held := l.acquire()
	spawner.AfterFunc(d, func() {
		for _, resource := range held {
			_ = resource.Close() // on failure, the OS frees it when the process exits
		}
	})
}

// limit returns the proof with which to request a session. It proves nothing while the predecessor
// has the mark.
func (l lingering) limit(p wire.Proof) wire.Proof {
	if l == (lingering{}) || l.isAbsent() {
		return p
	}
	return wire.Proof{}
}

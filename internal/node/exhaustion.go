package node

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A process can run out of file descriptors or of memory for connections, possibly because of the
// application's own code. Its existing connections keep working, so without the check in this file
// a leader would stay in charge even though no other process could connect to it.

const (
	// shortageCheck is the minimum interval between checks for a shortage of file descriptors or of
	// memory for connections.
	shortageCheck = idlePoll / 2
	// shortageFor is how long a leader must be unable to accept connections before it steps down. The
	// delay gives the leader time to learn whether the other voters have the same problem: each
	// process gossips its shortage once two consecutive checks have found it.
	shortageFor = 3 * idlePoll
	// shortageKept is how long a process remembers that it ran out of resources for connections.
	// During that time it may not take over from a leader that has the same problem. Otherwise, if the
	// cluster needed more connections than any one process is allowed, leadership would rotate
	// forever.
	shortageKept = base.IncidentMemory
)

// shortage tracks the period in which other processes cannot connect to this one.
type shortage struct {
	checked time.Time
	since   time.Time // when the current shortage began; zero if there is none
	last    time.Time // when a check last confirmed an ongoing shortage
}

// checkShortage checks whether this process can accept new connections, and updates n.unreachable
// and n.exhausted accordingly.
func (n *Node) checkShortage() {
	s := &n.shortage
	now := time.Now()
	if now.Sub(s.checked) < shortageCheck {
		return
	}
	s.checked = now
	err := cmp.Or(n.mux.Full(), n.mux.AcceptError())
	switch {
	case err == nil:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = now
	default:
		s.last = now
	}
	n.unreachable.Store(err != nil && now.Sub(s.since) >= shortageFor)
	exhausted := !s.last.IsZero() && now.Sub(s.last) < shortageKept
	if was := n.exhausted.Swap(exhausted); was != exhausted {
		n.Announce()
	}
}

// LacksDescriptors reports whether this process is currently out of file descriptors.
func (n *Node) LacksDescriptors() bool { return n.mux.Full() != nil }

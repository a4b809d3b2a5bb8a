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
	shortageCheck = idlePoll / 2 // minimum interval between checks for a shortage
	// shortageFor is how long a shortage must last before a leader steps down. A process gossips its
	// shortage after two consecutive checks, so by this time the leader knows whether the other voters
	// have one too.
	shortageFor = 3 * idlePoll
	// shortageKept is how long after a shortage this process may not take over from a leader that has
	// a shortage of its own. A cluster can need more connections than any one process is allowed, and
	// leadership would then rotate forever.
	shortageKept = base.IncidentMemory
)

// shortage tracks the period in which other processes cannot connect to this one.
type shortage struct {
	checked time.Time
	since   time.Time // zero if there is no shortage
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

package node

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A process can run out of file descriptors or of memory for connections, also through other code
// in it. Its existing connections still work. So a leader would stay the leader although no other
// process could connect to it.

const (
	shortageCheck = idlePoll / 2 // the least interval between checks
	// A process announces a shortage that two checks have seen. A leader steps down after shortageFor,
	// when it knows of the other voters' shortages.
	shortageFor = 3 * idlePoll
	// shortageKept is how long after a shortage this process is no successor for a leader with a
	// shortage. A cluster can need more connections than any process may have, and the leadership
	// would then move forever.
	shortageKept = base.IncidentMemory
)

// shortage tracks the period in which other processes cannot connect to this one.
type shortage struct {
	checked time.Time
	since   time.Time // zero if there is no shortage
	last    time.Time // the last check at which a shortage had lasted since an earlier one
}

// checkShortage updates unreachable and exhausted.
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

// LacksDescriptors reports whether this process has no free file descriptor now.
func (n *Node) LacksDescriptors() bool { return n.mux.Full() != nil }

package node

import (
	"time"
)

// A process can run out of file descriptors or of memory for connections, also through other code
// in it. Its existing connections still work. So a leader would stay the leader although no other
// process could connect to it.

const (
	shortageCheck = 500 * time.Millisecond // the interval between checks
	shortageFor   = 2 * time.Second        // a leader steps down after a shortage this long
	// shortageKept is how long after a shortage this process is no successor for a leader with a
	// shortage. A cluster can need more connections than any process may have, and the leadership
	// would then move forever.
	shortageKept = 10 * time.Minute
)

// shortage tracks the period in which other processes cannot connect to this one.
type shortage struct {
	checked time.Time
	since   time.Time // zero if there is no shortage
	last    time.Time // the last check at which a shortage had lasted for shortageFor
}

// checkShortage updates unreachable and exhausted.
func (n *Node) checkShortage() {
	s, now := &n.shortage, time.Now()
	if now.Sub(s.checked) < shortageCheck {
		return
	}
	s.checked = now
	err := n.mux.AcceptError()
	if err == nil && n.Config.Full != nil {
		err = n.Config.Full()
	}
	switch {
	case err == nil:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = now
	case now.Sub(s.since) >= shortageFor:
		s.last = now
	}
	n.unreachable.Store(s.last.Equal(now))
	exhausted := !s.last.IsZero() && now.Sub(s.last) < shortageKept
	if n.exhausted.Swap(exhausted) != exhausted {
		n.Announce()
	}
}

// Unreachable reports whether other processes cannot connect to this one.
func (n *Node) Unreachable() bool { return n.unreachable.Load() }

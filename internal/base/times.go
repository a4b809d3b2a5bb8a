package base

import "time"

// Timeouts and intervals shared by several packages. Only use one for exactly what it describes.
// Any other duration should be its own constant, with its own rationale.
//
// Safety doesn't depend on these values, because deadlines and leases are derived from the
// settings. A value that is too short costs a retry or an election, and one that is too long delays
// recovery.
const (
	// RoundTrip is a generous estimate of a network round trip within one region.
	RoundTrip = 25 * time.Millisecond

	// PollInterval is the interval between attempts or checks while someone is waiting for the result.
	// It is short enough that a person barely notices.
	PollInterval = 100 * time.Millisecond

	// ProbeTimeout is how long a healthy process may take to respond to a dial, or to a request that
	// involves neither its disk nor other processes. It allows for one lost packet, which TCP
	// retransmits after 200 ms.
	ProbeTimeout = 500 * time.Millisecond

	// RefreshInterval is the interval between background checks that nobody is waiting for.
	RefreshInterval = time.Second

	// CallTimeout is the timeout for a call that may need a new connection, a disk write or a commit.
	CallTimeout = 2 * time.Second

	// TaskTimeout is the timeout for work that takes several calls, such as changing the voters.
	TaskTimeout = 5 * time.Second

	// GossipDelay is how long gossip takes to inform all members that a process joined or failed.
	GossipDelay = 10 * time.Second

	// IncidentMemory is how long a process remembers a resolved problem, so that an operator
	// responding to an alert can still find it.
	IncidentMemory = 10 * time.Minute

	// Idle is the duration for a timer that has nothing to wait for. If it fires, the only cost is a
	// spurious wake-up.
	Idle = time.Hour
)

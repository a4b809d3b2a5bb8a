package base

import "time"

// The timeouts and intervals that several packages share. Use one only to wait for the very thing
// that it describes. Any other duration is a number of its own, with its reason.
//
// Safety does not depend on these values, because deadlines and leases follow from the settings. A
// value that is too short costs a retry or an election, and one that is too long delays a recovery.
const (
	// RoundTrip is a generous time for a message and its answer in one region.
	RoundTrip = 25 * time.Millisecond

	// PollInterval is the pause between two attempts or checks while somebody waits for the result.
	// A person hardly notices it.
	PollInterval = 100 * time.Millisecond

	// ProbeTimeout is the time in which a healthy process answers a dial, or a question that needs
	// neither its disk nor other processes. It covers one lost packet, which TCP repeats after 200 ms.
	ProbeTimeout = 500 * time.Millisecond

	// RefreshInterval is the pause between two checks in the background, for which nobody waits.
	RefreshInterval = time.Second

	// CallTimeout is the time for a call that may need a new connection, a disk or a commit.
	CallTimeout = 2 * time.Second

	// TaskTimeout is the time for work that consists of several calls, such as a change of the voters.
	TaskTimeout = 5 * time.Second

	// GossipDelay is the time in which gossip tells all members that a process has come or failed.
	GossipDelay = 10 * time.Second

	// ReminderInterval is the pause before the log repeats a warning whose cause lasts.
	ReminderInterval = time.Minute

	// IncidentMemory is how long a process remembers trouble that is over, so that an operator who was
	// alerted still finds it.
	IncidentMemory = 10 * time.Minute

	// Idle is the time of a timer that has nothing to wait for. Its end costs only a wake-up.
	Idle = time.Hour
)

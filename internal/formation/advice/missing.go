package advice

import (
	"cmp"
	"fmt"
	"time"
)

// GoneAfter is how long a cluster must be leaderless before the dashboard offers Reform.
const GoneAfter = 30 * time.Second

// suggestReformAfter is how long a process waits for unresponsive peers before its advice mentions
// Reform. Peers are also unresponsive during a normal startup, when Reform could give a lock two
// holders. The wait is shorter than GoneAfter so that the advice appears in the error of a Join
// with the default timeout.
const suggestReformAfter = GoneAfter - 5*time.Second

// lastResort delays advice that suggests Reform. It returns the given advice if the process has
// waited for at least suggestReformAfter, and "" otherwise.
func lastResort(waited time.Duration, reform string) string {
	if waited < suggestReformAfter {
		return ""
	}
	return reform
}

// Missing describes a voter that isn't taking part in elections.
type Missing struct {
	Name       string    `json:"Name"`
	Addr       string    `json:"Addr"`
	Since      time.Time `json:"Since"`
	ReplacedAt time.Time `json:"ReplacedAt"` // when a standby may replace this voter
	Restarted  bool      `json:"Restarted"`  // the voter restarted without its old data
	DiskHangs  bool      `json:"DiskHangs"`
	Rejects    bool      `json:"Rejects"` // the voter is up, but its secret or Group differs
	Left       bool      `json:"Left"`    // the voter called Leave
	Dead       bool      `json:"Dead"`    // we have proof that the server is dead
	// MayRun means that a process with the voter's name shows signs of life, but not as a voter.
	MayRun bool `json:"MayRun,omitempty"`
	// Mapped means that the voter seems to have restarted, but a NAT or proxy keeps us from proving
	// that its old process is dead.
	Mapped bool `json:"Mapped"`
	// Candidate means that the process isn't known to be a voter, but may have become one.
	Candidate bool `json:"Candidate"`
}

// String returns m's name and address, and why it is missing.
func (m Missing) String() string {
	addr := cmp.Or(m.Addr, "address unknown")
	switch {
	case m.Mapped:
		addr += ", restarted behind a mapped port"
	case m.Restarted:
		addr += ", restarted without its old data"
	case m.DiskHangs:
		addr += ", its disk is unresponsive"
	case m.Candidate:
		addr += ", a process that may have become a voter"
	}
	return fmt.Sprintf("%s (%s)", m.Name, addr)
}

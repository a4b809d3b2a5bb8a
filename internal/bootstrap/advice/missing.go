package advice

import (
	"cmp"
	"fmt"
	"time"
)

// GoneAfter is how long a cluster is without a leader before the advice names Reform.
const GoneAfter = 30 * time.Second

// Missing is a voter that takes no part in elections.
type Missing struct {
	Name, Addr string
	Since      time.Time
	ReplacedAt time.Time // when a standby may take its place
	Restarted  bool      // the process runs again, without the old data
	DiskHangs  bool
	Rejects    bool // the process runs, but has another secret or group
	Left       bool // the process has called Leave
	Dead       bool // the death of the server is proven
	Mapped     bool // a NAT or proxy keeps its restart from proving its death
	Candidate  bool // the process is not known as a voter, but may have become one
}

// String returns name and address of m, and why m is missing.
func (m Missing) String() string {
	addr := cmp.Or(m.Addr, "address unknown")
	switch {
	case m.Mapped:
		addr += ", restarted behind a mapped port"
	case m.Restarted:
		addr += ", restarted without its old data"
	case m.DiskHangs:
		addr += ", its disk does not respond"
	case m.Candidate:
		addr += ", a process that may vote by now"
	}
	return fmt.Sprintf("%s (%s)", m.Name, addr)
}

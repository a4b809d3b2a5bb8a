package advice

import (
	"cmp"
	"fmt"
	"time"
)

// GoneAfter is how long a cluster is without a leader before the dashboard offers Reform.
const GoneAfter = 30 * time.Second

// namesReformAfter is how long a process waits for silent processes before its advice names Reform.
// They are silent in a normal start too, and Reform could then give a lock two holders. It is less
// than GoneAfter, so that the error of a Join with the default timeout has the advice.
const namesReformAfter = GoneAfter - 5*time.Second

// lastResort returns reform, an advice that names Reform, or "" if the wait is too short for that.
func lastResort(waited time.Duration, reform string) string {
	if waited < namesReformAfter {
		return ""
	}
	return reform
}

// Missing is a voter that takes no part in elections.
type Missing struct {
	Name       string    `json:"Name"`
	Addr       string    `json:"Addr"`
	Since      time.Time `json:"Since"`
	ReplacedAt time.Time `json:"ReplacedAt"` // when a standby may take its place
	Restarted  bool      `json:"Restarted"`  // the process runs again, without the old data
	DiskHangs  bool      `json:"DiskHangs"`
	Rejects    bool      `json:"Rejects"` // the process runs, but has another secret or group
	Left       bool      `json:"Left"`    // the process has called Leave
	Dead       bool      `json:"Dead"`    // the death of the server is proven
	Mapped     bool      `json:"Mapped"`  // a NAT or proxy keeps its restart from proving its death
	// the process is not known as a voter, but may have become one
	Candidate bool `json:"Candidate"`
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
		addr += ", its disk is unresponsive"
	case m.Candidate:
		addr += ", a process that may have become a voter"
	}
	return fmt.Sprintf("%s (%s)", m.Name, addr)
}

package diagnose

import (
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/advice"
)

// Facts is the input of Diagnose. The leader sends it to the serving process as JSON, so fields may
// be added, but not renamed.
type Facts struct {
	Overview // without Verdict, Findings, Gone, Calls and WorstKeys

	Stopped    bool      `json:"-"` // the serving process has stopped
	Failure    string    `json:"-"` // the error that has stopped it, if any
	Alone      bool      `json:"-"` // no other process answers the serving process
	ShutOut    bool      `json:"-"` // running processes reject the serving process; Advice says why
	NoVoters   bool      `json:"-"` // the serving process has a cluster, but does not know its voters
	NoSession  bool      `json:"-"` // the serving process has had no session in its cluster yet
	LeaderLost time.Time `json:"-"` // zero if the serving process knows a leader
	LocksEnd   time.Time `json:"-"` // when held locks end without a leader
	Advice     string    `json:"-"` // the next step without a leader

	Durable    bool
	Missing    []advice.Missing
	Standbys   []string  // standbys that answer
	Conflicts  []string  // processes of another cluster that answer
	Rejected   string    // the text of the first rejected peer
	RejectedAt time.Time `json:",omitzero"` // when that peer was last rejected
	Old        []string  // processes with an older version

	NoWitness   []string // processes that may vote and lack the witness that others have
	WitnessDown []string // voters whose calls of the witness fail
	AwaitProof  []string // processes that cannot verify yet that they have the cluster's witness

	WitnessOutage *WitnessOutage `json:",omitempty"` // the last one that has paused the cluster
	OmittedJobs   int            `json:",omitempty"` // the jobs that the record of the witness lacks

	Replaced time.Time `json:",omitzero"` // when the cluster opened in place of one that had failed

	Grace    bool      // a new or resumed cluster grants no locks yet
	GraceEnd time.Time // zero if it is not known
	Resumes  bool      // the cluster is not new
	Obstacle string    // why Grace does not end, and what to do; "" if it ends by itself
	// Unaccounted has the addresses that keep a new cluster from forming or granting, if Reform helps.
	Unaccounted []string

	Setup    *Setup    // nil without a leader, in distlocktest, and on loopback unless NoPeers is set
	Mistakes []Mistake // of the voters, the standbys and the serving process

	Certificates map[string]string `json:",omitempty"` // see AddCertificate; of the same processes
	Undialable   []Undialable      `json:",omitempty"` // from the same processes; may have duplicates

	LastGrants []time.Time // raftfsm.Summary.BlockedSince, for each key in Waiting
	Expired    []Note      // the latest sessions that expired with locks, the oldest first
	Exhausted  []string    // the processes that have lately lacked file descriptors
	Disks      []Disk
	Usage      []Usage
	Memory     Memory

	Reports *Reports `json:",omitempty"` // nil without a leader, or if its release takes no reports

	WantedVoters int
	VotersSince  time.Time // when the number of voters last changed
	Candidate    string    // a process that can become a voter
	FormerVoters []string  `json:",omitempty"` // those that no longer run, the latest first
	MeantAlone   bool      `json:",omitempty"` // the leader is the only process, and has Expect 1
}

// Disk describes the disk of a voter or standby.
type Disk struct {
	Member  string
	Slowest time.Duration // the slowest log write of the last minute
	Hangs   bool
}

// Usage says how much of a limit is in use. Name is the name of the constant that sets the limit.
type Usage struct {
	Used, Limit int
	What, Name  string
}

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

	Durable  bool             `json:"Durable"`
	Missing  []advice.Missing `json:"Missing"`
	Standbys []string         `json:"Standbys"` // standbys that answer
	// processes of another cluster that answer
	Conflicts  []string  `json:"Conflicts"`
	Rejected   string    `json:"Rejected"`            // the text of the first rejected peer
	RejectedAt time.Time `json:"RejectedAt,omitzero"` // when that peer was last rejected
	Old        []string  `json:"Old"`                 // processes with an older version

	// processes that may vote and lack the witness that others have
	NoWitness   []string `json:"NoWitness"`
	WitnessDown []string `json:"WitnessDown"` // voters whose calls of the witness fail
	// processes that cannot verify yet that they have the cluster's witness
	AwaitProof []string `json:"AwaitProof"`

	// the last one that has paused the cluster
	WitnessOutage *WitnessOutage `json:"WitnessOutage,omitempty"`
	// the jobs that the record of the witness lacks
	OmittedJobs int `json:"OmittedJobs,omitempty"`

	// when the cluster opened in place of one that had failed
	Replaced time.Time `json:"Replaced,omitzero"`

	Grace    bool      `json:"Grace"`    // a new or resumed cluster grants no locks yet
	GraceEnd time.Time `json:"GraceEnd"` // zero if it is not known
	Resumes  bool      `json:"Resumes"`  // the cluster is not new
	// why Grace does not end, and what to do; "" if it ends by itself
	Obstacle string `json:"Obstacle"`
	// Unaccounted has the addresses that keep a new cluster from forming or granting, if Reform helps.
	Unaccounted []string `json:"Unaccounted"`

	// nil without a leader, in distlocktest, and on loopback unless NoPeers is set
	Setup    *Setup    `json:"Setup"`
	Mistakes []Mistake `json:"Mistakes"` // of the voters, the standbys and the serving process

	// see AddCertificate; of the same processes
	Certificates map[string]string `json:"Certificates,omitempty"`
	// from the same processes; may have duplicates
	Undialable []Undialable `json:"Undialable,omitempty"`

	LastGrants []time.Time `json:"LastGrants"` // raftfsm.Summary.BlockedSince, for each key in Waiting
	// the latest sessions that expired with locks, the oldest first
	Expired   []Note   `json:"Expired"`
	Exhausted []string `json:"Exhausted"` // the processes that have lately lacked file descriptors
	Disks     []Disk   `json:"Disks"`
	Usage     []Usage  `json:"Usage"`
	Memory    Memory   `json:"Memory"`

	// nil without a leader, or if its release takes no reports
	Reports *Reports `json:"Reports,omitempty"`

	WantedVoters int       `json:"WantedVoters"`
	VotersSince  time.Time `json:"VotersSince"` // when the number of voters last changed
	Candidate    string    `json:"Candidate"`   // a process that can become a voter
	// those that no longer run, the latest first
	FormerVoters []string `json:"FormerVoters,omitempty"`
	// the leader is the only process, and has Expect 1
	MeantAlone bool `json:"MeantAlone,omitempty"`
}

// Disk describes the disk of a voter or standby.
type Disk struct {
	Member  string        `json:"Member"`
	Slowest time.Duration `json:"Slowest"` // the slowest log write of the last minute
	Hangs   bool          `json:"Hangs"`
}

// Usage says how much of a limit is in use. Name is the name of the constant that sets the limit.
type Usage struct {
	Used  int    `json:"Used"`
	Limit int    `json:"Limit"`
	What  string `json:"What"`
	Name  string `json:"Name"`
}

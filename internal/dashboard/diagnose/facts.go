package diagnose

import (
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/advice"
)

// Facts is the input to Diagnose. The leader sends it to the serving process as JSON, so fields may
// be added, but their JSON keys must not change.
type Facts struct {
	Overview // without Verdict, Findings, Gone, Calls and WorstKeys

	Stopped    bool      `json:"-"` // the serving process has stopped
	Failure    string    `json:"-"` // the error that stopped it, if any
	Isolated   bool      `json:"-"` // the serving process can't reach any other process
	ShutOut    bool      `json:"-"` // running processes reject the serving process; see Advice
	NoVoters   bool      `json:"-"` // the serving process has a cluster, but does not know its voters
	NoSession  bool      `json:"-"` // the serving process has had no session in its cluster yet
	LeaderLost time.Time `json:"-"` // zero if the serving process knows a leader
	LocksEnd   time.Time `json:"-"` // when held locks expire if no leader returns
	Advice     string    `json:"-"` // what the operator should do if there is no leader

	Durable  bool             `json:"Durable"`
	Missing  []advice.Missing `json:"Missing"`
	Standbys []string         `json:"Standbys"` // responsive standbys
	// Conflicts lists the responsive processes that belong to another cluster.
	Conflicts  []string  `json:"Conflicts"`
	Rejected   string    `json:"Rejected"`            // describes the first rejected peer
	RejectedAt time.Time `json:"RejectedAt,omitzero"` // when that peer was last rejected
	Old        []string  `json:"Old"`                 // processes with an older version

	// NoWitness lists the processes that may vote but, unlike others, have no witness configured.
	NoWitness   []string `json:"NoWitness"`
	WitnessDown []string `json:"WitnessDown"` // voters whose witness calls are failing
	// Unverified lists the processes that haven't yet been able to verify that they use the cluster's
	// witness.
	Unverified []string `json:"AwaitProof"`

	// WitnessOutage is the last witness outage that kept the cluster from granting locks.
	WitnessOutage *WitnessOutage `json:"WitnessOutage,omitempty"`
	// OmittedJobs is the number of jobs that didn't fit in the witness record.
	OmittedJobs int `json:"OmittedJobs,omitempty"`

	// Replaced is when this cluster formed, if it replaced one that had failed.
	Replaced time.Time `json:"Replaced,omitzero"`

	Grace    bool      `json:"Grace"`    // a new or resumed cluster grants no locks yet
	GraceEnd time.Time `json:"GraceEnd"` // zero if it is not known
	Resumes  bool      `json:"Resumes"`  // the cluster is not new
	// RollCallBlocker explains what is holding up the grace period and how to fix it. It is "" if no
	// intervention is needed.
	RollCallBlocker string `json:"Obstacle"`
	// Unaccounted lists the unresponsive addresses that keep a new cluster from forming or granting
	// locks. It is only set if Reform would help.
	Unaccounted []string `json:"Unaccounted"`

	// Setup is nil without a leader, in distlocktest, and on loopback unless NoPeers is set.
	Setup    *Setup    `json:"Setup"`
	Mistakes []Mistake `json:"Mistakes"` // from voters, standbys and the serving process

	// Certificates maps process names to certificate warnings (see AddCertificate). It covers the
	// voters, standbys and the serving process.
	Certificates map[string]string `json:"Certificates,omitempty"`
	// Undialable is reported by the voters, standbys and the serving process, and may contain
	// duplicates.
	Undialable []Undialable `json:"Undialable,omitempty"`

	LastGrants []time.Time `json:"LastGrants"` // raftfsm.Summary.BlockedSince, for each key in Waiting
	// Expired lists the most recent sessions that expired while holding locks, oldest first.
	Expired   []Note   `json:"Expired"`
	Exhausted []string `json:"Exhausted"` // processes that recently ran out of file descriptors
	Disks     []Disk   `json:"Disks"`
	Usage     []Usage  `json:"Usage"`
	Memory    Memory   `json:"Memory"`

	// Reports is nil if there is no leader, or if the leader's release doesn't collect reports.
	Reports *Reports `json:"Reports,omitempty"`

	WantedVoters int       `json:"WantedVoters"`
	VotersSince  time.Time `json:"VotersSince"` // when the number of voters last changed
	Candidate    string    `json:"Candidate"`   // a process that can become a voter
	// FormerVoters lists the former voters that are no longer running, most recent first.
	FormerVoters []string `json:"FormerVoters,omitempty"`
	// MeantAlone is set if the leader is the only process and was configured with Expect 1.
	MeantAlone bool `json:"MeantAlone,omitempty"`
}

// Disk describes the disk of a voter or standby.
type Disk struct {
	Member  string        `json:"Member"`
	Slowest time.Duration `json:"Slowest"` // the slowest log write of the last minute
	Hangs   bool          `json:"Hangs"`
}

// Usage reports how much of a limit is in use. Name is the constant that sets the limit.
type Usage struct {
	Used  int    `json:"Used"`
	Limit int    `json:"Limit"`
	What  string `json:"What"`
	Name  string `json:"Name"`
}

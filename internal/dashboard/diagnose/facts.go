package diagnose

import (
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
)

// Facts is the input to Diagnose. The leader sends it to the serving process as JSON, so fields may
// be added, but their JSON keys must not change.
type Facts struct {
	// Diagnose fills in the Overview's Verdict, Findings, Gone, Calls and WorstKeys.
	Overview

	Stopped    bool      `json:"-"` // the serving process has stopped
	Failure    string    `json:"-"` // the error that stopped the serving process, if any
	Isolated   bool      `json:"-"` // the serving process can't reach any other process
	ShutOut    bool      `json:"-"` // running peers reject the serving process's connections
	NoVoters   bool      `json:"-"` // the serving process has a cluster, but does not know its voters
	NoSession  bool      `json:"-"` // the serving process has had no session in its cluster yet
	Started    time.Time `json:"-"` // when the serving process started
	LeaderLost time.Time `json:"-"` // when the serving process lost its leader; zero if it has one
	LocksEnd   time.Time `json:"-"` // when its own locks expire if no leader returns
	Reformed   time.Time `json:"-"` // when the serving process last took part in a reform
	Advice     string    `json:"-"` // what the operator should do if there is no leader
	FirstStart time.Time `json:"-"` // when the wait that follows a missing witness record ends

	Durable  bool             `json:"Durable"`
	Missing  []advice.Missing `json:"Missing"`
	Standbys []string         `json:"Standbys"` // responsive standbys
	// Conflicts lists the responsive processes that belong to another cluster.
	Conflicts  []string  `json:"Conflicts"`
	Rejected   string    `json:"Rejected"`            // describes the first rejected peer
	RejectedAt time.Time `json:"RejectedAt,omitzero"` // time of the latest rejection of that peer
	Old        []string  `json:"Old"`                 // processes that run an older version

	// NoWitness lists the processes that may vote and have no witness configured, although other
	// processes have one.
	NoWitness   []string `json:"NoWitness"`
	WitnessDown []string `json:"WitnessDown"` // voters whose witness calls are failing
	// Unverified lists the processes that haven't yet been able to verify that they use the cluster's
	// witness.
	Unverified []string `json:"AwaitProof"`

	// RefusedLock is the duration of a lock that was recently refused because the cluster has neither
	// a witness nor a DataDir, or 0.
	RefusedLock time.Duration `json:"RefusedLock,omitempty"`
	// NoRoom is why the witness recently had no room for a long lock, or "".
	NoRoom string `json:"NoRoom,omitempty"`
	// UnknownLocks says why a new cluster can't tell which keys are held or which jobs are paused,
	// or is "".
	UnknownLocks string `json:"MissingPage,omitempty"`
	// PagesRefusal is why the leader may not use the witness's pages, or "".
	PagesRefusal string `json:"PagesRefusal,omitempty"`
	// WitnessOutage is the last witness outage that kept the cluster from granting locks.
	WitnessOutage *WitnessOutage `json:"WitnessOutage,omitempty"`
	// SawLostWrite lists the processes that noticed within LostWriteFor that the witness had lost a
	// write. It covers the voters, standbys and the serving process, and may contain duplicates.
	SawLostWrite []string `json:"SawLostWrite,omitempty"`
	// LostPauses lists the jobs that were paused in the previous cluster, but aren't in this one. It
	// covers what all processes know, and may contain duplicates.
	LostPauses []string `json:"LostPauses,omitempty"`
	// LostLocks lists the processes that have recently lost locks with their previous cluster.
	LostLocks []LostLocks `json:"LostLocks,omitempty"`
	// OmittedJobs is the number of jobs that the witness has no room for.
	OmittedJobs int `json:"OmittedJobs,omitempty"`

	// Replaced is when this cluster formed, if it replaced one that had failed.
	Replaced time.Time `json:"Replaced,omitzero"`

	// Grace is set during the grace period, in which a new or resumed cluster grants no locks.
	Grace    bool      `json:"Grace"`
	GraceEnd time.Time `json:"GraceEnd"` // when the grace period ends; zero if unknown
	Resumes  bool      `json:"Resumes"`  // the cluster is resuming rather than newly formed
	// RollCallBlocker explains what is holding up the grace period and how to fix it. It is "" if no
	// intervention is needed.
	RollCallBlocker string `json:"Obstacle"`
	// Unaccounted lists the unresponsive addresses that keep a new cluster from forming or granting
	// locks. It is only set if Reform would help.
	Unaccounted []string `json:"Unaccounted"`

	// Setup describes the deployment, for finding risky configurations. It is nil without a leader, in
	// distlocktest, and on loopback unless the process is running alone.
	Setup *Setup `json:"Setup"`
	// Mistakes lists probably mistyped settings on the voters, standbys and the serving process.
	Mistakes []Mistake `json:"Mistakes"`

	// Certificates maps process names to certificate warnings (see AddCertificate). It covers the
	// voters, standbys and the serving process.
	Certificates map[string]string `json:"Certificates,omitempty"`
	// Undialable lists the running voters that a voter, a standby or the serving process failed to
	// dial. It may contain duplicates.
	Undialable []Undialable `json:"Undialable,omitempty"`

	// LastGrants[i] is the time of the grant that the waiters of Waiting[i] are queued behind.
	LastGrants []time.Time `json:"LastGrants"`
	// Expired lists the most recent sessions that expired while holding locks, oldest first.
	Expired   []Note   `json:"Expired"`
	Exhausted []string `json:"Exhausted"` // processes that recently ran out of file descriptors
	Disks     []Disk   `json:"Disks"`
	Usage     []Usage  `json:"Usage"`
	Memory    Memory   `json:"Memory"`

	// Reports holds the lock call statistics from all processes. It is nil if there is no leader, or
	// if the leader's release doesn't collect them.
	Reports *Reports `json:"Reports,omitempty"`

	WantedVoters int       `json:"WantedVoters"`
	VotersSince  time.Time `json:"VotersSince"` // when the number of voters last changed
	Candidate    string    `json:"Candidate"`   // a process that can become a voter, or ""
	// FormerVoters names the former voters that the cluster lacks, and that aren't running.
	FormerVoters []string `json:"FormerVoters,omitempty"`
	// FormerFailed is set if one of them has failed rather than left, and FormerOutdated if one has
	// voted in a cluster that has since been replaced.
	FormerFailed   bool `json:"FormerFailed,omitempty"`
	FormerOutdated bool `json:"FormerOutdated,omitempty"`
	// MeantAlone is set if the leader is the only process and was configured with Expect 1.
	MeantAlone bool `json:"MeantAlone,omitempty"`
	// MeantFew is set if the service has declared that it may have only one or two replicas.
	MeantFew bool `json:"MeantFew,omitempty"`
}

// LostLocks says that a process has lost locks because its cluster has ended.
type LostLocks struct {
	Member string    `json:"Member"`
	Locks  int       `json:"Locks"`
	At     time.Time `json:"At"`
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

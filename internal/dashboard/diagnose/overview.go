package diagnose

import "time"

// Level is the severity of a Finding or a Note.
type Level string

const (
	OK   Level = "ok" // used by a Verdict, never by a Finding or Note
	Info Level = "info"
	Warn Level = "warn"
	Bad  Level = "bad"
)

// MaxWaiting limits Overview.Waiting. page.js uses the same number.
const MaxWaiting = 50

// Overview is the response to GET overview. Lists that aren't tagged omitempty are never null.
type Overview struct {
	At    time.Time `json:"at"`
	From  string    `json:"from"` // the serving process
	Group string    `json:"group"`
	// Proven is set if the data comes from a leader that has just confirmed its leadership by
	// committing an entry.
	Proven bool `json:"proven"`
	// Stale is the time at which the fields Now, History, Waiting and Jobs were last known to be
	// accurate. It is zero if a leader confirmed the data. It is also zero if the process has no data
	// for those fields, in which case they are empty.
	Stale      time.Time `json:"stale,omitzero"`
	SessionTTL float64   `json:"session_ttl_s"`
	Verdict    Verdict   `json:"verdict"`
	Findings   []Finding `json:"findings"` // why no locks are granted, then the worst first
	// Gone names the missing processes that an operator must confirm as stopped in order to reform the
	// cluster, or else UnknownHolders.
	Gone    []string `json:"gone,omitempty"`
	Leader  Leader   `json:"leader,omitzero"` // absent without a leader
	Voters  Voters   `json:"voters"`
	Witness Witness  `json:"witness,omitzero"` // absent without a witness
	Now     Totals   `json:"now"`
	History History  `json:"history"`
	// Waiting lists up to MaxWaiting contended keys, without their full queues or their holders'
	// values.
	Waiting []Key `json:"waiting"`
	// WaitingPartial is set if Waiting may be incomplete, because there were too many waiters to scan.
	WaitingPartial bool  `json:"waiting_partial,omitempty"`
	Jobs           []Job `json:"jobs"` // at most 50; jobs with problems come first
	MoreJobs       int   `json:"more_jobs,omitempty"`
	// PauseLasts is a sentence that says which restarts a job's pause survives.
	PauseLasts string   `json:"pause_lasts,omitempty"`
	Members    []Member `json:"members"` // the leader, voters, standbys, then some clients
	Clients    Clients  `json:"clients"`
	Events     []Note   `json:"events"` // the latest first
	// Calls and WorstKeys summarize recent lock calls. They are absent if there is no leader, or if
	// the leader's release doesn't collect call statistics.
	Calls     *Calls     `json:"calls,omitempty"`
	WorstKeys []WorstKey `json:"worst_keys,omitempty"`
	// NoOperator reports that the serving process has no Config.Operator, so it refuses actions.
	NoOperator bool `json:"no_operator,omitempty"`
}

// KnowsLocks reports whether o has data about locks and jobs, even if that data is stale.
func (o Overview) KnowsLocks() bool { return o.Proven || !o.Stale.IsZero() }

// Verdict is the headline. Its level is OK, Warn or Bad.
type Verdict struct {
	Level Level  `json:"level"`
	Text  string `json:"text"`
}

// Finding is one problem. Several findings may have the same ID. Times in the texts are in the
// time zone of Overview.At.
type Finding struct {
	ID    string    `json:"id"`
	Level Level     `json:"level"`
	Since time.Time `json:"since,omitzero"`
	Text  string    `json:"text"`
	Help  string    `json:"help,omitempty"`
	Key   string    `json:"key,omitempty"` // the lock or job key concerned, if any
	// Fence is the fencing token of the grant that the Help text suggests force-unlocking, or 0.
	Fence uint64 `json:"fence,omitempty"`
}

// Forceable reports whether f recommends force-unlocking a lock.
func (f Finding) Forceable() bool { return f.Fence != 0 }

// Leader identifies the Raft leader and its term.
type Leader struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since,omitzero"`
	Term  uint64    `json:"term"`
}

// Voters holds the voter counts: how many there are (All), how many respond (Answering), the quorum
// (Needed) and the target (Wanted). There are fewer than the target if the cluster has dropped a
// dead voter, or has too few processes.
type Voters struct {
	All       int `json:"all"`
	Answering int `json:"answering"`
	Needed    int `json:"needed"`
	Wanted    int `json:"wanted,omitempty"` // absent without a leader
}

// Totals holds the current cluster-wide counts.
type Totals struct {
	Keys     int `json:"keys"`
	Holders  int `json:"holders"`
	Waiters  int `json:"waiters"`
	Sessions int `json:"sessions"`
}

// History holds the data for the dashboard's graphs: up to 180 samples, oldest first. Each value in
// Grants and GaveUp counts the events in one interval of Step seconds.
type History struct {
	Step    int      `json:"step_s"`
	Grants  []uint32 `json:"grants"`
	Waiters []uint32 `json:"waiters"`
	GaveUp  []uint32 `json:"gave_up"`
}

// Roles and states of a Member. The other states are "suspect" and "left".
const (
	Voter   = "voter" // includes the leader
	Standby = "standby"
	Client  = "client"

	Alive  = "alive"
	Failed = "failed"
)

// Member is one process.
type Member struct {
	Name string `json:"name"`
	Addr string `json:"addr"`
	// Zone is the member's zone name. It is only known if a voter or standby in that zone responds.
	Zone  string    `json:"zone,omitempty"`
	Role  string    `json:"role"`
	State string    `json:"state"`
	Since time.Time `json:"since,omitzero"` // when the member entered this state, if known
	// Behind counts the log entries that the member lacks. It is 0 for a client, and nil for a voter
	// or standby whose log the leader has not seen.
	Behind *uint64 `json:"behind"`
}

// Clients counts the processes that don't run Raft.
type Clients struct {
	All   int `json:"all"`
	Alive int `json:"alive"`
}

// Note is an entry in the "Recent events" list.
type Note struct {
	At     time.Time `json:"at"`
	Level  Level     `json:"level"`
	Text   string    `json:"text"`
	Member string    `json:"member,omitempty"`
	// IsFailure is set if the event is that Member has failed.
	IsFailure bool `json:"failure,omitempty"`
}

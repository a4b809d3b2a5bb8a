package diagnose

import "time"

// Level is the severity of a Finding or a Note.
type Level string

const (
	OK   Level = "ok" // only in a Verdict
	Info Level = "info"
	Warn Level = "warn"
	Bad  Level = "bad"
)

// Overview is the response to GET overview. Lists that aren't tagged omitempty are never null.
type Overview struct {
	At    time.Time `json:"at"`
	From  string    `json:"from"` // the serving process
	Group string    `json:"group"`
	// Proven reports whether the data is from a leader that has just committed an entry.
	Proven bool `json:"proven"`
	// Stale is set if Proven is false. It is the time at which Now, History, Waiting and Jobs were
	// last known to be true. It is zero if the process has no such data; those fields are then empty.
	Stale      time.Time `json:"stale,omitzero"`
	SessionTTL float64   `json:"session_ttl_s"`
	Verdict    Verdict   `json:"verdict"`
	Findings   []Finding `json:"findings"`        // the worst first
	Gone       []string  `json:"gone,omitempty"`  // the names in the "gone" finding
	Leader     Leader    `json:"leader,omitzero"` // absent without a leader
	Voters     Voters    `json:"voters"`
	Witness    Witness   `json:"witness,omitzero"` // absent without a witness
	Now        Totals    `json:"now"`
	History    History   `json:"history"`
	Waiting    []Key     `json:"waiting"` // without Queue and values
	// WaitingPartial reports whether the leader stopped before it had looked at all waiters.
	WaitingPartial bool     `json:"waiting_partial,omitempty"`
	Jobs           []Job    `json:"jobs"` // at most 50, those with a problem first
	MoreJobs       int      `json:"more_jobs,omitempty"`
	Members        []Member `json:"members"` // the leader, voters, standbys, then some clients
	Clients        Clients  `json:"clients"`
	Events         []Note   `json:"events"` // the latest first
	// Calls and WorstKeys are absent without a leader, or if its release does not count calls.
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
	Key   string    `json:"key,omitempty"`   // as Key.Key or Job.Key
	Fence uint64    `json:"fence,omitempty"` // the grant that Help suggests force-unlocking
}

// Forceable reports whether f recommends force-unlocking a lock.
func (f Finding) Forceable() bool { return f.Fence != 0 }

// Leader describes a leadership term.
type Leader struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since,omitzero"`
	Term  uint64    `json:"term"`
}

// Voters counts the voters. Needed is the quorum. All is less than Wanted if the cluster has
// dropped a dead voter, or has too few processes.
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

// History holds up to 180 samples, oldest first. Grants and GaveUp count the events during each
// step.
type History struct {
	Step    int      `json:"step_s"`
	Grants  []uint32 `json:"grants"`
	Waiters []uint32 `json:"waiters"`
	GaveUp  []uint32 `json:"gave_up"`
}

// Roles and states of a Member. The other states are "suspect" and "left".
const (
	Voter   = "voter" // also the leader
	Standby = "standby"
	Client  = "client"

	Alive  = "alive"
	Failed = "failed"
)

// Member is one process.
type Member struct {
	Name  string    `json:"name"`
	Addr  string    `json:"addr"`
	Zone  string    `json:"zone,omitempty"` // known if a voter or standby in it responds
	Role  string    `json:"role"`
	State string    `json:"state"`
	Since time.Time `json:"since,omitzero"` // when State began, if that is known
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
}

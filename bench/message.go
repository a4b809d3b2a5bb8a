package main

import (
	"time"
)

// Commands from the parent to a member. Each command gets one answer.
const (
	doJoin          = "join"    // join the cluster
	doFirst         = "first"   // join and take the first lock; Took covers both
	doSwarm         = "swarm"   // simulate many members in this process
	doAwait         = "await"   // wait until all members of the process meet Await; returns Took
	doStatus        = "status"  // return State
	doPair          = "pair"    // lock and unlock Key; Took is the slowest member's Lock
	doLoad          = "load"    // run Load
	doSpin          = "spin"    // compute for the duration of Load; Took is the scheduling delay
	doPersist       = "persist" // lock Key for the duration of Load; Index counts the grants
	doLowerPriority = "behind"  // lower the priority of the process
	doHold          = "hold"    // lock Load.Pairs keys and keep them
	doFree          = "free"    // release the locks of doHold
	doLeave         = "leave"   // stop gracefully within stopTimeout, and return Took
	doLost          = "lost"    // return Lost, the number of lost locks of doHold
	doIndex         = "index"   // return Index, the number of log entries
	doUsage         = "usage"   // return Usage
	doProfile       = "profile" // start profiling to File
	doWrite         = "write"   // stop profiling and write the profiles
	doQueue         = "queue"   // let callers wait for Key
	doServeBare     = "serve"   // start Bare
	doCallBare      = "bare"    // run Load with one caller of the leader at Bare.Bind
)

// command is one line of JSON to a member.
type command struct {
	ID      uint64        `json:"id"`
	Do      string        `json:"do"`
	Join    *join         `json:"join,omitempty"`
	Swarm   *swarm        `json:"swarm,omitempty"`
	Await   *await        `json:"await,omitempty"`
	Bare    *bare         `json:"bare,omitempty"`
	Key     string        `json:"key,omitempty"`
	Load    *load         `json:"load,omitempty"`
	File    string        `json:"file,omitempty"`
	Collect bool          `json:"collect,omitempty"` // collect garbage before doUsage
	Timeout time.Duration `json:"timeout"`
}

// join is the configuration of a member.
type join struct {
	Name    string   `json:"name,omitempty"`
	Bind    string   `json:"bind"`
	Peers   []string `json:"peers,omitempty"`
	Expect  int      `json:"expect,omitempty"`
	Dir     string   `json:"dir,omitempty"`
	Secret  string   `json:"secret,omitempty"`
	Witness string   `json:"witness,omitempty"`
	NoVote  bool     `json:"no_vote,omitempty"`
}

// swarm lists the members that one process simulates. AtOnce of them join concurrently.
type swarm struct {
	Joins  []join `json:"joins"`
	AtOnce int    `json:"at_once"`
}

// await is a condition on a member's status. The member can take locks and its leader is not Not.
// It sees at least Least live members, and exactly Alive unless Alive is 0.
type await struct {
	Alive int    `json:"alive,omitempty"`
	Least int    `json:"least,omitempty"`
	Not   string `json:"not,omitempty"`

	Pause time.Duration `json:"pause"` // polling interval; there is no event to wait for
}

// load describes callers that each lock their own keys, for a duration or for a number of pairs of
// Lock and Unlock.
type load struct {
	Callers int           `json:"callers"`
	Warm    time.Duration `json:"warm,omitempty"`
	Measure time.Duration `json:"measure,omitempty"`
	Pairs   int           `json:"pairs,omitempty"`  // replaces Warm and Measure
	Kind    int           `json:"kind,omitempty"`   // index into kinds
	Value   int           `json:"value,omitempty"`  // value size in bytes; only with Pairs
	Prefix  string        `json:"prefix,omitempty"` // key prefix
	Async   bool          `json:"async,omitempty"`  // use AsyncUnlock

	Accounts int `json:"accounts,omitempty"` // if not 0, callers lock random keys out of this many
	Keys     int `json:"keys,omitempty"`     // keys per lock; 1 or 2 with Accounts; 0: as in Kind
}

// answer is one line of JSON from a member.
type answer struct {
	ID    uint64        `json:"id"`
	Error string        `json:"error,omitempty"`
	Took  time.Duration `json:"took,omitempty"`
	State *state        `json:"state,omitempty"`
	Lost  int           `json:"lost,omitempty"`
	Index uint64        `json:"index,omitempty"`
	Load  *rate         `json:"load,omitempty"`
	Usage *usage        `json:"usage,omitempty"`
}

// state is a member's view of its cluster.
type state struct {
	Ready  bool   `json:"ready"`
	Leader string `json:"leader"`
	Voters int    `json:"voters"` // live voters
	Alive  int    `json:"alive"`  // live members
	Voter  bool
	Client bool `json:"client"` // the member does not run Raft
}

// rate is the result of a load.
type rate struct {
	PerSecond float64       `json:"per_second"` // pairs
	P50       time.Duration `json:"p50"`        // latency of Lock
	P99       time.Duration `json:"p99"`
	Longest   time.Duration `json:"longest"` // longest Lock that ended after the warm-up
}

// usage is the resource usage of a process.
type usage struct {
	CPU        time.Duration `json:"cpu"`      // since process start; 0 if not measured
	Resident   int64         `json:"resident"` // bytes; 0 if not measured
	Heap       int64         `json:"heap"`     // bytes in use
	Goroutines int           `json:"goroutines"`
	// Streamed counts the bytes read and written since process start, or is 0 if not measured. This is
	// TCP traffic, because the program writes nothing else.
	Streamed int64 `json:"streamed"`
}

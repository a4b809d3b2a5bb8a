package main

import (
	"time"
)

// Commands from the parent to a member. Each command gets one answer.
const (
	doJoin    = "join"    // join the cluster
	doStatus  = "status"  // return State
	doPair    = "pair"    // lock and unlock Key
	doLoad    = "load"    // run Load
	doSpin    = "spin"    // compute for the duration of Load; return Delay, the scheduling delay
	doPersist = "persist" // lock Key for the duration of Load; return Grants and Load
	doHold    = "hold"    // lock Load.Pairs keys and keep them
	doFree    = "free"    // release the locks of doHold
	doLost    = "lost"    // return Lost, the number of lost locks of doHold
	doUsage   = "usage"   // return Usage
	doQueue   = "queue"   // let callers wait for Key
)

// command is one line of JSON to a member.
type command struct {
	ID      uint64        `json:"id"`
	Do      string        `json:"do"`
	Join    *join         `json:"join,omitempty"`
	Key     string        `json:"key,omitempty"`
	Load    *load         `json:"load,omitempty"`
	Collect bool          `json:"collect,omitempty"` // collect garbage before doUsage
	Timeout time.Duration `json:"timeout"`
}

// join is the configuration of a member.
type join struct {
	Name   string   `json:"name,omitempty"`
	Bind   string   `json:"bind"`
	Peers  []string `json:"peers,omitempty"`
	Dir    string   `json:"dir,omitempty"`
	Secret string   `json:"secret,omitempty"`
	NoVote bool     `json:"no_vote,omitempty"`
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
	Prefix  string        `json:"prefix,omitempty"` // key prefix; only for doHold

	Accounts int `json:"accounts,omitempty"` // if not 0, callers lock random keys out of this many
	Keys     int `json:"keys,omitempty"`     // keys per lock, 1 or 2; only with Accounts
}

// answer is one line of JSON from a member.
type answer struct {
	ID     uint64        `json:"id"`
	Error  string        `json:"error,omitempty"`
	Delay  time.Duration `json:"delay,omitempty"`
	State  *state        `json:"state,omitempty"`
	Lost   int           `json:"lost,omitempty"`
	Grants uint64        `json:"grants,omitempty"`
	Load   *rate         `json:"load,omitempty"`
	Usage  *usage        `json:"usage,omitempty"`
}

// state is a member's view of its cluster.
type state struct {
	Ready  bool   `json:"ready"`
	Leader string `json:"leader"`
	Voters int    `json:"voters"` // live voters
}

// rate is the result of a load.
type rate struct {
	PerSecond float64       `json:"per_second"` // pairs
	P50       time.Duration `json:"p50"`        // latency of Lock
	P99       time.Duration `json:"p99"`
	Longest   time.Duration `json:"longest"` // longest Lock that ended after the warm-up
}

// usage is the memory usage of a process.
type usage struct {
	Resident int64 `json:"resident"` // bytes; 0 if not measured
	Heap     int64 `json:"heap"`     // bytes in use
}

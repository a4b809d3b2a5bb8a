package main

import (
	"time"
)

// Commands from the parent to a member. Each command gets one answer.
const (
	doJoin    = "join"    // join the cluster
	doStatus  = "status"  // return State
	doPair    = "pair"    // lock and unlock Key
	doSpin    = "spin"    // compute for the duration of Load; return Delay, the scheduling delay
	doPersist = "persist" // lock Key for the duration of Load; return Grants and Waits
	doHold    = "hold"    // lock Load.Keys keys and keep them
	doLost    = "lost"    // return Lost, the number of lost locks of doHold
	doHeap    = "heap"    // return Heap
)

// command is one line of JSON to a member.
type command struct {
	ID      uint64        `json:"id"`
	Do      string        `json:"do"`
	Join    *join         `json:"join,omitempty"`
	Key     string        `json:"key,omitempty"`
	Load    *load         `json:"load,omitempty"`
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

// load has the size of the work of doSpin, doPersist and doHold.
type load struct {
	Callers int           `json:"callers"`           // goroutines
	Measure time.Duration `json:"measure,omitempty"` // duration of doSpin and doPersist
	Keys    int           `json:"keys,omitempty"`    // number of keys of doHold
	Prefix  string        `json:"prefix,omitempty"`  // prefix of those keys
}

// answer is one line of JSON from a member.
type answer struct {
	ID     uint64        `json:"id"`
	Error  string        `json:"error,omitempty"`
	Delay  time.Duration `json:"delay,omitempty"`
	State  *state        `json:"state,omitempty"`
	Lost   int           `json:"lost,omitempty"`
	Grants uint64        `json:"grants,omitempty"`
	Waits  *waits        `json:"waits,omitempty"`
	Heap   int64         `json:"heap,omitempty"` // bytes in use
}

// state is a member's view of its cluster.
type state struct {
	Ready  bool   `json:"ready"`
	Leader string `json:"leader"`
	Voters int    `json:"voters"` // live voters
}

// waits says how long the calls of Lock took.
type waits struct {
	Median  time.Duration `json:"median"`
	Longest time.Duration `json:"longest"`
}

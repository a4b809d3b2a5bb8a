// Package raftfsm is the lock table of a cluster: a deterministic state machine that turns
// committed log entries into grants. It uses no clock, I/O, goroutine or randomness, so all
// replicas that apply the same entries reach the same state.
//
// An entry comes in through [FSM] (raft.go). apply.go dispatches its commands (command.go), and
// requests.go applies the lock operations among them. The output is a [Result]. The data is defined
// in state.go and records.go. Other goroutines read it through an immutable [View].
//
// You can read this package to see how locks are decided. Its API stays compatible from release
// 0dc3aab on. To take locks, import package distlock.
package raftfsm

// Package replica runs hashicorp/raft in this process. A lock is safe only if Raft never loses a
// committed entry, and a library must not crash its application. Raft breaks both rules in rare
// cases, and this package corrects it from the outside, without a fork.
//
// A [Replica] is one server of one Raft group. [Start] puts these layers around Raft:
//
//	network:   pacedTransport, transport, currentTermOnly, validator, durableTransport,
//	           pools, Streams
//	log:       lateEntryFilter, configurations, store.CacheRecent, throttledLog, parallelLog,
//	           failStop, store.Store
//	snapshots: configurations, failStop, the snapshots of package store
//	state:     failStop, measuredFSM, raftfsm.FSM
//
// # Faults of Raft
//
// Each file begins with the fault and its repair. A hazard is a row of
// docs/contributing/hazards.md, which names the tests. Check each file against Raft's source before
// an upgrade.
//
//	backoff.go        a follower that returns gets no entries for seconds
//	badrequests.go    one invalid request panics the process
//	compaction.go     the log is bounded in entries, not in bytes
//	configindex.go    membership changes are not checked
//	deadstreams.go    pooled streams are never checked or closed
//	deposedleader.go  a deposed leader sends its successor's entries (raft #119)
//	failstop*.go      a failing disk panics the process; a lost snapshot is skipped
//	falselengths.go   the decoder allocates any length that a peer declares
//	heartbeatrace.go  a heartbeat raises the term outside the main loop (raft #695)
//	knownentries.go   a snapshot within the log deletes acknowledged entries (raft #697)
//	lateentries.go    an entry is appended in a later term than it was proposed in
//	lostfutures.go    a future is never answered after a shutdown
//	panics.go         a panic on one of Raft's goroutines ends the process
//	refusedvotes.go   voters refuse the only candidate that can win
//	removedvoter.go   a removed voter blocks the election (raft #635)
//	serialwrite.go    a commit waits for two disk writes in a row
//	snapshotrace.go   two snapshots overlap, and the older one wins (raft #248)
//	timeouts.go       fixed timeouts elect no leader on a busy machine
//
// One repair needs an atomic write, so it is in package store: a vote that is cut short (raft
// #661).
//
// # Time
//
// The replica keeps the time, and Raft's own timeouts are only a fallback (timeouts.go).
// Heartbeats are 200 ms apart and carry no commit index; an idle leader repeats that index every
// 250 to 500 ms. A follower suspects its leader after 500 ms of silence (campaign.go), and a leader
// resigns after 1 s. Both times grow with the lag of the process. A founder or a sole voter does
// not wait ([Replica.CampaignNow]), and neither does a follower whose leader's process is gone
// ([Replica.SuspectGone]).
//
// Three files only save time: rank.go orders the campaigns, warmstreams.go opens their streams
// beforehand, and standbys.go paces the requests to a standby, so that many entries share one.
// memory.go throttles the reading and applying of entries, so that the garbage collector keeps up.
//
// # Several groups
//
// The package has no global state. Two replicas with their own directories and [Streams] can share
// one port, as in TestTwoGroupsShareOnePort.
package replica

package protocol

import (
	"cmp"
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/wire"
)

// Process identifies a process during the first start.
type Process struct {
	Server   wire.UUID // its Raft identity
	Instance wire.UUID // identifies this run of the process
	Name     string
	MayVote  bool
}

// compare orders processes by their names, and by their instances if the names are equal.
func (p Process) compare(q Process) int {
	return cmp.Or(cmp.Compare(p.Name, q.Name), slices.Compare(p.Instance[:], q.Instance[:]))
}

func (p Process) before(q Process) bool { return p.compare(q) < 0 }

// Member is a process as gossip reports it.
type Member struct {
	Process
	Alive   bool
	Cluster wire.UUID // the peer's Machine.Cluster; zero if it knows no cluster
	Open    bool      // the peer's Machine.Open, learned from the cluster's log or leader
	Leads   bool      // the peer leads Cluster's Raft group
	Memory  bool      // the peer has no DataDir
}

// Input is something that has happened to a Machine.
type Input interface{ input() }

type (
	// Tick signals that time has passed. Send one every TickEvery until Machine.Open is true.
	Tick struct{}

	// View is gossip's current list of members. It may include this process.
	View struct {
		Members    []Member
		Unanswered bool // some listed address has not answered that it knows no cluster
		Blocked    bool // another cluster may run: the roll call has not passed, or a witness decides
		// EndedCleanly says that the witness has recorded the end of the last cluster. The next one then
		// needs only the roll call, and not Expect processes.
		EndedCleanly bool
	}

	// Received is a message from another process. From comes from the connection's Hello.
	Received struct {
		From    Process
		Message wire.Bootstrap
	}

	// SendFailed reports that a Send to Instance failed.
	SendFailed struct{ Instance wire.UUID }

	// RaftStatus is the status of Cluster's Raft group. It comes from the local Raft, or from the
	// leader if Raft does not run here. Send it whenever a field may have changed.
	RaftStatus struct {
		Cluster     wire.UUID
		Leader      bool // there is a leader
		Leading     bool // this process leads and has applied all entries of earlier terms
		Initialized bool // InitCluster is applied
		Open        bool // the opening of the cluster is committed
		Confirmed   bool // this server's confirmation is committed
		Ended       bool // the end of the cluster is committed: it will never open
		Memory      bool // a member has said that the voters have no DataDir
	}

	// Confirmed answers ConfirmFounder: the confirmation is committed.
	Confirmed struct {
		Cluster wire.UUID
		Open    bool
	}

	// ClusterEnded reports that Cluster has ended, so that a member must give it up.
	ClusterEnded struct {
		Cluster wire.UUID
		Reason  giveup.Reason
		// Expect, if not 0, replaces a greater Config.Expect until the next cluster has opened. Only
		// Reform sets it.
		Expect int
		// Durable means that processes with a DataDir bootstrap the next cluster, even if they are fewer.
		Durable bool
		// NextCluster, if not zero, is the cluster that this process has swapped into the witness, and
		// now founds alone (found.go). Cluster is then zero if the process belongs to none.
		NextCluster wire.UUID
		// NextServer is the new Raft ID of this process in NextCluster. The record has it already.
		NextServer wire.UUID
	}

	// Stopped answers a StopRaft without Wipe, after the local Raft has stopped. Empty means that
	// there is no snapshot and no log entry, except for a configuration that this process bootstrapped
	// itself. Empty is also true if Raft was not running.
	Stopped struct {
		Cluster wire.UUID
		Empty   bool
	}
)

func (Tick) input()         {}
func (View) input()         {}
func (Received) input()     {}
func (SendFailed) input()   {}
func (RaftStatus) input()   {}
func (Confirmed) input()    {}
func (ClusterEnded) input() {}
func (Stopped) input()      {}

// Action is an output of a Machine. The caller must complete each action before it starts the next.
type Action interface{ action() }

type (
	// EndSession ends this process's session and closes Done of all its locks. It precedes the Save
	// that changes the server ID, because from then on other members treat this process as a new one.
	EndSession struct{}

	// Save stores Saved, durably if there is a DataDir. Later actions must wait until it is stored. If
	// saving fails, the process must stop.
	Save struct{ Saved Saved }

	// Send sends Message to the instance To. The message may be lost.
	Send struct {
		To      wire.UUID
		Message wire.Bootstrap
	}

	// StartRaft runs Raft for Cluster. From then on the process accepts only that cluster's streams.
	// If Bootstrap is set and the log has no state, Raft is first bootstrapped with Voters. Otherwise
	// Raft starts with the existing log, which may be empty.
	StartRaft struct {
		Cluster   wire.UUID
		Voters    []wire.UUID
		Bootstrap bool
	}

	// StopRaft stops Raft for Cluster if it runs. With Wipe, it also removes the log, votes and
	// snapshots, and closes the cluster's sessions. Without Wipe, the log stays, even in memory,
	// because the same server may start again; the caller then answers with Stopped.
	StopRaft struct {
		Cluster wire.UUID
		Wipe    bool
	}

	// InitCluster makes this process, the leader, propose the InitCluster command for Spec. It is
	// repeated until RaftStatus.Initialized is true.
	InitCluster struct{ Spec wire.ClusterSpec }

	// ConfirmFounder asks Cluster's leader to commit this server's confirmation. It is repeated until
	// RaftStatus or Confirmed reports the commit.
	ConfirmFounder struct{ Cluster wire.UUID }

	// CommitEnd makes this process, the leader of the unopened Cluster, propose a command after which
	// Cluster can never open. A caller without such a command ignores the action.
	CommitEnd struct{ Cluster wire.UUID }

	// Join reports that this process now belongs to Cluster, as a new or returning member. The leader
	// decides whether to add it to the Raft configuration, unless the local log already lists it.
	// Renounced, if not zero, is this process's previous server ID, which will never act again.
	Join struct {
		Cluster   wire.UUID
		Renounced wire.UUID
	}

	// Log is a message for the application's logger.
	Log struct {
		Text string
		Warn bool
	}

	// WarnOfWait asks for a warning in the log, because the cluster has long had no leader.
	WarnOfWait struct{ Wait Wait }
)

func (EndSession) action()     {}
func (Save) action()           {}
func (Send) action()           {}
func (StartRaft) action()      {}
func (StopRaft) action()       {}
func (InitCluster) action()    {}
func (ConfirmFounder) action() {}
func (CommitEnd) action()      {}
func (Join) action()           {}
func (Log) action()            {}
func (WarnOfWait) action()     {}

package rules

import "github.com/godistlock/distlock/internal/wire"

// Target is where a probe goes.
type Target struct {
	Addr   string    // "" if it is not known
	Server wire.UUID // unless it is zero, only this server accepts
}

// Answer is the result of a probe. It says who is at an address.
type Answer struct {
	Addr    string
	Outcome Outcome
	Welcome wire.Welcome // zero unless Replied is true
	Direct  bool         // a refusal shows that no NAT or proxy lies before the process
	Detail  string       // why the process has refused, for an operator

	// Each of these is zero unless the probe has asked for it, and the Outcome is Accepted.
	Leader    wire.LeaderReply
	Statement Statement
}

// Statement is what a process says about itself to a candidate for a takeover.
type Statement struct {
	Server  wire.UUID
	Cluster wire.UUID
	Proof   wire.Proof // where the process runs; zero from an earlier release
	Runs    bool       // Cluster has a leader, or the process could lead it with a lease
	IsLed   bool       // the process has a link to a leader of Cluster
}

// Outcome says how a probe has ended.
type Outcome uint8

// The outcomes.
const (
	NotYet Outcome = iota // the probe has not ended

	// A process of this library has replied.

	Accepted    // the responder has accepted the stream
	Declined    // the responder is not the wanted server, or is not in the caller's cluster
	OtherGroup  // the responder has another Group
	OneSidedTLS // only one of the two processes has a Secret or TLS
	Refused     // any other refusal, as for the protocol version or too many connections

	// The machine has accepted the connection, but nothing has identified itself.

	OtherSecret  // the other side has another Secret or certificate
	OtherProgram // the other side speaks another protocol
	Hangs        // the other side sends nothing
	Disconnects  // the other side closes the connection

	// There was no connection.

	NothingListens // the machine refuses the connection
	TimedOut       // the machine does not answer
	NoRoute        // the network reports an error
	NoFiles        // this process has no file descriptor left
	LookupFailed   // the address is not known
)

// Replied reports whether a process of this library has sent a Welcome, even one that refuses.
func (a Answer) Replied() bool { return a.Outcome >= Accepted && a.Outcome <= Refused }

// Identified reports whether a process of this group has said which cluster it belongs to.
func (a Answer) Identified() bool { return a.Outcome == Accepted || a.Outcome == Declined }

// MissesTarget reports whether the address leads nowhere, or to something else than the wanted
// server. A connection that hangs or ends does not count, because the server may only be busy.
func (a Answer) MissesTarget() bool {
	switch a.Outcome {
	case Declined, OtherGroup, OtherProgram, NothingListens, TimedOut, NoRoute:
		return true
	}
	return false
}

// Process returns the Welcome if the process has identified itself, and otherwise zero.
func (a Answer) Process() wire.Welcome {
	if !a.Identified() {
		return wire.Welcome{}
	}
	return a.Welcome
}

// ReportsEnd reports whether the process says that the cluster of the caller has ended.
func (a Answer) ReportsEnd() bool { return a.Welcome.Refusal == wire.RefusedClusterEnded }

// LeadsOpenCluster reports whether the process leads a cluster that has opened and not ended.
func (a Answer) LeadsOpenCluster() bool { return a.Leader.Leads && a.Leader.Open && !a.Leader.Ended }

// Referral returns the address of the leader that a follower names, or "". That may be out of date,
// so only the leader's own answer counts.
func (a Answer) Referral() string {
	if a.Leader.Leads {
		return ""
	}
	return a.Leader.Addr
}

// IsFrom reports whether this instance has replied, even with a refusal.
func (a Answer) IsFrom(instance wire.UUID) bool { return a.Replied() && a.Welcome.Instance == instance }

// ShowsDuplicate reports whether another instance than own acts as server.
func (a Answer) ShowsDuplicate(server, own wire.UUID) bool {
	return a.Outcome == Accepted && a.Welcome.Server == server && a.Welcome.Instance != own
}

package rules

import "github.com/godistlock/distlock/internal/wire"

// Silence does not prove that a server has stopped, and neither does a closed port, because a
// firewall can cause both. This file says which answers do, and whether the voters that are left
// can be a majority. There are two kinds of proof of death, and the weaker one allows less.
//
// By the address (Server.Judge): another server with the same name answers at the old address. Only
// a member of the same cluster may use this, because for others the name and the address may belong
// to another network. It allows only giving up the cluster. A mistake then costs locks, but gives
// no second holder, because the next cluster still needs the roll call or the witness. The goodbye
// of a server that leaves counts like this kind.
//
// By the kernel (wire.Proof): in the same boot, a later process has the same port in the same
// network namespace, or the same DataDir. Any process may use this, also from the record of the
// witness. It also allows skipping the wait for a session or for a lease, where a mistake would
// give a lock two holders. The mark that a leaving server writes into the record counts like this
// kind.
//
// For example, systemd and a container of a pod keep the network namespace in a restart, so both
// proofs work. Docker and ECS make a new one, unless they use the host's network. If most voters
// restart there with their names and addresses, their memory cluster ends. Without a witness, the
// roll call then passes at once. With one, the takeover waits for the WitnessTimeout, or for the
// termination reports of a platform.

// Liveness is what a probe proves about a server of a cluster.
type Liveness uint8

// The kinds of liveness.
const (
	Unproven Liveness = iota // the server is silent, so it may be dead or behind a partition
	Running                  // the server answers, and still belongs to the cluster
	Gone                     // the server has stopped, or has given up the cluster
	Replaced                 // a new server with the same name answers at the address
)

// Server is a server of a cluster that is probed.
type Server struct {
	ID   wire.UUID
	Name string
	// ReportedGone means that a goodbye, the record or the platform says that the server has ended.
	ReportedGone bool

	// Gossip says these.
	Alive, MayVote, Standby, Durable bool
}

// Judge returns what a, the answer at the address of s, proves about s.
//
// If another server with the same name answers, s has stopped or has taken a new server ID, because
// two processes cannot have one port. That does not hold behind a NAT or a proxy, where one address
// may lead to several processes; mapped reports that case. A goodbye counts only if s does not
// answer, because another process may have reported it by mistake.
func (s Server) Judge(a Answer) (l Liveness, mapped bool) {
	sameServer := a.Replied() && a.Welcome.Server == s.ID
	sameName := a.Outcome == Declined && a.Welcome.Name == s.Name
	switch {
	case a.Outcome == Accepted, sameServer && !a.ReportsEnd():
		return Running, false
	case sameServer:
		return Gone, false
	case sameName && a.Direct:
		return Replaced, false
	case s.ReportedGone:
		return Gone, sameName
	}
	return Unproven, sameName
}

// VoterCount sums up the probes of the voters of a cluster.
type VoterCount struct {
	All      int  // 0 if no voter is known
	Running  int  // including this process, if it votes
	Unproven int  // voters that do not answer, and may still run
	Durable  bool // at least one voter has a DataDir
}

func (v VoterCount) majority() int { return v.All/2 + 1 }

// MajorityRuns reports whether a majority of the voters still runs in the cluster.
func (v VoterCount) MajorityRuns() bool { return v.Running >= v.majority() }

// MajorityGone reports whether the cluster lacks a majority even if all silent voters run.
func (v VoterCount) MajorityGone() bool { return v.Running+v.Unproven < v.majority() }

// MayStillGrant reports whether the cluster is durable and may still grant locks, whatever another
// cluster reports. inUse says that a member has had a leader within the last SessionTTL. The report
// may be wrong then, because an operator may have called Reform in a minority partition.
func (v VoterCount) MayStillGrant(inUse bool) bool { return v.Durable && !v.MajorityGone() && inUse }

// LeavesRecoveryToVoters reports whether a process that is not doing a Reform stops its survey. A
// client stops if a voter answers, because the voters know better who votes.
func (v VoterCount) LeavesRecoveryToVoters(runsRaft bool) bool {
	return v.All == 0 || v.Running > 0 && !runsRaft
}

// Objection says why a member does not believe that its cluster has ended.
type Objection uint8

// The objections.
const (
	NoObjection     Objection = iota
	MajorityAnswers           // most voters answer this process
	LocksMayBeHeld            // see MayStillGrant
)

// CheckReport decides whether a member believes another process that says that their cluster has
// ended (giveup.EndReported). v comes from the member's own probes, so that one mistaken process
// cannot end a cluster. fromMember says that the reporter still belongs to the cluster, as it does
// during Reform.
func (v VoterCount) CheckReport(fromMember, inUse bool) Objection {
	switch {
	case v.MajorityRuns():
		return MajorityAnswers
	case !fromMember && v.MayStillGrant(inUse):
		return LocksMayBeHeld
	}
	return NoObjection
}

package rules

import "github.com/godistlock/distlock/internal/wire"

// A roll call must account for every seed address, but a large fleet can't dial them all every
// second. This file combines probe results with gossip and the leader's existing connections, and
// determines which addresses still need a probe. roll.go evaluates the result.

// RollCall holds everything that a process knows about its seed addresses.
type RollCall struct {
	Cluster, Instance wire.UUID // this process's IDs; Cluster may be zero
	Voters            int
	HasWitness        bool
	HasList           bool // Peers or Discover is set
	AfterShutdown     bool // the witness record shows a clean shutdown
	ReformConfirmed   bool

	Fresh         bool     // the seed list was resolved after this roll call began
	FailedLookups []string // one error for each lookup that may have omitted processes
	Unresolved    bool     // see Roll.Unresolved
	LookupError   error    // the last seed lookup's error, or nil

	Addresses []Address
	Connected map[wire.UUID]bool // the instances that are connected to this leader
	Ended     map[wire.UUID]bool // the responders' clusters that are known to have terminated
}

// Address is a seed address, or the address of another cluster's member.
type Address struct {
	Addr      string
	Listed    bool
	Own       bool        // Addr leads to this process
	Announced bool        // Addr is this process's advertised address
	Answer    ProbeResult // the result of the last finished probe
	Gossip    Gossip
}

// Gossip is what gossip knows about the process at an address. It is zero if gossip knows of none.
type Gossip struct {
	Known                     bool
	Instance, Server, Cluster wire.UUID
	Open                      bool // Cluster has formed
	OmitsSelf                 bool // the process at the address isn't in its own seed list
}

// Evaluate returns the roll call's result, and the addresses that must be probed because gossip and
// existing connections don't show what runs there.
func (c RollCall) Evaluate() (roll Roll, needProbe []string) {
	roll = Roll{
		Fresh: c.Fresh, Unresolved: c.Unresolved, ReformConfirmed: c.ReformConfirmed, LookupError: c.LookupError,
		Voters: c.Voters, HasWitness: c.HasWitness, AfterShutdown: c.AfterShutdown,
	}
	for _, text := range c.FailedLookups {
		roll.Entries = append(roll.Entries, Entry{State: Unclear, Answer: ProbeResult{Outcome: LookupFailed, Detail: text}})
	}
	listsOmitOwners := false
	for _, a := range c.Addresses {
		if a.Own || a.Answer.Process().Instance == c.Instance {
			roll.Listed = true
			if !a.Announced {
				roll.Alias = a.Addr
			}
			continue
		}
		e, needsProbe := c.entryOf(a)
		if needsProbe {
			needProbe = append(needProbe, a.Addr)
		}
		if a.Listed {
			roll.Entries = append(roll.Entries, e)
			listsOmitOwners = listsOmitOwners || a.Gossip.OmitsSelf
		}
		if p := e.Answer.Process(); c.isOtherCluster(p.Cluster) && !c.Connected[p.Instance] {
			roll.Others = append(roll.Others, e)
		}
	}
	// If both this process and some seed are missing from their own seed lists, each process is
	// probably configured to list only the others. Assume then that the others list us.
	roll.Assumed = !roll.Listed && listsOmitOwners
	roll.EmptyList = c.HasList && !c.AfterShutdown && !roll.Listed && len(roll.Entries) == 0
	return roll, needProbe
}

// entryOf returns the roll call's result for another process's address, and whether that address
// must be probed.
func (c RollCall) entryOf(a Address) (e Entry, needsProbe bool) {
	e = Entry{Addr: a.Addr, State: c.stateAt(a), Answer: a.Answer}
	ownMember := Entry{Addr: a.Addr, State: Present, Answer: ProbeResult{Outcome: Accepted, Welcome: wire.Welcome{Server: a.Gossip.Server}}}
	inOwnCluster := a.Gossip.Known && a.Gossip.Cluster == c.Cluster
	switch {
	case inOwnCluster && (c.Cluster.IsZero() || c.Connected[a.Gossip.Instance]):
		return ownMember, false
	// The responder is connected to this leader now, so it has joined our cluster since the probe.
	case c.Connected[a.Answer.Process().Instance]:
		e.State = Present
		return e, false
	// No process responded, but gossip shows a member of our cluster at this address. Other members
	// may be able to reach it even though we can't, so count it as present, but keep probing.
	case inOwnCluster && e.State > Foreign:
		return ownMember, true
	}
	return e, true
}

// stateAt classifies the result of the last probe of an address.
func (c RollCall) stateAt(a Address) AddressState {
	switch a.Answer.Outcome {
	case Accepted, Declined:
		if c.isForeign(a.Answer.Welcome, a.Gossip) {
			return Foreign
		}
		return Present
	// The responder has our secret and is in our list, so it may be this service under another name.
	// That holds even if it has no cluster, because it may be about to take over. Our own takeover
	// doesn't wait for it, because the record shows that our name is an established one.
	case OtherGroup:
		if c.AfterShutdown {
			return Present
		}
	case NothingListens:
		return Closed
	case NotYet:
		return Pending
	case TimedOut, NoRoute:
		return Off
	}
	return Unclear
}

// isForeign reports whether the responder belongs to another cluster that may be granting locks.
//
// A process without a cluster ignores clusters that are still forming, because it will either join
// such a cluster or carry on after that cluster fails (see package protocol). A leader doesn't
// ignore them, because the responder may simply not have heard yet that its cluster has formed.
func (c RollCall) isForeign(w wire.Welcome, g Gossip) bool {
	knownAsUnopened := g.Instance == w.Instance && g.Cluster == w.Cluster && !g.Open
	if c.Cluster.IsZero() && knownAsUnopened {
		return false
	}
	return c.isOtherCluster(w.Cluster) && !c.Ended[w.Cluster]
}

func (c RollCall) isOtherCluster(id wire.UUID) bool { return !id.IsZero() && id != c.Cluster }

package rules

import "github.com/godistlock/distlock/internal/wire"

// A roll call must account for every listed address, but a large fleet cannot dial them all each
// second. This file combines probes with gossip and the leader's connections, and says which
// addresses still need a probe. roll.go judges the result.

// leastExpect is the default of Config.Expect for a process with Peers and without a witness.
const leastExpect = 3

// RollCall is a snapshot of all that a process knows about the listed addresses.
type RollCall struct {
	Cluster, Instance wire.UUID // of this process; Cluster may be zero
	Expect, Voters    int
	HasWitness        bool
	IsFirstStart      bool // there are a witness and Peers, and the record shows no clean end
	ReformConfirmed   bool

	Fresh         bool     // the addresses were looked up for this roll call
	FixedAddrs    int      // the number of fixed addresses, in all address families
	FailedLookups []string // the error of each lookup that has never worked
	LookupError   error    // of the last lookup

	Addresses []Address
	Connected map[wire.UUID]bool // the instances that have a connection to this leader
	Ended     map[wire.UUID]bool // those clusters in the answers that are known to have ended
}

// Address is a listed address, or that of a member of another cluster.
type Address struct {
	Addr          string
	Listed, Fixed bool
	Own           bool   // Addr leads to this process
	Announced     bool   // this process tells the others to reach it there
	Answer        Answer // of the last probe that has ended
	Gossip        Gossip
}

// Gossip is what gossip knows of the process at an address. It is zero if gossip knows none.
type Gossip struct {
	Known                     bool
	Instance, Server, Cluster wire.UUID
	Open                      bool // Cluster has opened
	OmitsSelf                 bool // the list of that process has only other addresses
}

// Evaluate returns the Roll of c, and the addresses that only a probe can account for.
func (c RollCall) Evaluate() (roll Roll, needProbe []string) {
	roll = Roll{Fresh: c.Fresh, ReformConfirmed: c.ReformConfirmed, LookupError: c.LookupError, Expect: c.Expect, Voters: c.Voters}
	if c.HasWitness { // Expect is 1 by default then, which is too few for a fixed list
		roll.Expect = max(c.Expect, c.FixedAddrs-1)
	}
	if c.IsFirstStart {
		roll.Expect = max(roll.Expect, leastExpect)
	}
	for _, text := range c.FailedLookups {
		roll.Entries = append(roll.Entries, Entry{State: Unclear, Answer: Answer{Outcome: LookupFailed, Detail: text}})
	}
	listsOmitOwners := false
	for _, a := range c.Addresses {
		if a.Own || a.Answer.Process().Instance == c.Instance {
			roll.Listed = true
			roll.AtFixed = roll.AtFixed || a.Fixed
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
	// If each list names only the other processes, this process is in their lists.
	if !roll.Listed && listsOmitOwners {
		roll.Assumed = true
		roll.AtFixed = c.FixedAddrs > 0
	}
	roll.EmptyList = c.IsFirstStart && !roll.Listed && len(roll.Entries) == 0
	return roll, needProbe
}

// entryOf judges the address of another process.
func (c RollCall) entryOf(a Address) (e Entry, needsProbe bool) {
	e = Entry{Addr: a.Addr, Fixed: a.Fixed, State: c.stateAt(a), Answer: a.Answer}
	ownMember := Entry{Addr: a.Addr, Fixed: a.Fixed, State: Present, Answer: Answer{Outcome: Accepted, Welcome: wire.Welcome{Server: a.Gossip.Server}}}
	inOwnCluster := a.Gossip.Known && a.Gossip.Cluster == c.Cluster
	switch {
	case inOwnCluster && (c.Cluster.IsZero() || c.Connected[a.Gossip.Instance]):
		return ownMember, false
	case c.Connected[a.Answer.Process().Instance]: // it has joined this cluster since it answered
		e.State = Present
		return e, false
	case inOwnCluster && e.State > Foreign: // it may be reachable only for other members
		return ownMember, true
	}
	return e, true
}

// stateAt returns what the last probe of a has shown.
func (c RollCall) stateAt(a Address) AddressState {
	switch a.Answer.Outcome {
	case Accepted, Declined:
		if c.isForeign(a.Answer.Welcome, a.Gossip) {
			return Foreign
		}
		return Present
	case OtherGroup:
		return Present
	case NothingListens:
		return Closed
	case NotYet:
		return Pending
	case TimedOut, NoRoute:
		return Off
	}
	return Unclear
}

// isForeign reports whether the process that has answered with w belongs to a cluster that may
// grant locks. A process without a cluster ignores a cluster that has not opened, because package
// protocol makes it join or outlive that one. A leader does not, because the process may just not
// know of the opening yet.
func (c RollCall) isForeign(w wire.Welcome, g Gossip) bool {
	knownAsUnopened := g.Instance == w.Instance && g.Cluster == w.Cluster && !g.Open
	if c.Cluster.IsZero() && knownAsUnopened {
		return false
	}
	return c.isOtherCluster(w.Cluster) && !c.Ended[w.Cluster]
}

func (c RollCall) isOtherCluster(id wire.UUID) bool { return !id.IsZero() && id != c.Cluster }

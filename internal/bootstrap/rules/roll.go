package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// Before a new cluster grants, it must rule out that another one does. A roll call probes every
// address that Peers or Discover lists. Some may be silent, so this file decides whether those are
// enough to hide a quorum.

// AddressState is what a roll call has found at an address.
type AddressState uint8

// The states. Those from Pending on leave the address unaccounted for.
const (
	Present AddressState = iota // a process of no, this or an ended cluster, or of another group
	Foreign                     // a process of another cluster of this group
	Closed                      // the machine refuses the connection, so no process has the port
	Pending                     // the first probe has not ended
	Off                         // the machine accepts no connection
	Unclear                     // the connection or the lookup has given no usable answer
)

// Entry is the result of a roll call for one address.
type Entry struct {
	Addr   string // "" for a lookup that has failed
	Fixed  bool   // an entry of Peers stands for this address alone
	State  AddressState
	Answer Answer // the reason for State
}

// Server returns the server of this group that is at the address, or zero.
func (e Entry) Server() wire.UUID { return e.Answer.Process().Server }

// IsFailedLookup reports whether e stands for a lookup that has never worked.
func (e Entry) IsFailedLookup() bool { return e.Answer.Outcome == LookupFailed }

// Roll is the result of a roll call. It decides whether another cluster can be granting locks.
type Roll struct {
	Entries []Entry // the listed addresses without this process; failed lookups come first
	Others  []Entry // processes of other clusters that have answered, listed or not

	Fresh           bool   // the addresses were looked up for this roll call
	Listed          bool   // this process is listed itself
	Assumed         bool   // this process is not Listed, but each list seems to omit its owner
	AtFixed         bool   // this process is listed with a fixed address
	Alias           string // a listed address of this process other than the one it announces, or ""
	ReformConfirmed bool   // an operator has confirmed that no process runs at silent addresses
	// EmptyList says that Peers lists nothing, and the process has a witness that knows no earlier
	// cluster. Without a witness, Expect would keep this process from founding a cluster alone.
	EmptyList   bool
	LookupError error // of the last lookup, such as a name that does not exist

	Expect, Voters int
}

// Passed reports whether no other cluster can grant locks. Such a cluster has a majority of its
// voters at listed addresses, and a majority is at least two unless Voters is 1. So one of its
// voters answers, or two addresses are unaccounted for.
func (r Roll) Passed() bool {
	asksSomebody := r.Fresh && !r.needsList()
	return asksSomebody && len(r.Foreign()) == 0 && !r.mayHideCluster()
}

func (r Roll) needsList() bool { return r.EmptyList && !r.ReformConfirmed }

// mayHideCluster reports whether another cluster can have its majority at the addresses that are
// unaccounted for.
func (r Roll) mayHideCluster() bool {
	unaccounted := r.Unaccounted()
	if r.ReformConfirmed || len(unaccounted) == 0 {
		return false
	}
	// A lookup that has never worked may stand for any number of addresses.
	hasFailedLookup := unaccounted[0].IsFailedLookup()
	if len(unaccounted) == 1 && r.Voters > 1 && !hasFailedLookup {
		return false
	}
	// A fixed list may name machines that are off or unknown. If Expect of its processes are here,
	// the rest is too few for another cluster, because Expect is nearly the whole list.
	present := len(r.filter(func(e Entry) bool { return e.Fixed && e.State == Present }))
	if r.AtFixed || r.Expect == 1 && !hasFailedLookup {
		present++ // this process
	}
	mayRun := func(e Entry) bool { return !e.IsFailedLookup() && (!e.Fixed || e.State != Off) }
	return present < r.Expect || slices.ContainsFunc(unaccounted, mayRun)
}

// Obstacle says why a roll call fails until somebody acts.
type Obstacle uint8

// The obstacles.
const (
	NoObstacle           Obstacle = iota // the roll call passes, or it still waits for first answers
	OtherCluster                         // see Roll.Foreign
	UnaccountedAddresses                 // see Roll.Failed
	NothingListed                        // see Roll.EmptyList
)

// Obstacle returns why r fails.
func (r Roll) Obstacle() Obstacle {
	switch {
	case len(r.Foreign()) > 0:
		return OtherCluster
	case len(r.Failed()) > 0 && r.mayHideCluster():
		return UnaccountedAddresses
	case r.Fresh && r.needsList():
		return NothingListed
	}
	return NoObstacle
}

// Unaccounted returns the addresses at which a voter of another cluster may run unseen.
func (r Roll) Unaccounted() []Entry {
	return r.filter(func(e Entry) bool { return e.State >= Pending })
}

// Failed returns those of Unaccounted whose probe or lookup has ended.
func (r Roll) Failed() []Entry {
	return r.filter(func(e Entry) bool { return e.State > Pending })
}

// Foreign returns the processes of other clusters that have not ended.
func (r Roll) Foreign() []Entry {
	return slices.DeleteFunc(slices.Clone(r.Others), func(e Entry) bool { return e.State != Foreign })
}

// Missing returns the addresses at which no process has answered, and the lookups that have failed.
func (r Roll) Missing() []Entry {
	return r.filter(func(e Entry) bool { return e.State >= Closed })
}

// Misdirected returns the addresses at which another program answers.
func (r Roll) Misdirected() (addrs []string) {
	for _, e := range r.filter(func(e Entry) bool { return e.Answer.Outcome == OtherProgram }) {
		addrs = append(addrs, e.Addr)
	}
	return addrs
}

// Fixed returns the number of fixed addresses. This process counts if all others are fixed.
func (r Roll) Fixed() int {
	n := len(r.filter(func(e Entry) bool { return e.Fixed }))
	if r.AtFixed && n == len(r.Entries) {
		n++
	}
	return n
}

// HasOtherSecret reports whether a process answers with another secret, or with none. Reform is no
// remedy then, because that process has not stopped.
func (r Roll) HasOtherSecret() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Answer.Outcome == OtherSecret || e.Answer.Outcome == OneSidedTLS })
}

// AllPresent reports whether a process has answered at every listed address.
func (r Roll) AllPresent() bool {
	return r.Fresh && !slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.State != Present })
}

// Answering counts the other processes of this group at listed addresses.
func (r Roll) Answering() int {
	servers := make(map[wire.UUID]bool)
	for _, e := range r.Entries {
		if server := e.Server(); !server.IsZero() {
			servers[server] = true
		}
	}
	return len(servers)
}

// IsPending reports whether the first probe of some listed address has not ended.
func (r Roll) IsPending() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.State == Pending })
}

func (r Roll) withoutPending() Roll {
	r.Entries = r.filter(func(e Entry) bool { return e.State != Pending })
	return r
}

func (r Roll) filter(keep func(Entry) bool) (kept []Entry) {
	for _, e := range r.Entries {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// Before a new cluster grants locks, it must rule out that another cluster is doing so. A roll call
// probes every seed address, that is, every address from Peers or Discover. Some may not respond,
// and this file decides whether those could be hiding a cluster.

// AddressState is what a roll call found at an address.
type AddressState uint8

// The address states. The order matters: Pending and all later states mean that a process could be
// running at the address undetected.
const (
	// Present means that a process responded, and that it belongs to this cluster, a terminated
	// cluster or no cluster. After a clean shutdown, a process of a different Group counts too.
	Present AddressState = iota
	Foreign              // a process in another cluster of this group
	Closed               // the connection was refused, so no process has the port
	Pending              // the first probe is still running
	Off                  // the machine is unreachable
	Unclear              // no usable result, or a process that may be ours under another Group
)

// Entry is a roll call's result for one address.
type Entry struct {
	Addr   string // "" for a failed lookup
	State  AddressState
	Answer ProbeResult // the probe result that State was derived from
}

// Server returns the ID of the server at the address, or zero if no process in this group
// responded.
func (e Entry) Server() wire.UUID { return e.Answer.Process().Server }

// IsFailedLookup reports whether e represents a lookup that may have omitted processes.
func (e Entry) IsFailedLookup() bool { return e.Answer.Outcome == LookupFailed }

// Roll is the result of a roll call. It determines whether another cluster could be granting locks.
type Roll struct {
	Entries []Entry // the seed addresses, except our own; failed lookups come first
	Others  []Entry // responders from other clusters, whether or not they are seeds

	Fresh  bool // the seed list was resolved after this roll call began
	Listed bool // this process is in its own seed list
	// Unresolved means that a lookup had no result when this roll call read the seed list, not even a
	// cached one. The list may have grown since, by addresses that the roll call hasn't probed.
	Unresolved bool
	// Assumed means that this process isn't in its own seed list, but is presumably in the other
	// processes' lists. We assume so if some seed process is missing from its own list too.
	Assumed         bool
	Alias           string // our seed address, if it differs from the advertised one; or ""
	ReformConfirmed bool   // an operator confirmed that nothing runs at unresponsive addresses
	// EmptyList means that the seed list is empty, and that no witness shows that the earlier cluster
	// has shut down. The roll call then fails, because it has checked nothing.
	EmptyList   bool
	LookupError error // the last seed lookup's error, such as an unknown host name

	Voters        int
	HasWitness    bool
	AfterShutdown bool // the witness record shows a clean shutdown
}

// Passed reports whether the roll call shows that no other cluster can be granting locks.
//
// Invariant: a cluster that can grant locks has a running voter at a seed address. It may be the
// only one, so the list must be complete, and no address may be unaccounted for. A witness only
// relaxes that once it has a record. See tests/model/rollcall.pml.
func (r Roll) Passed() bool {
	asksSomebody := r.Fresh && !r.needsList()
	return asksSomebody && len(r.Foreign()) == 0 && !r.mayHideCluster()
}

func (r Roll) needsList() bool { return r.EmptyList && !r.ReformConfirmed }

// mayHideCluster reports whether another cluster could be running at the addresses that are
// unaccounted for, or at those that a failed lookup omitted.
func (r Roll) mayHideCluster() bool {
	unaccounted := r.Unaccounted()
	if r.ReformConfirmed || len(unaccounted) == 0 {
		return false
	}
	return !r.AfterShutdown || !r.witnessCovers(unaccounted)
}

// witnessCovers reports whether a process that has found a clean shutdown may disregard the given
// entries.
func (r Roll) witnessCovers(unaccounted []Entry) bool {
	addresses := slices.DeleteFunc(slices.Clone(unaccounted), Entry.IsFailedLookup)
	failedLookups := len(unaccounted) - len(addresses)
	// After a clean shutdown, the roll call can only delay the takeover (record.Facts.NeedsRollCall).
	// That helps if an answer may be about to arrive, but not if a machine is down or one source of
	// addresses among several fails.
	if listsNothing := !r.Listed && len(r.Entries) == failedLookups; listsNothing {
		return false
	}
	isOneDead := len(addresses) == 1 && addresses[0].State == Off
	return isOneDead || len(addresses) < fewestToHide(r.Voters, r.AfterShutdown)
}

// fewestToHide returns how many unresponsive addresses it takes to hide a cluster. Any cluster can
// shrink to a single voter. But if the witness has a record, the group has been using it, and one
// dead machine must not block every start.
func fewestToHide(voters int, hasRecord bool) int {
	if hasRecord {
		return min(2, voters)
	}
	return 1
}

// RollCallBlocker is a reason why a roll call will keep failing until someone intervenes.
type RollCallBlocker uint8

// The possible results of Roll.Blocker.
const (
	NoBlocker            RollCallBlocker = iota // the roll call passes, or awaits responses
	OtherCluster                                // a process of another cluster responded
	UnaccountedAddresses                        // unresponsive addresses may hide a cluster
	NothingListed                               // the seed list is empty
)

// Blocker returns the reason why the roll call will keep failing, or NoBlocker if there is none.
func (r Roll) Blocker() RollCallBlocker {
	switch {
	case len(r.Foreign()) > 0:
		return OtherCluster
	case len(r.Failed()) > 0 && r.mayHideCluster():
		return UnaccountedAddresses
	case r.Fresh && r.needsList():
		return NothingListed
	}
	return NoBlocker
}

// Unaccounted returns the addresses at which another cluster's voter could be running undetected.
func (r Roll) Unaccounted() []Entry {
	return r.filter(func(e Entry) bool { return e.State >= Pending })
}

// Failed returns the addresses whose probe or lookup finished without ruling out that another
// cluster's voter is running there.
func (r Roll) Failed() []Entry {
	return r.filter(func(e Entry) bool { return e.State > Pending })
}

// Foreign returns the processes of other clusters that aren't known to have terminated.
func (r Roll) Foreign() []Entry {
	return slices.DeleteFunc(slices.Clone(r.Others), func(e Entry) bool { return e.State != Foreign })
}

// Missing returns the addresses at which no process responded, and the failed lookups.
func (r Roll) Missing() []Entry {
	return r.filter(func(e Entry) bool { return e.State >= Closed })
}

// Misdirected returns the addresses at which the responder spoke a different protocol.
func (r Roll) Misdirected() []string { return r.addrsWith(OtherProgram) }

// InOtherGroups returns the addresses at which the responder has our secret and a different Group.
func (r Roll) InOtherGroups() []string { return r.addrsWith(OtherGroup) }

func (r Roll) addrsWith(outcome Outcome) (addrs []string) {
	for _, e := range r.filter(func(e Entry) bool { return e.Answer.Outcome == outcome }) {
		addrs = append(addrs, e.Addr)
	}
	return addrs
}

// HasOtherSecret reports whether some process responded with a different secret, or with none.
// Reform won't help in that case, because the process is still running.
func (r Roll) HasOtherSecret() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Answer.Outcome == OtherSecret || e.Answer.Outcome == OneSidedTLS })
}

// AllPresent reports whether a process responded at every seed address, and none of them belongs to
// another running cluster of this group.
func (r Roll) AllPresent() bool {
	return r.Fresh && !slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.State != Present })
}

// Answering returns the number of other processes in this group that were found at seed addresses.
func (r Roll) Answering() int {
	servers := make(map[wire.UUID]bool)
	for _, e := range r.Entries {
		if server := e.Server(); !server.IsZero() {
			servers[server] = true
		}
	}
	return len(servers)
}

// IsPending reports whether the first probe of some seed address is still running.
func (r Roll) IsPending() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.State == Pending })
}

// withoutPending omits what the next second may settle: first probes and failed lookups.
func (r Roll) withoutPending() Roll {
	r.Entries = r.filter(func(e Entry) bool { return e.State != Pending && !e.IsFailedLookup() })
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

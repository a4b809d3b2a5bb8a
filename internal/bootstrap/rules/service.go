package rules

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Does another process belong to our service? Its Group and secret do not tell, because a copy of
// the service, such as staging, can have the same. Its address does not tell either, because a
// platform gives a free IP address to any service. A wrong yes merges two services, and one loses
// its locks. A wrong no leaves one service with two clusters, so a lock can have two holders.
//
// The best evidence is that our own discovery, Peers or Discover, lists the process. This file
// weighs that evidence at three moments:
//
//   - Responder: a process has answered at an address from our memory, our DataDir or the record of
//     the witness. Such an address says where to look, and never who belongs.
//   - ListingEvidence: two running clusters have met, and must decide whether to merge.
//   - Newcomer: a new process sees open clusters, and must choose one.

// Responder is what a process knows of another one, which has answered a dial with the same Group.
type Responder struct {
	Listed        bool // Peers or Discover gives the responder's address now
	KnownCluster  bool // the responder is in our cluster, an earlier one, or the recorded one
	KnownProcess  bool // gossip lists the responder, or its server ID is remembered
	SeenAsForeign bool // gossip has seen the responder's cluster beside ours
	HasCluster    bool // the responder belongs to some cluster

	RememberedName bool // the responder has the name that is remembered for its address
	RecordedName   bool // the responder has the name that the record gives for its address

	// These describe the process that has dialed.
	HasWitness  bool
	UnknownList bool // a lookup has never worked, so any address may be listed
	FixedList   bool // all listed addresses are fixed, or there is neither Peers nor Discover
}

// Relation says whether a responder belongs to the service of this process.
type Relation uint8

// The relations.
const (
	// OtherService means that only the address connects the two, so the responder is ignored.
	OtherService Relation = iota
	// MaybeSameService means that the evidence is incomplete. The responder can forbid a takeover
	// and Reform, but this process does not gossip with it.
	MaybeSameService
	// SameService means that this process may gossip with the responder, and join its cluster.
	SameService
)

// Relation judges r.
func (r Responder) Relation() Relation {
	isKnown := r.KnownCluster || r.KnownProcess
	switch {
	case r.Listed, isKnown, r.hasRestartedInPlace():
		return SameService
	case r.SeenAsForeign, r.UnknownList:
		return MaybeSameService
	}
	return OtherService
}

// hasRestartedInPlace reports whether the name of r shows that it belongs. Two copies of a service
// can have the same names, so a name counts only where nothing better would find a restarted
// process.
func (r Responder) hasRestartedInPlace() bool {
	switch {
	case !r.FixedList: // the list would have it
		return false
	case r.HasWitness: // the record may be older than the cluster that runs on these machines
		return r.RecordedName
	}
	return r.RememberedName && !r.HasCluster
}

// Relations has the Relation to each process that has identified itself, by its address.
type Relations map[string]Relation

// Relevant returns those answers to an inquiry whose Statement counts. A process without a cluster
// always does, because it forbids nothing, and may have a proof of death.
func (r Relations) Relevant(answers []Answer) []Answer {
	return slices.DeleteFunc(slices.Clone(answers), func(a Answer) bool {
		isOtherService := r[a.Addr] == OtherService && !a.Welcome.Cluster.IsZero()
		return a.Outcome != Accepted || isOtherService
	})
}

// Successor returns a process of this service that may hold locks in another cluster than ended.
func (r Relations) Successor(answers []Answer, ended wire.UUID) (name string, found bool) {
	for _, a := range answers {
		if p := a.Process(); p.HeldFor > 0 && p.Cluster != ended && r[a.Addr] != OtherService {
			return p.Name, true
		}
	}
	return "", false
}

// StaleFor is how long a list may still give the address of a process that has stopped. Caches keep
// the DNS records of Kubernetes for 30 s.
const StaleFor = time.Minute

// ListingEvidence says how long our discovery has returned a member of a foreign cluster. Two
// clusters may be halves of one service, or two services that have reused an IP address. Only
// halves may merge, and stale DNS lists another service only briefly. The values are sent in a
// Summary, so they must not change.
type ListingEvidence uint8

// The levels of evidence, from the weakest to the strongest.
const (
	UnknownListing ListingEvidence = iota // the leader's release decides by Summary.Beats alone
	Unlisted                              // no listed address has a process of that cluster
	NewlyListed                           // a process is listed, but the list may be out of date
	ListedAsFixed                         // a process is at an IP address that Peers names
	LongListed                            // one process has been listed for StaleFor
)

const (
	// EvidenceTTL is how long a lookup or a sighting says what is listed now.
	EvidenceTTL = 10 * time.Second
	// foreignPeerKeptFor spans the pauses of gossip, which looks at a listed address only now and
	// then.
	foreignPeerKeptFor = 10 * time.Minute
)

// ForeignPeer is a process of another cluster that has answered at a listed address.
type ForeignPeer struct {
	Cluster, Instance wire.UUID
	Addr              string
	Literal           bool // Peers gives Addr without a lookup
	FromFailedLookup  bool // Addr is a cached result, and may be arbitrarily old
}

// ForeignPeers records when each foreign peer was first and last found. The times are per process,
// because during a long update the list is out of date again and again, but never long for one
// process.
type ForeignPeers map[ForeignPeer]sightings

type sightings struct{ first, last time.Time }

// Note records that these foreign peers are listed now.
func (fp ForeignPeers) Note(now time.Time, found ...ForeignPeer) {
	maps.DeleteFunc(fp, func(_ ForeignPeer, seen sightings) bool { return now.Sub(seen.last) >= foreignPeerKeptFor })
	for _, s := range found {
		seen, known := fp[s]
		if !known {
			seen.first = now
		}
		seen.last = now
		fp[s] = seen
	}
}

// EvidenceFor returns the strongest current evidence that cluster belongs to this service.
func (fp ForeignPeers) EvidenceFor(cluster wire.UUID, now time.Time) ListingEvidence {
	evidence := Unlisted
	for s, seen := range fp {
		switch {
		case s.Cluster != cluster, now.Sub(seen.last) >= EvidenceTTL:
		case seen.last.Sub(seen.first) >= StaleFor && !s.FromFailedLookup:
			return LongListed
		case s.Literal:
			evidence = ListedAsFixed
		default:
			evidence = max(evidence, NewlyListed)
		}
	}
	return evidence
}

// AddrsSince returns the sorted addresses of the foreign peers that were found after since.
func (fp ForeignPeers) AddrsSince(since time.Time) (addrs []string) {
	for s, seen := range fp {
		if seen.last.After(since) {
			addrs = append(addrs, s.Addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// A new process may see another service before its own: that one still sends to the address, or the
// own list has one address that is out of date. So it joins the cluster that its list leads to.

// NewcomerWait is how long a new process waits for its list. It covers a slow lookup and a dial.
// After that it joins any cluster, because founding another could give a lock two holders.
const NewcomerWait = 8 * time.Second

// enoughAddresses is the number of listed addresses that show a cluster as the own one.
const enoughAddresses = 2

// Newcomer is a snapshot of a process that has a list, and has never been in a cluster.
type Newcomer struct {
	Age      time.Duration     // how long the process has looked for a cluster
	Recorded wire.UUID         // the cluster that its witness names, or zero
	Listed   int               // the addresses of other processes
	Found    map[wire.UUID]int // at how many of those each cluster has a process
	TriedAll bool              // all lookups have worked, and each address has had its probe
}

// MayJoin reports whether n may join an open cluster now.
func (n Newcomer) MayJoin(cluster wire.UUID) bool {
	if cluster == n.Recorded || n.Age >= NewcomerWait {
		return true
	}
	found := n.Found[cluster]
	for _, others := range n.Found {
		if others > found {
			return false
		}
	}
	isEverywhere := found > 0 && found == n.Listed
	return found >= enoughAddresses || isEverywhere || n.TriedAll
}

package rules

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// StaleFor is how long a list may still give the address of a process that has stopped. Caches keep
// the DNS records of Kubernetes for 30 s.
const StaleFor = time.Minute

// Tie says how surely the Peers and Discover of a cluster list a process of another one. Its
// values are sent in a Summary.
type Tie uint8

// The ties, from the weakest to the strongest.
const (
	UnknownTie    Tie = iota // the leader runs a release that decides by Summary.Beats alone
	Unlisted                 // no listed address has a process of that cluster
	NewlyListed              // one has, but the list may be out of date
	ListedAsFixed            // an IP address in Peers has
	LongListed               // one process of that cluster has been listed for StaleFor
)

const (
	// TieLasts is how long a lookup or a sighting says what is listed now.
	TieLasts = 10 * time.Second
	// strangerKeptFor spans the pauses of gossip, which looks at a listed address only now and then.
	strangerKeptFor = 10 * time.Minute
)

// Stranger is a process of another cluster that has answered at a listed address.
type Stranger struct {
	Cluster, Instance wire.UUID
	Addr              string
	Literal           bool // Peers gives Addr without a lookup
	Kept              bool // the lookup fails, so the list stays out of date for any time
}

// Ties has the times at which strangers were found. Each has its own times, because the lists are
// out of date again and again during a long update, but never long for one process.
type Ties map[Stranger]sightings

type sightings struct{ first, last time.Time }

// Note records that these strangers are listed now.
func (t Ties) Note(now time.Time, found ...Stranger) {
	maps.DeleteFunc(t, func(_ Stranger, seen sightings) bool { return now.Sub(seen.last) >= strangerKeptFor })
	for _, s := range found {
		seen, known := t[s]
		if !known {
			seen.first = now
		}
		seen.last = now
		t[s] = seen
	}
}

// To returns the tie to cluster.
func (t Ties) To(cluster wire.UUID, now time.Time) Tie {
	tie := Unlisted
	for s, seen := range t {
		switch {
		case s.Cluster != cluster, now.Sub(seen.last) >= TieLasts:
		case seen.last.Sub(seen.first) >= StaleFor && !s.Kept:
			return LongListed
		case s.Literal:
			tie = ListedAsFixed
		default:
			tie = max(tie, NewlyListed)
		}
	}
	return tie
}

// AddrsSince returns the sorted addresses of the strangers that were found after since.
func (t Ties) AddrsSince(since time.Time) (addrs []string) {
	for s, seen := range t {
		if seen.last.After(since) {
			addrs = append(addrs, s.Addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

package rules

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// StaleFor is how long a list may still give the address of a process that has stopped. Caches keep
// the DNS records of Kubernetes for 30 s.
const StaleFor = time.Minute

// Tie says how surely the Peers and Discover of a leader list a process of another cluster. Its
// values are sent in a Summary.
type Tie uint8

// The ties, from the weakest to the strongest.
const (
	UnknownTie    Tie = iota // the leader runs a release that decides by Summary.Beats alone
	Unlisted                 // no listed address has a process of that cluster
	NewlyListed              // one has, but the list may be out of date
	ListedAsFixed            // a fixed address has
	LongListed               // some address has had one for StaleFor
)

// Ties has the other clusters that the roll calls of a leader find at listed addresses.
type Ties map[wire.UUID]listedCluster

type listedCluster struct {
	since, last time.Time
	fixed       bool
}

// After returns the ties after a further roll call. It does not change t. A cluster stays for a
// while without an answer, so that a lost probe does not restart its time.
func (t Ties) After(roll Roll, now time.Time) Ties {
	const keptFor = 10 * time.Second
	next := make(Ties)
	for cluster, c := range t {
		if now.Sub(c.last) < keptFor {
			next[cluster] = c
		}
	}
	for _, e := range roll.Entries {
		cluster := e.Answer.Process().Cluster
		if cluster.IsZero() {
			continue
		}
		c, known := next[cluster]
		if !known {
			c.since = now
		}
		c.last = now
		c.fixed = c.fixed || e.Fixed
		next[cluster] = c
	}
	return next
}

// To returns the tie to cluster. leaderIsListed says that the list has the address of its leader,
// which counts even if no probe gets there.
func (t Ties) To(cluster wire.UUID, leaderIsListed bool) Tie {
	switch c, found := t[cluster]; {
	case c.last.Sub(c.since) >= StaleFor:
		return LongListed
	case c.fixed:
		return ListedAsFixed
	case found, leaderIsListed:
		return NewlyListed
	}
	return Unlisted
}

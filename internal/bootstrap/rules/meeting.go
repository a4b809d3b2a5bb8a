package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// When the leaders of two clusters of one service reach each other, one cluster must end, or a lock
// could have two holders. There is no arbiter, so each leader computes the same result alone.
//
// Summary.Beats ranks the two clusters. But they may also be two services with the same Group and
// secret, which have met at a reused address. So the loser ends only if the lists of their members,
// Peers and Discover, show one service (Summary.EndsFor):
//
//   - If each cluster lists a process of the other, the loser ends at once.
//   - If only one does, its list may be an outdated DNS record. So the loser ends when that process
//     has been listed for StaleFor. There is no wait for an IP address in Peers, or if the loser
//     has granted nothing and has no lease.
//   - If neither does, both stay, unless one has replaced the other.
//
// A cluster with a lease of its witness never ends for one that it does not list. The other one
// then ends in its place, after StaleFor.

// Summary describes a cluster to the leader of another one. Both leaders compare the same two
// summaries, so they agree on the cluster that ends.
type Summary struct {
	Cluster wire.UUID
	// CannotEnd means that the leader runs release v0.1.0, which knows no meetings. It is never
	// sent.
	CannotEnd    bool
	Granted      bool        // the cluster has granted a lock
	Predecessors []wire.UUID // the ended clusters to which the founders have belonged
	Durable      bool
	Bootstrapped int64 // µs since 1970
	LastFence    uint64
	Leased       bool            // the cluster has a live lease of its witness
	Evidence     ListingEvidence // how reliably this cluster lists the other one
	// Lone says that the cluster is one process without Peers and Discover. It gets no protection,
	// because otherwise one new process with a wrong witness would end the cluster of its whole
	// service.
	Lone bool

	Leader wire.UUID
	wire.Peer
}

// OtherLeader returns the cluster and the leader in a, if that leads another open cluster than own.
func OtherLeader(a Answer, own wire.UUID) (_ Summary, found bool) {
	other := Summary{Cluster: a.Leader.Cluster, Leader: a.Leader.Leader, Peer: wire.Peer{Name: a.Welcome.Name, Addr: a.Addr}}
	return other, a.LeadsOpenCluster() && other.Cluster != own
}

// EndsFor reports whether the cluster of s ends when it meets that of o. At most one of the two
// does. Both go on if they may be two services with one Group, which have met at a reused address.
func (s Summary) EndsFor(o Summary) bool {
	switch {
	case s.ignoresOther():
		return false
	case s.Beats(o):
		// The loser may stay, and then the winner ends in its place. The wait gives the loser time to
		// look its own list up again.
		return o.ignoresOther() && s.Evidence == LongListed
	case s.Evidence == UnknownListing, o.Evidence == UnknownListing, s.succeeds(o), o.succeeds(s):
		return true
	}
	listEachOther := min(s.Evidence, o.Evidence) >= NewlyListed
	hasMuchToLose := s.Granted || s.Leased
	if hasMuchToLose && !s.Lone {
		return listEachOther || max(s.Evidence, o.Evidence) >= ListedAsFixed
	}
	return max(s.Evidence, o.Evidence) >= NewlyListed
}

// ignoresOther reports whether the witness of s calls it the only cluster of its service, and
// its list does not contradict that.
func (s Summary) ignoresOther() bool { return s.Leased && s.Evidence == Unlisted && !s.Lone }

func (s Summary) succeeds(o Summary) bool { return slices.Contains(s.Predecessors, o.Cluster) }

// Beats reports whether the cluster of s ranks above that of o. The first difference decides.
func (s Summary) Beats(o Summary) bool {
	succeeds, precedes := s.succeeds(o), o.succeeds(s)
	switch {
	case s.CannotEnd != o.CannotEnd:
		return s.CannotEnd
	case s.Granted != o.Granted:
		return s.Granted
	case succeeds != precedes:
		return succeeds
	case s.Durable != o.Durable:
		return s.Durable
	case s.Bootstrapped != o.Bootstrapped:
		return s.Bootstrapped < o.Bootstrapped
	}
	return s.Cluster.Less(o.Cluster)
}

// LoserHasGranted reports whether the one of the two clusters that ends has granted a lock.
func (s Summary) LoserHasGranted(o Summary) bool {
	return s.EndsFor(o) && s.Granted || o.EndsFor(s) && o.Granted
}

// BothMayHaveGranted reports whether a lock may have had a holder in each cluster. s is the own
// cluster. A leader that cannot end does not say whether it has granted.
func (s Summary) BothMayHaveGranted(o Summary) bool { return s.Granted && (o.Granted || o.CannotEnd) }

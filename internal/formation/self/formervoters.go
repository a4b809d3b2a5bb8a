package self

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// This file remembers which processes a cluster lacks, so that an operator can be told. Raft can't
// tell, because a leader drops a dead voter and a takeover replaces all server IDs. So voters are
// remembered by name, across clusters, until a cluster has all of its voters again.

// namedFor is how long a former voter is remembered although a later one explains the vacancy. It
// lets an operator see all voters that have failed together, even if one has been replaced.
const namedFor = 10 * time.Minute

// A formerVoter is a process that has voted since the cluster last had all of its voters.
type formerVoter struct {
	gossip.Member           // the latest record of a process with this name
	votes         bool      // it is still a voter
	votedAt       time.Time // when it was last seen to be one
}

// HasLeft reports whether m has shut down gracefully, or is about to.
func HasLeft(m gossip.Member) bool { return m.Leaving || m.State == gossip.Left }

// rememberNames updates the names behind Former, given the current voters and all members.
func (v *Voters) rememberNames(voters map[wire.UUID]gossip.Member, members []gossip.Member) {
	byName := make(map[string]formerVoter)
	if old := v.names.Load(); old != nil {
		for _, f := range *old {
			f.votes = false
			byName[f.Name] = f
		}
	}
	running, now := 0, time.Now()
	for _, m := range voters {
		if gossip.IsLive(m) {
			running++
		}
		// A dead process keeps announcing its vote, so only Raft can tell that it still has one.
		if gossip.IsLive(m) || v.raft.Runs() {
			byName[m.Name] = formerVoter{Member: m, votes: true, votedAt: now}
		}
	}
	for _, m := range v.neverSeen(voters) {
		byName[m.Name] = formerVoter{Member: m, votes: true, votedAt: now}
	}
	if running >= v.Config.Voters {
		maps.DeleteFunc(byName, func(_ string, f formerVoter) bool { return !f.votes })
	}
	for _, m := range members {
		if f, ok := byName[m.Name]; ok && (gossip.IsLive(m) || m.Instance == f.Instance) {
			f.Member = m
			byName[m.Name] = f
		}
	}
	names := slices.SortedFunc(maps.Values(byName), byRelevance)
	names = names[:min(len(names), 2*v.Config.Voters)]
	if seats := v.Config.Voters; len(names) > seats {
		recent := slices.DeleteFunc(names[seats:], func(f formerVoter) bool { return now.Sub(f.votedAt) > namedFor })
		names = names[:seats+len(recent)]
	}
	v.names.Store(&names)
}

// neverSeen returns the voters that only the address book names, because they have not run since
// this process restarted from its DataDir.
func (v *Voters) neverSeen(seen map[wire.UUID]gossip.Member) (others []gossip.Member) {
	voters, _ := v.raft.VoterSet()
	for server := range voters {
		if _, ok := seen[server]; !ok && server != v.identity.ServerID() && v.Peers.Remembers(server) {
			if m := v.Remembered(server); !v.IsOwnAddr(m.Addr) {
				others = append(others, m)
			}
		}
	}
	return others
}

// byRelevance puts voters first, then processes that have failed, and then those that have left.
// Within each group, the last to have voted comes first.
func byRelevance(a, b formerVoter) int {
	group := func(f formerVoter) int {
		switch {
		case f.votes:
			return 0
		case HasLeft(f.Member):
			return 2
		}
		return 1
	}
	return cmp.Or(cmp.Compare(group(a), group(b)), b.votedAt.Compare(a.votedAt), cmp.Compare(a.Name, b.Name))
}

// Former returns the processes that have lost their vote since the cluster last had all of its
// voters, and that aren't running. Those that failed come before those that left.
func (v *Voters) Former() (former []gossip.Member) {
	names := v.names.Load()
	if names == nil {
		return nil
	}
	members, cluster := v.Peers.Gossip.Members(), v.identity.ClusterID()
	for _, f := range *names {
		// An address stands in for a name that this process didn't know.
		runs := slices.ContainsFunc(members, func(m gossip.Member) bool {
			return gossip.IsLive(m) && (m.Name == f.Name || m.Addr == f.Name)
		})
		votes := f.votes && f.Cluster == cluster // a takeover may be newer than the names
		if !votes && !runs {
			former = append(former, f.Member)
		}
	}
	return former
}

package self

import (
	"cmp"
	"maps"
	"slices"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// This file remembers which processes a cluster lacks, so that an operator can be told. Raft can't
// tell, because a leader drops a dead voter and a takeover replaces all server IDs. So voters are
// remembered by name, across clusters, until a cluster has all of its voters again.

// A formerVoter is a process that has voted since the cluster last had all of its voters.
type formerVoter struct {
	gossip.Member      // the latest record of a process with this name
	votes         bool // it is still a voter
}

// HasLeft reports whether m has shut down gracefully, or is about to.
func HasLeft(m gossip.Member) bool { return m.Leaving || m.State == gossip.Left }

// rememberNames updates the names behind Former, given the current voters and all members.
func (v *Voters) rememberNames(voters map[wire.UUID]gossip.Member, members []gossip.Member) {
	byName := make(map[string]formerVoter)
	if old := v.names.Load(); old != nil {
		for _, f := range *old {
			byName[f.Name] = formerVoter{Member: f.Member}
		}
	}
	running := 0
	for _, m := range voters {
		if gossip.IsLive(m) {
			running++
		}
		// A dead process keeps announcing its vote, so only Raft can tell that it still has one.
		if gossip.IsLive(m) || v.raft.Runs() {
			byName[m.Name] = formerVoter{Member: m, votes: true}
		}
	}
	for _, m := range v.neverSeen(voters) {
		byName[m.Name] = formerVoter{Member: m, votes: true}
	}
	if running >= v.Config.Voters {
		maps.DeleteFunc(byName, func(_ string, f formerVoter) bool { return !f.votes })
	}
	for _, m := range members {
		if f, ok := byName[m.Name]; ok && (gossip.IsLive(m) || m.Instance == f.Instance) {
			byName[m.Name] = formerVoter{Member: m, votes: f.votes}
		}
	}
	names := slices.SortedFunc(maps.Values(byName), byRelevance)
	names = names[:min(len(names), 2*v.Config.Voters)]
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
// Within each group, the most recent change comes first.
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
	return cmp.Or(cmp.Compare(group(a), group(b)), b.Since.Compare(a.Since), cmp.Compare(a.Name, b.Name))
}

// Former returns the processes that have lost their vote since the cluster last had all of its
// voters, and that aren't running. Those that failed come before those that left.
func (v *Voters) Former() (former []gossip.Member) {
	names := v.names.Load()
	if names == nil {
		return nil
	}
	members := v.Peers.Gossip.Members()
	for _, f := range *names {
		runs := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Name == f.Name && gossip.IsLive(m) })
		if !f.votes && !runs {
			former = append(former, f.Member)
		}
	}
	return former
}

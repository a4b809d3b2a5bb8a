package backend

import (
	"slices"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership"
)

// This file keeps a voter on the page after it has lost its vote.

// addFormerVoters adds the former voters that this process knows and v doesn't. After a takeover,
// the leader may be a new process that has never seen them.
func (b *Backend) addFormerVoters(v *diagnose.Facts) {
	for _, m := range b.formation.Voters.Former() {
		isListed := slices.ContainsFunc(v.Former, func(o advice.Missing) bool { return o.Name == m.Name })
		runs := slices.ContainsFunc(v.Members, func(o diagnose.Member) bool { return o.Name == m.Name && o.State == diagnose.Alive })
		if !isListed && !runs {
			v.Former = append(v.Former, advice.Missing{
				Name: m.Name, Addr: m.Addr, Left: self.HasLeft(m), IsOutdated: m.Cluster != b.formation.Identity.ClusterID(),
			})
		}
	}
}

// listFormerVoters adds a row for each failed voter that gossip no longer lists in this cluster.
// v.Events must be complete, because it dates the failures.
func listFormerVoters(v *diagnose.Facts) {
	for _, m := range v.Former {
		if m.Left || slices.ContainsFunc(v.Members, func(o diagnose.Member) bool { return o.Name == m.Name }) {
			continue
		}
		row := diagnose.Member{Name: m.Name, Addr: m.Addr, Role: diagnose.Voter, State: diagnose.Failed}
		if i := slices.IndexFunc(v.Events, func(e diagnose.Note) bool { return e.IsFailure && e.Member == m.Name }); i >= 0 {
			row.Since = v.Events[i].At
		}
		voters := 0
		for voters < len(v.Members) && v.Members[voters].Role == diagnose.Voter {
			voters++
		}
		v.Members = slices.Insert(v.Members, voters, row)
	}
}

// members returns the cluster's members. A failed one has the role that it last announced, because
// the leader takes a dead process's role away, which would make it look like a client.
func (b *Backend) members() []membership.Member {
	members := b.membership.Members()
	for _, last := range b.peers.Gossip.Members() {
		if last.State != gossip.Failed || !last.Voter && !last.Standby {
			continue
		}
		i := slices.IndexFunc(members, func(m membership.Member) bool { return m.Instance == last.Instance })
		if i >= 0 && roleOf(members[i].Member) == diagnose.Client {
			members[i].Voter, members[i].Standby = last.Voter, last.Standby
		}
	}
	return members
}

package backend

import (
	"slices"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership"
)

// This file keeps a voter on the page after it has lost its vote.

// addFormerVoters adds the former voters that this process knows and v doesn't. The serving process
// calls it too, because after a takeover the leader may be a new process that has never seen them.
// v.Events must be complete, because it dates the failures.
func (b *Backend) addFormerVoters(v *diagnose.Facts) {
	vacancies := v.WantedVoters - v.Voters.All
	if v.Proven && (vacancies <= 0 || v.MeantFew) {
		return
	}
	for _, m := range b.formation.Voters.Former() {
		runs := slices.ContainsFunc(v.Members, func(o diagnose.Member) bool { return o.Name == m.Name && o.State == diagnose.Alive })
		// A voter that has left has usually handed over its vote, so it only explains a vacancy that no
		// other does.
		hasSuccessor := self.HasLeft(m) && len(v.FormerVoters) >= vacancies
		if runs || hasSuccessor || slices.Contains(v.FormerVoters, m.Name) {
			continue
		}
		v.FormerVoters = append(v.FormerVoters, m.Name)
		v.FormerOutdated = v.FormerOutdated || m.Cluster != b.formation.Identity.ClusterID()
		if !self.HasLeft(m) {
			v.FormerFailed = true
			listFailedVoter(v, m)
		}
	}
}

// listFailedVoter adds a row for m after those of the other voters, unless v has one.
func listFailedVoter(v *diagnose.Facts, m gossip.Member) {
	if slices.ContainsFunc(v.Members, func(o diagnose.Member) bool { return o.Name == m.Name }) {
		return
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

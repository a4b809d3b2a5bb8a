package bootstrap

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// RememberVoters saves the gossip records of the voters, including failed voters. Gossip forgets
// dead processes after some minutes, but a cluster must name its missing voters for as long as it
// has no majority.
func (pr *Prober) RememberVoters() {
	cluster, voters := pr.self.ClusterID(), make(map[wire.UUID]gossip.Member)
	roles, known := pr.self.Roles()
	votes := func(m gossip.Member) bool {
		return m.Cluster == cluster && (roles[m.Server] == planner.Voter || !known && (m.Voter || m.Leader))
	}
	if old := pr.voters.Load(); old != nil && (known || pr.self.Leaderless()) {
		for server, m := range *old {
			if votes(m) {
				voters[server] = m
			}
		}
	}
	for _, m := range pr.peers.Gossip.Members() {
		old, found := voters[m.Server]
		if votes(m) && (!found || gossip.IsLive(m) || m.Instance == old.Instance) {
			m.Voter = true
			voters[m.Server] = m
		}
	}
	pr.voters.Store(&voters)
}

// rememberedVoter returns the saved record of a voter that gossip does not list. If the name is
// unknown, the address serves as the name, or else the server ID.
func (pr *Prober) rememberedVoter(server wire.UUID) gossip.Member {
	if voters := pr.voters.Load(); voters != nil {
		if m, ok := (*voters)[server]; ok {
			return m
		}
	}
	m := gossip.Member{Meta: gossip.Meta{Server: server, Cluster: pr.self.ClusterID(), Voter: true}}
	m.Addr, _ = pr.peers.AddrOf(server)
	m.Name = pr.peers.NameOf(server)
	return m
}

// VoterPeers returns the names and addresses of the voters. It omits voters without a known
// address.
func (pr *Prober) VoterPeers() map[wire.UUID]wire.Peer {
	voters, _ := pr.self.VoterSet()
	members := pr.peers.Gossip.Members()
	peers := make(map[wire.UUID]wire.Peer)
	for server := range voters {
		m, listed := gossip.LatestInstance(server, members)
		if !listed {
			m = pr.rememberedVoter(server)
		}
		if m.Addr != "" {
			peers[server] = wire.Peer{Name: m.Name, Addr: m.Addr}
		}
	}
	return peers
}

// otherVoters returns the voters except this process, sorted by name. all counts this process too.
// A process without Raft knows only the voters that gossip has seen.
func (pr *Prober) otherVoters() (others []gossip.Member, all int) {
	voters, known := pr.self.VoterSet()
	if remembered := pr.voters.Load(); !known && remembered != nil {
		for server := range *remembered {
			voters[server] = true
		}
	}
	all = len(voters)
	delete(voters, pr.self.ServerID())
	return pr.LatestInstances(slices.Collect(maps.Keys(voters))), all
}

// silentCandidates returns the processes that block the recovery although they are not known as
// voters, sorted by name. They do not answer, and this process may have missed their promotion.
func (pr *Prober) silentCandidates() []gossip.Member {
	if silent := pr.candidates.Load(); silent != nil {
		return *silent
	}
	return nil
}

// LatestInstances returns the latest instance of each of servers, sorted by name. It omits this
// process.
func (pr *Prober) LatestInstances(servers []wire.UUID) (instances []gossip.Member) {
	members := pr.peers.Gossip.Members()
	for _, server := range servers {
		m, listed := gossip.LatestInstance(server, members)
		if !listed {
			if m = pr.rememberedVoter(server); gossip.IsLive(m) {
				m.State, m.Since = gossip.Failed, time.Time{}
			}
		}
		if m.Instance == pr.cfg.Instance { // this process has just forgotten that cluster
			continue
		}
		instances = append(instances, m)
	}
	slices.SortFunc(instances, func(a, b gossip.Member) int { return cmp.Compare(a.Name, b.Name) })
	return instances
}

// MissingVoters returns the voters that gossip does not see alive, sorted by name.
func (pr *Prober) MissingVoters() []gossip.Member {
	others, _ := pr.otherVoters()
	return slices.DeleteFunc(others, gossip.IsLive)
}

// Succeeds reports whether o is the process of m, restarted as another server. Gossip lists m as
// alive for some seconds after m has died.
func Succeeds(o, m gossip.Member) bool {
	return gossip.IsLive(o) && o.Name == m.Name && o.Server != m.Server && !o.Server.IsZero() && (!gossip.IsLive(m) || o.Addr == m.Addr && o.Started > m.Started)
}

// votersEmptied reports whether too few voters are left, and all others have restarted without
// their data.
func (pr *Prober) votersEmptied() bool {
	others, all := pr.otherVoters()
	o := pr.outageOf(others, all, gossip.IsLive)
	return !planner.Majority(all, o.Answering) && !slices.ContainsFunc(o.Missing, func(m diagnose.Missing) bool { return !m.Restarted })
}

package self

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// Voters remembers the voters' names and addresses. Gossip drops dead processes after a few
// minutes, but a cluster has to be able to name its missing voters for as long as it lacks a
// majority.
type Voters struct {
	Env
	identity *Identity
	raft     *LocalRaft
	contact  *LeaderContact

	records    atomic.Pointer[map[wire.UUID]gossip.Member] // by server; nil at first
	names      atomic.Pointer[[]formerVoter]               // see Former; nil at first
	comparedIn wire.UUID                                   // see WarnOfDifference
}

// Remember saves the gossip records of the voters, including failed voters.
func (v *Voters) Remember() {
	cluster := v.identity.ClusterID()
	voters := make(map[wire.UUID]gossip.Member)
	roles, known := v.raft.Roles()
	votes := func(m gossip.Member) bool {
		// Only rely on the role that a member gossips if this process doesn't run Raft.
		announcesVote := !known && (m.Voter || m.Leader)
		return m.Cluster == cluster && (roles[m.Server] == planner.Voter || announcesVote)
	}
	if old := v.records.Load(); old != nil && (known || v.contact.Leaderless()) {
		for server, m := range *old {
			if votes(m) {
				voters[server] = m
			}
		}
	}
	members := v.Peers.Gossip.Members()
	for _, m := range members {
		old, found := voters[m.Server]
		isNewer := !found || gossip.IsLive(m) || m.Instance == old.Instance
		if votes(m) && isNewer {
			m.Voter = true
			voters[m.Server] = m
		}
	}
	v.records.Store(&voters)
	v.rememberNames(voters, members)
}

// Remembered returns the saved details of a voter that gossip doesn't know about. If the voter's
// name is unknown, its address serves as the name, or failing that its server ID.
func (v *Voters) Remembered(server wire.UUID) gossip.Member {
	if voters := v.records.Load(); voters != nil {
		if m, ok := (*voters)[server]; ok {
			return m
		}
	}
	m := gossip.Member{Meta: gossip.Meta{Server: server, Cluster: v.identity.ClusterID(), Voter: true}}
	m.Addr, _ = v.Peers.AddrOf(server)
	m.Name = v.Peers.NameOf(server)
	return m
}

// Addresses returns the names and addresses of the voters. It omits voters without a known
// address.
func (v *Voters) Addresses() map[wire.UUID]wire.Peer {
	voters, _ := v.raft.VoterSet()
	members := v.Peers.Gossip.Members()
	peers := make(map[wire.UUID]wire.Peer)
	for server := range voters {
		m, listed := gossip.LatestInstance(server, members)
		if !listed {
			m = v.Remembered(server)
		}
		if m.Addr != "" {
			peers[server] = wire.Peer{Name: m.Name, Addr: m.Addr}
		}
	}
	return peers
}

// Others returns the other voters, sorted by name, and the total number of voters including this
// process. A process that doesn't run Raft only knows the voters it has seen in gossip.
func (v *Voters) Others() (others []gossip.Member, all int) {
	voters, known := v.raft.VoterSet()
	if remembered := v.records.Load(); !known && remembered != nil {
		for server := range *remembered {
			voters[server] = true
		}
	}
	all = len(voters)
	delete(voters, v.identity.ServerID())
	return v.LatestInstances(slices.Collect(maps.Keys(voters))), all
}

// LatestInstances returns the latest instance of each server, sorted by name. It omits this
// process.
func (v *Voters) LatestInstances(servers []wire.UUID) (instances []gossip.Member) {
	members := v.Peers.Gossip.Members()
	for _, server := range servers {
		m, listed := gossip.LatestInstance(server, members)
		if !listed {
			m = v.Remembered(server)
			if gossip.IsLive(m) {
				m.State = gossip.Failed
				m.Since = time.Time{}
			}
		}
		if m.Instance == v.Config.Instance { // our own old server, from a cluster we just abandoned
			continue
		}
		instances = append(instances, m)
	}
	slices.SortFunc(instances, func(a, b gossip.Member) int { return cmp.Compare(a.Name, b.Name) })
	return instances
}

// Missing returns the voters that gossip doesn't consider alive, sorted by name.
func (v *Voters) Missing() []gossip.Member {
	others, _ := v.Others()
	return slices.DeleteFunc(others, gossip.IsLive)
}

// IsRestartOf reports whether a member is a restart of an earlier one: it is alive and has the same
// name but a new server ID, and the earlier member has stopped.
func IsRestartOf(later, earlier gossip.Member) bool {
	isOtherServer := later.Server != earlier.Server && !later.Server.IsZero()
	// Gossip reports a dead process as alive for several seconds, so also treat the old process as
	// stopped if a newer one has taken its address.
	hasStopped := !gossip.IsLive(earlier) || later.Addr == earlier.Addr && later.Started > earlier.Started
	isNamesake := gossip.IsLive(later) && later.Name == earlier.Name
	return isNamesake && isOtherServer && hasStopped
}

// WarnOfDifference warns, once per cluster, if Config.Voters differs from the committed value,
// which takes precedence. A process only learns that value when its replica applies the log, which
// can be long after it joined. Only the driver loop may call it.
func (v *Voters) WarnOfDifference(cluster wire.UUID) {
	rep := v.raft.Replica()
	if rep == nil || v.comparedIn == cluster {
		return
	}
	committed := rep.FSM.View().Voters()
	if committed == 0 {
		return
	}
	v.comparedIn = cluster
	if committed != v.Config.Voters {
		v.Config.Logger.Warn("Config.Voters differs from the cluster's value, which counts; set the same value on all processes; "+
			`to change the cluster's value, see "Changing the number of voters" in docs/upgrading.md`,
			"reason", fmt.Sprintf("%d here, %d in the cluster", v.Config.Voters, committed))
	}
}

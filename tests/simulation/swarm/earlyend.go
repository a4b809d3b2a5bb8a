//go:build long || slowbuild

package swarm

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// hasEndedForDataDirs reports whether cluster has terminated in the one case that
// docs/upgrading.md describes under "Adding or removing a DataDir": it is in memory and has no
// witness, a failed voter has returned with a DataDir, and no in-memory process can replace it.
func (l *faultLedger) hasEndedForDataDirs(cluster wire.UUID) bool {
	hosts := l.swarm.AllHosts()
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.clusters[cluster]
	return l.hasEndedInMemoryLocked(cluster) && l.hasVoterWithDataDirLocked(c, hosts) && l.countInMemoryLocked(c) < len(c.voters)
}

// hasEndedInMemoryLocked reports whether cluster has committed its own termination, while it had
// neither disks nor a witness.
func (l *faultLedger) hasEndedInMemoryLocked(cluster wire.UUID) bool {
	for server := range l.clusters[cluster].voters {
		if state := l.servers[server].state; state != nil {
			if v := state.View(); v.Cluster() == cluster && v.Dissolved() {
				return !v.Durable() && !v.Witnessed()
			}
		}
	}
	return false
}

// hasVoterWithDataDirLocked reports whether one of c's voters has stopped, and a process with its
// name and a DataDir is running.
func (l *faultLedger) hasVoterWithDataDirLocked(c observedCluster, hosts []*Host) bool {
	for server := range c.voters {
		voter := l.servers[server]
		isSuccessor := func(h *Host) bool {
			return h.Name == voter.host.Name && h.hasHadDataDir.Load() && h.RunningNode() != nil
		}
		if voter.host != nil && !voter.runs() && slices.ContainsFunc(hosts, isSuccessor) {
			return true
		}
	}
	return false
}

// countInMemoryLocked counts the in-memory processes that could vote in c: those that are healthy,
// reach its leader and aren't shutting down. It includes the voters, because the leader may have
// promoted one since the last sample.
func (l *faultLedger) countInMemoryLocked(c observedCluster) int {
	able := map[*Host]bool{} // a process gets a new server ID when it abandons its cluster
	for server, o := range l.servers {
		h := o.host
		mayVote := h.service == ownService && !h.noVote && !h.hasHadDataDir.Load()
		if mayVote && l.servesLocked(server, l.servers[c.leader].host) && (*h.Wanted.Load()).Err() == nil {
			able[h] = true
		}
	}
	return len(able)
}

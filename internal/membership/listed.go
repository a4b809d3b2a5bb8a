package membership

import (
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// Before processes without a witness form a cluster, they dial the addresses of Peers and Discover
// to look for an existing one: the roll call. They would miss a cluster whose voters are all
// elsewhere. So the leader makes roll calls too, and this file records which servers they have
// found. The planner moves the votes to these listed servers.

// ListedFor is how long a process counts as listed after a lookup has given its address. Caches
// give different answers for that long, and votes must not move back and forth.
const ListedFor = 30 * time.Second

// NoteListed records servers that the roll call of term has found at listed addresses.
func (mg *Manager) NoteListed(term *leader.Term, servers []wire.UUID) {
	ts := mg.stateOf(term)
	now := time.Now()
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, server := range servers {
		ts.listed[server] = now
	}
}

// NoteRollCallEnded records that the roll call of term has a result for each address, so that the
// servers that it has not found are unlisted. With assumed, this process counts as listed, but only
// until the next call.
func (mg *Manager) NoteRollCallEnded(term *leader.Term, assumed bool) {
	ts := mg.stateOf(term)
	self := mg.host.Facts().Server
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.listKnown = true
	ts.assumed = wire.UUID{}
	if assumed {
		ts.assumed = self
	}
	ts.listed.forgetOlder(ListedFor)
}

// IsUnlisted reports whether the roll call of term has missed server.
func (mg *Manager) IsUnlisted(term *leader.Term, server wire.UUID) bool {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.isUnlistedLocked(server)
}

// isUnlistedLocked reports whether a roll call has missed server. ts.mu must be held.
func (ts *termState) isUnlistedLocked(server wire.UUID) bool {
	return ts.listKnown && !ts.listed.has(server) && server != ts.assumed
}

// ClearListed makes all processes count as listed, because a witness has replaced the roll call.
func (mg *Manager) ClearListed(term *leader.Term) {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.listKnown = false
	clear(ts.listed)
}

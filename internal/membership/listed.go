package membership

import (
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// Before processes without a witness form a cluster, they hold a roll call: they dial every seed
// address from Peers and Discover to look for an existing cluster. They would miss one whose voters
// are all at other addresses. The leader therefore holds roll calls too, and this file records
// which servers it found at seed addresses. The planner moves the votes to these "listed" servers.

// ListedFor is how long a process still counts as being in the seed list after a lookup last
// returned its address. Caching can make lookups inconsistent for about this duration, and we don't
// want votes to move back and forth as a result.
const ListedFor = 30 * time.Second

// NoteListed records that term's roll call found servers at seed addresses.
func (mg *Manager) NoteListed(term *leader.Term, servers []wire.UUID) {
	ts := mg.stateOf(term)
	now := time.Now()
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, server := range servers {
		ts.listed[server] = now
	}
}

// NoteRollCallEnded records that the leader's roll call has a result for every seed address, so any
// server that wasn't found is outside the seed list.
//
// Set assumed if this process should count as listed until the next roll call finishes, even if it
// is missing from its own seed list, for example because it is presumably in the others' lists.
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

// IsUnlisted reports whether term's roll call completed without finding server.
func (mg *Manager) IsUnlisted(term *leader.Term, server wire.UUID) bool {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.isUnlistedLocked(server)
}

// isUnlistedLocked implements IsUnlisted. ts.mu must be held.
func (ts *termState) isUnlistedLocked(server wire.UUID) bool {
	return ts.listKnown && !ts.listed.has(server) && server != ts.assumed
}

// ClearListed discards the roll call's results, so that no server counts as outside the seed list.
// Call it once a witness has made the roll call unnecessary.
func (mg *Manager) ClearListed(term *leader.Term) {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.listKnown = false
	clear(ts.listed)
}

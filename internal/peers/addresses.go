package peers

import (
	"cmp"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// forgetAfter is how long a healthy cluster keeps the address of a server that has departed. It
// outlasts a restart, after which the server may need to be found there. Beyond that, the address
// is more likely to belong to another service, and both sides would report each dial as a rejected
// peer.
const forgetAfter = 10 * time.Minute

// addressBook remembers each server's last known address, for use after a restart or whenever
// gossip doesn't know the server. When it is full, it evicts the least recently updated entry.
type addressBook struct {
	entries map[wire.UUID]addressEntry
	updates uint64
}

type addressEntry struct {
	wire.Peer
	// at is the value of the addressBook.updates counter when this entry was written. The entry with
	// the lowest value is evicted first.
	at         uint64
	reassigned bool // another service now has the address; see MarkReassigned
	// absentFor is how long no live member has had the address; see AgeAddresses.
	absentFor time.Duration
}

// learn records a server's address and name. An empty name doesn't overwrite a known one.
func (b *addressBook) learn(server wire.UUID, p wire.Peer) {
	if server.IsZero() || p.Addr == "" {
		return
	}
	p.Name = cmp.Or(p.Name, b.entries[server].Name)
	b.updates++
	if b.entries == nil {
		b.entries = make(map[wire.UUID]addressEntry)
	}
	b.entries[server] = addressEntry{Peer: p, at: b.updates}
	if len(b.entries) <= wire.MaxPeers {
		return
	}
	oldest := server
	for u, p := range b.entries {
		if p.at < b.entries[oldest].at {
			oldest = u
		}
	}
	delete(b.entries, oldest)
}

// setName records the name that server reported in a handshake.
func (b *addressBook) setName(server wire.UUID, name string) {
	if p, ok := b.entries[server]; ok {
		p.Name = name
		b.entries[server] = p
	}
}

// age adds the elapsed time to each entry whose address no live member has. It deletes those that
// have reached forgetAfter, unless keep returns true for their server.
func (b *addressBook) age(elapsed time.Duration, members []gossip.Member, keep func(server wire.UUID) bool) {
	for server, e := range b.entries {
		e.absentFor += elapsed
		if slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Addr == e.Addr && gossip.IsLive(m) }) {
			e.absentFor = 0
		}
		b.entries[server] = e
		if e.absentFor >= forgetAfter && !keep(server) {
			delete(b.entries, server)
		}
	}
}

// peers returns the entries in the form stored in the DataDir.
func (b *addressBook) peers() map[wire.UUID]wire.Peer {
	out := make(map[wire.UUID]wire.Peer, len(b.entries))
	for u, p := range b.entries {
		out[u] = p.Peer
	}
	return out
}

// find returns server's address. It prefers the address of the server's live process in the gossip
// member list, then the remembered address, then the address of a process that failed or left. The
// order matters because after a restart at a new address, gossip shows both the old and the new
// process for minutes (hazard 29 in docs/contributing/hazards.md).
func (b *addressBook) find(server wire.UUID, members []gossip.Member) (string, bool) {
	m, seen := gossip.LatestInstance(server, members)
	if seen && gossip.IsLive(m) {
		b.learn(server, wire.Peer{Name: m.Name, Addr: m.Addr})
		return m.Addr, true
	}
	if p, ok := b.entries[server]; ok {
		return p.Addr, true
	}
	return m.Addr, seen
}

// AddrOf returns server's address, and whether it is known.
func (ps *Peers) AddrOf(server wire.UUID) (string, bool) {
	members := ps.Gossip.Members()
	self := ps.host.ServerID()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if server == self {
		return ps.cfg.SelfAddr, true
	}
	return ps.addrs.find(server, members)
}

// Remember records server's address.
func (ps *Peers) Remember(server wire.UUID, addr string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.addrs.learn(server, wire.Peer{Addr: addr})
}

// LearnPeers records the addresses of any servers that aren't already known.
func (ps *Peers) LearnPeers(peers map[wire.UUID]wire.Peer) {
	self := ps.host.ServerID()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for server, p := range peers {
		if _, known := ps.addrs.entries[server]; !known && server != self {
			ps.addrs.learn(server, p)
		}
	}
}

// Remembered returns the last known addresses of servers, to try in addition to the configured seed
// list. After a restart or a long partition, the servers may be at addresses that the seed list
// doesn't include.
func (ps *Peers) Remembered() []string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var out []string
	for _, p := range ps.addrs.entries {
		if p.Addr != ps.cfg.Addr && !p.reassigned && !slices.Contains(out, p.Addr) {
			out = append(out, p.Addr)
		}
	}
	slices.Sort(out)
	return out
}

// Remembers reports whether the address book has an entry for server.
func (ps *Peers) Remembers(server wire.UUID) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	_, known := ps.addrs.entries[server]
	return known
}

// RemembersPeer reports whether the address book has an entry with p's name and address.
func (ps *Peers) RemembersPeer(p wire.Peer) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, e := range ps.addrs.entries {
		if e.Peer == p {
			return true
		}
	}
	return false
}

// MarkReassigned excludes addr from the result of Remembered, because it now belongs to another
// service. It reports whether addr was in that result. AddrOf still returns the address, which is
// safe because the handshake rejects a dial that reaches the wrong server.
func (ps *Peers) MarkReassigned(addr string) (wasRemembered bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for server, e := range ps.addrs.entries {
		if e.Addr == addr && !e.reassigned {
			e.reassigned = true
			ps.addrs.entries[server] = e
			wasRemembered = true
		}
	}
	return wasRemembered
}

// NoteAddresses records the addresses of this cluster's live Raft servers.
func (ps *Peers) NoteAddresses() {
	members := ps.Gossip.Members()
	self := ps.host.ServerID()
	cluster := ps.host.ClusterID()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if cluster.IsZero() {
		return
	}
	noted := map[wire.UUID]bool{self: true}
	for _, m := range members {
		runsRaft := m.Voter || m.Leader || m.Standby
		isLiveServer := m.Cluster == cluster && runsRaft && gossip.IsLive(m)
		if !isLiveServer || noted[m.Server] {
			continue
		}
		noted[m.Server] = true
		latest, _ := gossip.LatestInstance(m.Server, members)
		ps.addrs.learn(m.Server, wire.Peer{Name: latest.Name, Addr: latest.Addr})
	}
}

// AgeAddresses counts the elapsed time against the servers that gossip doesn't list as live, and
// forgets those that have been absent for forgetAfter in total. It never forgets the leader, or a
// server for which inConfiguration returns true.
//
// The caller reports only the time during which absence is evidence of departure. A process that
// was partitioned or paused for an hour thus still knows where to look for the others.
func (ps *Peers) AgeAddresses(elapsed time.Duration, inConfiguration func(server wire.UUID) bool) {
	members := ps.Gossip.Members()
	leader := ps.ConnectedLeader()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.addrs.age(elapsed, members, func(server wire.UUID) bool { return server == leader || inConfiguration(server) })
}

// NameOf returns the name of a server's process, for messages. It falls back to the address, and
// then to the server ID.
func (ps *Peers) NameOf(server wire.UUID) string {
	if m, ok := gossip.LatestInstance(server, ps.Gossip.Members()); ok {
		return m.Name
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.addrs.entries[server]
	return cmp.Or(p.Name, p.Addr, "server "+server.String())
}

package gossip

import (
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// In plain memberlist every process lists every other one, so its cost grows with the fleet. Such a
// full mesh fails on busy machines: late replies to probes become suspicions that every process
// repeats, and then no cluster forms.
//
// So only a few processes, the hubs, list every process and are listed by every process. Voters and
// standbys are hubs. While there is no cluster, the processes with the lowest names are the hubs,
// because one of them will bootstrap the cluster. A client lists the hubs and a few other clients.
const (
	maxFounders = 8 // processes with the lowest names
	maxOthers   = 8 // other clients that a client lists; Status asks the leader for the rest
)

// A crowd is a fleet of so many processes that clients come and go all the time. Each reader of a
// hub's list visits all members, so the list shows the changes of clients in batches. Only the
// changes of servers are urgent.
const (
	crowd      = 64                     // processes
	crowdDelay = 500 * time.Millisecond // gathers many changes, and adds little to the delay of gossip
)

// isInCrowd reports whether m is one of the many clients of this server. t.mu must be held.
func (t *table) isInCrowd(m Meta) bool {
	isHubOfCrowd := t.self.Open && t.self.inRaft() && t.living >= crowd
	return isHubOfCrowd && !m.inRaft()
}

// inRaft reports whether the process is a member of a Raft configuration.
func (m Meta) inRaft() bool { return m.Voter || m.Standby || m.Leader }

// isServer reports whether m is a voter or standby of any cluster except the one that this process
// has given up. The servers of that cluster are dead or have given it up too, but gossip may list
// them as alive for some seconds. If they counted as servers, the founders of the next cluster
// would be no hubs in that time, and might not find each other. t.mu must be held.
func (t *table) isServer(m Meta) bool {
	return m.inRaft() && (m.Cluster != t.givenUp || t.givenUp.IsZero())
}

// switchCluster records that this process now belongs to the cluster next. t.mu must be held.
func (t *table) switchCluster(next wire.UUID) {
	switch {
	case next == t.self.Cluster:
		return
	case !t.self.Cluster.IsZero():
		t.givenUp = t.self.Cluster
	case next == t.givenUp:
		t.givenUp = wire.UUID{}
	}
	t.servers = 0
	for _, r := range t.rows {
		if r.isPresent() && t.isServer(r.Meta) {
			t.servers++
		}
	}
}

// wants reports whether this process lists m. t.mu must be held.
func (t *table) wants(m Meta) bool {
	eitherIsHub := t.isHub(t.self) || t.isHub(m)
	return eitherIsHub || sameNameOrServer(t.greetingMeta(), m) || !t.isLargeFleet()
}

// isLargeFleet reports whether the fleet is so large that clients list only a part of it. t.mu must
// be held.
func (t *table) isLargeFleet() bool {
	if t.hasServers() {
		return t.present()-t.servers >= maxOthers
	}
	return t.present() >= maxFounders+maxOthers
}

// hasServers reports whether a voter or standby is alive. t.mu must be held.
func (t *table) hasServers() bool { return t.servers > 0 || t.self.inRaft() }

// greeting describes the sender of an exchange, so that the receiver can choose which nodes to send
// back.
type greeting struct {
	Meta
	size int // the number of processes that the sender knows of
}

func (g greeting) encode() []byte {
	w := wire.NewWriter()
	w.Blob(g.Meta.encode())
	w.Uint(uint64(g.size))
	return w.Bytes()
}

func decodeGreeting(p []byte) (greeting, error) {
	r := wire.NewReader(p)
	meta := r.Blob(MaxMeta)
	size := r.Uint()
	if err := r.End(); err != nil {
		return greeting{}, err
	}
	m, err := decodeMeta(meta)
	return greeting{m, int(min(size, maxMembers))}, err
}

// Size estimates the number of live processes, including those that a client does not list. Derive
// the interval of periodic work from Size. With the length of Members, the clients of a large fleet
// would do that work too often.
func (g *Gossip) Size() int {
	t := &g.members
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.size()
}

func (t *table) size() int {
	if t.isHub(t.self) {
		return t.present() + 1
	}
	return max(t.present()+1, t.reportedSize)
}

// greeted records the fleet size from a greeting. Only a hub can lower the size, because a client
// sees only a part of the fleet.
func (t *table) greeted(g greeting) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isHub(g.Meta) || g.size > t.reportedSize {
		t.reportedSize = g.size
	}
}

// answeredWithSize records the fleet size from the answer to a probe, if node is a hub. Clients
// would pass an old size back and forth.
func (t *table) answeredWithSize(node string, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[node]; r != nil && t.isHub(r.Meta) {
		t.reportedSize = size
	}
}

// greeting returns the greeting of this process.
func (t *table) greeting() greeting {
	t.mu.Lock()
	defer t.mu.Unlock()
	return greeting{t.greetingMeta(), t.size()}
}

// greetingMeta returns the metadata for this process's greeting. It includes the stored server ID,
// so that peers report other processes with that ID. t.mu must be held.
func (t *table) greetingMeta() Meta {
	m := t.self
	if m.Server.IsZero() {
		m.Server = t.stored
	}
	return m
}

// sameNameOrServer reports whether a and b have the same name or server ID. If so, one of them is
// a duplicate or an earlier instance.
func sameNameOrServer(a, b Meta) bool {
	return a.Name == b.Name || !a.Server.IsZero() && a.Server == b.Server
}

// isHub reports whether m lists every process, and is listed by every process. t.mu must be held.
func (t *table) isHub(m Meta) bool {
	if t.isServer(m) {
		return true
	}
	if t.hasServers() {
		return false
	}
	lower := 0 // processes that may vote and have a lower name than m
	if t.self.MayVote && t.self.Name < m.Name {
		lower++
	}
	for _, r := range t.sorted {
		if r.Name >= m.Name || lower >= maxFounders {
			break
		}
		if r.isPresent() && r.MayVote {
			lower++
		}
	}
	return m.MayVote && lower < maxFounders
}

// Partial reports whether Members may lack clients.
func (g *Gossip) Partial() bool {
	t := &g.members
	t.mu.Lock()
	defer t.mu.Unlock()
	// The list alone looks complete when one of its few clients has just become a server.
	hasHeardOfMore := t.hasServers() && t.size()-t.servers > maxOthers
	return (t.isLargeFleet() || hasHeardOfMore) && !t.isHub(t.self)
}

// metaOf returns the metadata of node, or the zero Meta if node is unknown.
func (t *table) metaOf(node string) (m Meta) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[node]; r != nil {
		m = r.Meta
	}
	return m
}

// nodesFor returns the nodes to send to reader in an exchange, or nil for all nodes. The result
// includes reader, so that it can refute a report of its own failure.
func (t *table) nodesFor(reader Meta) map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sendsAllTo(reader) {
		return nil
	}
	nodes := map[string]bool{t.self.Instance.String(): true, reader.Instance.String(): true}
	others := t.othersFor(reader, func(Meta) bool { return true })
	for _, r := range append(t.neededBy(reader), others...) {
		nodes[r.Instance.String()] = true
	}
	return nodes
}

// sendsAllTo reports whether reader gets the whole list in an exchange. t.mu must be held.
func (t *table) sendsAllTo(reader Meta) bool { return t.isHub(reader) || !t.isLargeFleet() }

// isNeededBy reports whether reader must list m. t.mu must be held.
func (t *table) isNeededBy(reader, m Meta) bool { return t.isHub(m) || sameNameOrServer(reader, m) }

// neededBy returns the hubs and the duplicates of reader. t.mu must be held.
func (t *table) neededBy(reader Meta) (rows []*row) {
	for _, r := range t.candidatesFor(reader) {
		isPeer := r.isPresent() && r.Instance != reader.Instance
		if isPeer && t.isNeededBy(reader, r.Meta) && !slices.Contains(rows, r) {
			rows = append(rows, r)
		}
	}
	return rows
}

// candidatesFor returns rows that include the hubs and the duplicates of reader. It avoids a visit
// of each row of a crowd. t.mu must be held.
func (t *table) candidatesFor(reader Meta) []*row {
	if t.living < crowd || !t.hasServers() {
		return t.sorted
	}
	rows := append(slices.Collect(maps.Keys(t.inRaft)), t.instances(reader.Name)...)
	if reader.Durable { // only a copied DataDir gives another name the same server ID
		for _, r := range t.sorted {
			if r.Server == reader.Server {
				rows = append(rows, r)
			}
		}
	}
	return rows
}

// othersFor returns maxOthers random clients that are usable, or all if there are no more. With
// fewer, reader takes its list for the whole fleet. t.mu must be held.
func (t *table) othersFor(reader Meta, usable func(Meta) bool) (rows []*row) {
	for r := range t.drawRows {
		isOther := r.isPresent() && !t.isNeededBy(reader, r.Meta)
		if isOther && !slices.Contains(rows, r) && usable(r.Meta) {
			rows = append(rows, r)
		}
		if len(rows) == maxOthers {
			break
		}
	}
	return rows
}

// drawRows yields random rows, and then all rows, because the draws miss some. Unlike a shuffle, it
// costs little if the caller stops early. t.mu must be held.
func (t *table) drawRows(yield func(*row) bool) {
	for range t.sorted {
		if !yield(t.sorted[rand.IntN(len(t.sorted))]) {
			return
		}
	}
	slices.Values(t.sorted)(yield)
}

// A client sends its updates to few peers. So after a change of its list, a hub exchanges lists
// with another hub. These constants set the delay.
const (
	shareAfter     = gossipInterval       // the shortest delay among founders
	shareOpenAfter = probeInterval        // in an open cluster, whose leader gets each update directly
	shareHops      = 8                    // of an exchange, so that those of a busy hub do not pile up
	shareEach      = 5 * time.Millisecond // for each process, because a longer list costs more to send
)

// shareChanges exchanges member lists after each change of the list. It returns at Close.
func (g *Gossip) shareChanges() {
	for {
		select {
		case <-g.share:
		case <-g.ctx.Done():
			return
		}
		select {
		case <-time.After(jitter(g.members.sharePause() + g.cfg.Lag.Extension(shareHops))):
		case <-g.ctx.Done():
			return
		}
		partner, failed := g.members.partners()
		for _, p := range []string{partner, failed} {
			if p != "" {
				// The goroutine ends with streamTimeout or Shutdown.
				g.cfg.Spawner.GoIn(&g.wg, func() { _, _ = g.ml.Join([]string{p}) })
			}
		}
		if failed != "" {
			base.Wake(g.share)
		}
	}
}

func (t *table) sharePause() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	least := shareAfter
	if t.self.Open {
		least = shareOpenAfter
	}
	return max(least, time.Duration(t.living)*shareEach)
}

// partners chooses the peers for the next exchanges. partner is another hub; it is
// empty if all processes have full lists. failed is a process that was just declared Failed. In a
// large fleet, or without UDP, that process may not otherwise learn of it.
func (t *table) partners() (partner, failed string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isLarge := t.isLargeFleet()
	isHub := t.isHub(t.self)
	needsPartner := isLarge && isHub
	// A client of a large fleet leaves the failed clients to the hubs.
	rechecksAll := !isLarge || isHub
	for _, i := range rand.Perm(len(t.sorted)) {
		r := t.sorted[i]
		at := r.Instance.String() + "/" + r.addr.String()
		needsRecheck := r.State == Failed && r.rechecks > 0
		switch {
		case needsPartner && r.State == Alive:
			if partner == "" && t.isHub(r.Meta) {
				partner = at
			}
		case needsRecheck && failed == "":
			if rechecksAll || t.isServer(r.Meta) {
				failed = at
				r.rechecks--
			}
		}
	}
	return partner, failed
}

// Packets may miss a process, and memberlist repairs that only after 15 seconds or more. In two
// cases a process does not wait for the repair. It exchanges member lists over a stream.

const (
	syncWithin     = base.GossipDelay // spreads the exchanges of clients that start together
	foundersSynced = 2                // processes that syncWithFounders calls
)

// syncWithVoter makes a client of a large cluster exchange lists once with a voter or standby. If
// the client has joined through other clients, it may lack a voter, and the voters may not list it.
// syncWithVoter returns at Close.
func (g *Gossip) syncWithVoter() {
	var synced wire.UUID // the cluster of the last exchange
	for {
		if g.sleep(time.Until(base.NextTick(syncWithin/5))) != nil {
			return
		}
		self := g.members.selfMeta()
		if !self.Open || self.Cluster == synced || !g.Partial() {
			continue
		}
		if g.sleep(base.Jitter(syncWithin*4/5)) != nil {
			return
		}
		addrs := g.members.hubAddresses()
		if len(addrs) == 0 {
			continue
		}
		if err := g.SyncWith(addrs[rand.IntN(len(addrs))]); err == nil {
			synced = self.Cluster
		}
	}
}

// syncWithFounders tells the likely founders of the next cluster that this process has given up its
// cluster. It uses streams, because after several restarts most packets are addressed to dead
// instances, and their successors drop them. A large cluster has enough live receivers and does not
// need this. syncWithFounders does not block.
func (g *Gossip) syncWithFounders() {
	for _, addr := range g.members.founderAddresses() {
		// The goroutine ends with memberlist's stream timeout, or Shutdown.
		g.cfg.Spawner.GoIn(&g.wg, func() { _ = g.SyncWith(addr) })
	}
}

// leader returns the other process that announces the latest term in this process's cluster.
func (t *table) leader() (node string, addr netip.AddrPort, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var latest *row
	for r := range t.inRaft {
		saysItLeads := r.Leader && r.Cluster == t.self.Cluster
		if saysItLeads && (latest == nil || r.Term > latest.Term) {
			latest = r
		}
	}
	if latest == nil {
		return "", netip.AddrPort{}, false
	}
	return latest.Instance.String(), latest.addr, true
}

// hubAddresses returns the addresses of the living hubs.
func (t *table) hubAddresses() (addrs []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.sorted {
		if r.isPresent() && t.isHub(r.Meta) {
			addrs = append(addrs, r.addr.String())
		}
	}
	return addrs
}

// founderAddresses returns the addresses of the living processes with the lowest names that may
// vote. In a large cluster it returns none.
func (t *table) founderAddresses() (addrs []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.size() > maxFounders+maxOthers {
		return nil
	}
	for _, r := range t.sorted {
		if r.isPresent() && r.MayVote && len(addrs) < foundersSynced {
			addrs = append(addrs, r.addr.String())
		}
	}
	return addrs
}

package gossip

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

// memberlist's own list isn't enough for this package's callers. It omits dead processes, which
// operators want to see, and it knows nothing about clusters. We therefore maintain our own table
// from memberlist's events. The table also decides which processes memberlist may add.
//
// A process is foreign if both it and this process belong to formed clusters, and those clusters
// differ. The table tracks foreign processes separately, so that they are never mistaken for peers
// but the two leaders can still find each other.

// State is the liveness of a process, as this process sees it.
type State string

const (
	Alive   State = "alive"
	Suspect State = "suspect" // not responding to this process's probes
	Failed  State = "failed"
	Left    State = "left"
)

// Member is the last known state of one process.
type Member struct {
	Meta
	State State
	Since time.Time // when we learned that the member was alive, had failed or had left
}

// Member table limits and timeouts.
const (
	maxMembers = filter.MaxMembers // maximum live members; more are rejected
	maxDead    = 1024              // maximum dead members; the oldest are forgotten
	// extraDead is how far the number of dead members may exceed maxDead before we prune them. The
	// slack saves us from sorting them on every death.
	extraDead  = maxDead / 8
	maxForeign = 64
	deadFor    = 5 * time.Minute // how long operators can still see a dead member
	foreignFor = 5 * time.Minute // how long another cluster's member stays listed

	foreignLogDelay = 5 * time.Second // how long two clusters may coexist before we log it

	// suspectAfter is the delay between a missed probe and marking the peer Suspect. It leaves time
	// for memberlist's indirect and TCP probes to succeed.
	suspectAfter = probeInterval / 2
	// suspectFor is how long a peer stays Suspect after a missed probe. If memberlist hasn't declared
	// the peer Failed by then, the peer must have responded to another process.
	suspectFor = 20 * probeInterval
)

var (
	errForeign  = errors.New("the process belongs to another open cluster")
	errUnlisted = errors.New("a client that this process does not list")
	errForged   = errors.New("forged metadata for a process of this cluster")
	errFull     = fmt.Errorf("more than %d processes", maxMembers)
)

// table holds the known state of the other processes. memberlist calls into it while holding its
// own lock, so table must never call memberlist.
type table struct {
	log     *slog.Logger
	repeats base.LogLimiter
	stored  wire.UUID // saved server ID that this process may reuse; see Config.Stored

	missedProbes atomic.Int64 // this process's direct probes that got no ack

	mu             sync.Mutex // guards the fields below
	self           Meta
	since          time.Time
	closed         bool
	rows           map[string]*row             // known processes, by memberlist node name
	sorted         []*row                      // all rows, sorted by process name and instance
	inRaft         map[*row]bool               // live processes that announce a Raft role
	living         int                         // number of processes listed as Alive
	superseded     int                         // number of Alive rows made obsolete by a restart
	servers        int                         // number of live voters and standbys
	abandoned      wire.UUID                   // the cluster this process last abandoned
	reportedSize   int                         // fleet size as reported by peers
	foreign        map[wire.UUID]foreignMember // other clusters' members, by instance
	foreignCluster wire.UUID                   // the other cluster that gossip last mentioned
	foreignSince   time.Time                   // when foreignCluster was first seen
	listed         []Member                    // cached, read-only member list; nil if stale
	listedUntil    time.Time                   // when the cached list expires
}

type row struct {
	Member
	addr     netip.AddrPort // the address for packets
	missedAt time.Time      // first missed probe since the last reply; zero if none
	// rechecks is how many more list exchanges to attempt with this peer after it was marked Failed,
	// to let it refute the failure if it is alive.
	rechecks   int
	superseded bool // true if the process has restarted, so a newer row replaces this one
	foreign    bool // true if the process is in another formed cluster, so Members omits it
	displaced  bool // true if a different server has responded at this process's address
	// hasDeparted is true if the process has announced its departure. That notice may overtake the
	// metadata that says Leaving.
	hasDeparted bool
}

// foreignMember is a process that belongs to another formed cluster.
type foreignMember struct {
	Member
	// sinceOpening is true if a gossip message mentioned the process after our own cluster formed. If
	// it is false, our information is older, and the process may have died with the cluster that ours
	// replaced.
	sinceOpening bool
}

func (t *table) init(self Meta, log *slog.Logger) {
	t.self = self
	t.log = log
	t.since = time.Now()
	t.rows = map[string]*row{}
	t.inRaft = map[*row]bool{}
	t.foreign = map[wire.UUID]foreignMember{}
}

func (t *table) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true // ignore later events, since memberlist's timers may still fire
}

func (t *table) selfMeta() Meta {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.self
}

// setSelf replaces this process's metadata with m, keeping the instance, name and address. It
// reports whether anything changed.
func (t *table) setSelf(m Meta) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.Instance = t.self.Instance
	m.Name = t.self.Name
	m.Addr = t.self.Addr
	if m == t.self {
		return false
	}
	t.switchCluster(m.Cluster)
	t.self = m
	t.listed = nil
	// Once our cluster has formed, some peers may turn out to belong to a different cluster.
	for _, r := range t.rows {
		r.foreign = t.isForeign(r.Meta)
		if r.foreign && r.State == Alive {
			t.keepForeign(r.Meta, t.foreign[r.Instance].sinceOpening)
		}
	}
	return true
}

// isForeign reports whether m and this process belong to different clusters that have both formed.
// A cluster that is still forming doesn't count: its processes must be able to see the other
// cluster, so that they can abandon their own.
func (t *table) isForeign(m Meta) bool {
	return m.inOpenCluster() && t.self.inOpenCluster() && m.Cluster != t.self.Cluster
}

func (m Meta) inOpenCluster() bool { return m.Open && !m.Cluster.IsZero() }

// forged reports whether a claim that node belongs to another formed cluster should be treated as a
// forgery. That is the case if node is a known member of our own formed cluster, because a running
// process never moves directly from one formed cluster to another: it has to abandon its cluster
// first. Accepting a forgery would hide the member until its next update. t.mu must be held.
func (t *table) forged(node string) bool {
	r := t.rows[node]
	return r != nil && r.Open && r.Cluster == t.self.Cluster
}

// parseNode decodes and validates the metadata of n.
func parseNode(n *memberlist.Node) (Meta, error) {
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return Meta{}, err
	}
	if m.Instance.String() != n.Name {
		return Meta{}, fmt.Errorf("%w: instance %s under the name of %.40q", wire.ErrMalformed, m.Instance, n.Name)
	}
	if a, ok := netip.AddrFromSlice(n.Addr); !ok || a.Unmap().IsUnspecified() || n.Port == 0 {
		return Meta{}, fmt.Errorf("%w: no address for packets", wire.ErrMalformed)
	}
	// Admitting a node with a different protocol version range would make memberlist reject all later
	// exchanges.
	if n.PMin != memberlist.ProtocolVersionMin || n.PMax != memberlist.ProtocolVersionMax || n.DMin|n.DMax|n.DCur != 0 {
		return Meta{}, fmt.Errorf("%w: memberlist protocol %d to %d", wire.ErrMalformed, n.PMin, n.PMax)
	}
	return m, nil
}

// recordIfForeignNode records n if it belongs to another formed cluster, and reports whether it
// did.
func (t *table) recordIfForeignNode(n *memberlist.Node) bool {
	m, err := parseNode(n)
	return err == nil && t.recordIfForeign(n.Name, m)
}

// recordIfForeign records m if it belongs to another formed cluster, and reports whether it did.
func (t *table) recordIfForeign(node string, m Meta) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	foreign := t.isForeign(m) && !t.forged(node)
	if foreign {
		t.recordForeign(m)
	}
	return foreign
}

// admit checks memberlist's announcement that n is alive. An error keeps the node out of
// memberlist.
func (t *table) admit(n *memberlist.Node) error {
	m, err := parseNode(n)
	if err != nil {
		if t.repeats.Allow(time.Now(), "malformed") {
			t.log.Warn("peer rejected: its gossip cannot be read; "+
				"check that it runs a compatible release of distlock, or block it from this port", "addr", n.Address(), "error", err)
		}
		return err
	}
	err = t.checkAlive(n.Name, m)
	if errors.Is(err, errFull) && t.repeats.Allow(time.Now(), "full") {
		t.log.Warn("peer rejected: the cluster has too many members; stop any processes that don't need locks",
			"member", m.Name, "addr", m.Addr)
	}
	return err
}

// checkAlive handles an alive message for process m, and returns an error if m must not be listed.
// An accepted message also clears any missed probe recorded for m.
func (t *table) checkAlive(node string, m Meta) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.rows[node]
	if t.isForeign(m) && t.forged(node) {
		return errForged
	}
	if t.isForeign(m) {
		if r != nil {
			r.foreign = true
			t.listed = nil
		}
		t.recordForeign(m)
		return errForeign
	}
	if r == nil || r.State != Alive {
		if t.living >= maxMembers {
			return errFull
		}
		if !t.wants(m) && !t.replacesListed(m) {
			return errUnlisted
		}
	}
	if r != nil && r.State == Alive {
		t.setMissedAt(r, time.Time{})
	}
	return nil
}

// put records the state that memberlist reported for n. It returns true if the change is
// immediately visible in Members, and false if the change was batched or ignored.
func (t *table) put(n *memberlist.Node, s State) bool {
	m, err := parseNode(n)
	if err != nil {
		return false // cannot happen: admit rejects such nodes
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	now := time.Now()
	r := t.rows[n.Name]
	if r == nil {
		r = &row{Member: Member{State: Failed, Since: now}}
	} else if r.Name != m.Name {
		t.remove(n.Name)
	}
	if s == Failed && (r.hasDeparted || m.Leaving) {
		s = Left
	}
	canWait := t.isBatchedClient(r.Meta) && t.isBatchedClient(m)
	t.count(r, -1)
	if wasAlive := r.State == Alive; wasAlive != (s == Alive) {
		r.Since = now
		r.missedAt = time.Time{}
		r.rechecks = 0
		if s == Failed {
			// A live peer needs two list exchanges to recover: it learns from the first that it was marked
			// Failed, and refutes that in the second.
			r.rechecks = 2
		}
	}
	a, _ := netip.AddrFromSlice(n.Addr)
	r.Meta = m
	r.State = s
	r.addr = netip.AddrPortFrom(a.Unmap(), n.Port)
	r.foreign = t.isForeign(m)
	if s == Alive && !r.foreign {
		t.forgetForeignAt(m)
	}
	if !canWait {
		t.listed = nil
	} else if due := now.Add(clientBatchDelay); due.Before(t.listedUntil) {
		t.listedUntil = due
	}
	if t.rows[n.Name] == nil {
		t.add(n.Name, r)
	}
	t.count(r, 1)
	t.markSuperseded(r.Name)
	if len(t.rows)-t.living > maxDead+extraDead {
		t.pruneDead(now)
	}
	return !canWait
}

// pruneDead removes dead rows that have expired, and the oldest ones beyond maxDead. t.mu must be
// held.
func (t *table) pruneDead(now time.Time) {
	if len(t.rows) == t.living {
		return
	}
	var dead []string
	for name, r := range t.rows {
		if r.State == Alive {
			continue
		}
		if now.Sub(r.Since) > deadFor {
			t.remove(name)
			continue
		}
		dead = append(dead, name)
	}
	if len(dead) <= maxDead {
		return
	}
	slices.SortFunc(dead, func(a, b string) int { return t.rows[a].Since.Compare(t.rows[b].Since) })
	for _, name := range dead[:len(dead)-maxDead] {
		t.remove(name)
	}
}

// heard records a reply from node.
func (t *table) heard(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[node]; r != nil {
		t.setMissedAt(r, time.Time{})
	}
}

// missed records that the named node didn't acknowledge a probe.
func (t *table) missed(node string) {
	t.missedProbes.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[node]; r != nil && (r.missedAt.IsZero() || time.Since(r.missedAt) > suspectFor) {
		t.setMissedAt(r, time.Now())
	}
}

// setMissedAt records when r became unresponsive. A zero time clears it. t.mu must be held.
func (t *table) setMissedAt(r *row, at time.Time) {
	if !r.missedAt.Equal(at) {
		r.missedAt = at
		t.listed = nil
	}
}

// livingAt returns the addresses of the live processes.
func (t *table) livingAt() map[netip.AddrPort]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := make(map[netip.AddrPort]bool, t.living)
	for _, r := range t.rows {
		if r.State == Alive && !r.displaced {
			at[r.addr] = true
		}
	}
	return at
}

// ClustersByAddr maps the packet address (IP:port) of each live peer in a formed cluster to that
// cluster's ID. The caller owns the map.
func (g *Gossip) ClustersByAddr() map[string]wire.UUID {
	t := &g.members
	t.mu.Lock()
	defer t.mu.Unlock()
	at := make(map[string]wire.UUID, t.living)
	for _, r := range t.sorted {
		if r.isPresent() && r.Open {
			at[r.addr.String()] = r.Cluster
		}
	}
	return at
}

// NoteDisplaced records that gossip lists the given server at addr, but a different server
// responded there. This makes the search for peers try addr, although it normally skips the
// addresses of live members. Otherwise the new process wouldn't be found until the old one was
// marked Failed, which takes a long time if most members have restarted.
func (g *Gossip) NoteDisplaced(server wire.UUID, addr string) {
	t := &g.members
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.rows {
		if r.Server == server && r.Addr == addr {
			r.displaced = true
		}
	}
}

// firstRebroadcast returns the index in rebroadcastDelays of the first delay to use after a
// metadata change. A large cluster rebroadcasts only once, so it starts at the last delay.
func (t *table) firstRebroadcast() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.size() >= largeClusterSize {
		return len(rebroadcastDelays) - 1
	}
	return 0
}

// hasEnoughPeers reports whether enough peers are known for the peer search to slow down.
func (t *table) hasEnoughPeers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	expect := int(t.self.Expect)
	if !t.isHub(t.self) {
		expect = min(expect, maxOthers)
	}
	return t.present() > 0 && t.present()+1 >= expect
}

// recordForeign records that a gossip message showed m in another formed cluster. t.mu must be
// held.
func (t *table) recordForeign(m Meta) {
	now := time.Now()
	if t.foreignCluster != m.Cluster || now.Sub(t.foreignSince) > foreignFor {
		t.foreignCluster = m.Cluster
		t.foreignSince = now
	}
	t.keepForeign(m, true)
}

// keepForeign records m as a member of another cluster, and drops expired records. It doesn't add a
// new record if there are already maxForeign of them. t.mu must be held.
func (t *table) keepForeign(m Meta, sinceOpening bool) {
	now := time.Now()
	for id, c := range t.foreign {
		if now.Sub(c.Since) > foreignFor {
			delete(t.foreign, id)
		}
	}
	if _, ok := t.foreign[m.Instance]; ok || len(t.foreign) < maxForeign {
		t.foreign[m.Instance] = foreignMember{Member{Meta: m, State: Alive, Since: now}, sinceOpening}
	}
}

// forgetForeignAt is called when m is a live peer of ours. It deletes any record that shows m, or
// an earlier process at the same address, as a member of another cluster. Otherwise those records
// would be reported again once m stops. t.mu must be held.
func (t *table) forgetForeignAt(m Meta) {
	maps.DeleteFunc(t.foreign, func(_ wire.UUID, c foreignMember) bool { return c.Addr == m.Addr && c.Started <= m.Started })
}

// warnOfForeign logs an error if m's cluster has coexisted with ours for foreignLogDelay. A brief
// overlap is normal: when a new cluster replaces one that lost its quorum, the old cluster's last
// member joins within a second. t.mu must not be held, because the logger is user code.
func (t *table) warnOfForeign(m Meta) {
	t.mu.Lock()
	lasts := t.foreignCluster == m.Cluster && time.Since(t.foreignSince) >= foreignLogDelay
	t.mu.Unlock()
	if !lasts {
		return
	}
	if t.repeats.Allow(time.Now(), "foreign") {
		t.log.Error("two clusters of one group: a lock can have two holders; one cluster dissolves once the leaders can reach each other; "+
			"if the other cluster has no leader, stop its processes and move their DataDirs aside",
			"member", m.Name, "addr", m.Addr)
	}
}

func (t *table) listForeign() []Member {
	return t.listForeignWhere(func(foreignMember) bool { return true })
}

func (t *table) listForeignSinceOpening() []Member {
	return t.listForeignWhere(func(c foreignMember) bool { return c.sinceOpening })
}

func (t *table) listForeignWhere(matches func(foreignMember) bool) []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.foreign) == 0 {
		return nil
	}
	// If a member of our cluster is alive at an address, any member of another cluster that we saw at
	// that address has either exited or joined us.
	ours := map[string]bool{t.self.Addr: true}
	for _, r := range t.rows {
		if r.State == Alive && !r.foreign {
			ours[r.Addr] = true
		}
	}
	var all []Member
	for _, c := range t.foreign {
		if time.Since(c.Since) <= foreignFor && t.isForeign(c.Meta) && !ours[c.Addr] && matches(c) {
			all = append(all, c.Member)
		}
	}
	slices.SortFunc(all, order)
	return all
}

// list returns all members, sorted. Of the dead processes that share a name, it includes only the
// latest, and none if a process with that name is alive. The result is cached, because it is
// requested many times a second and changes rarely.
func (t *table) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); t.listed == nil || !now.Before(t.listedUntil) {
		t.pruneDead(now)
		t.relist(now)
	}
	return t.listed
}

// relist rebuilds the cached member list. It relies on t.sorted keeping processes with the same
// name adjacent. t.mu must be held.
func (t *table) relist(now time.Time) {
	self := Member{Meta: t.self, State: Alive, Since: t.since}
	all := make([]Member, 0, 1+len(t.sorted))
	t.listedUntil = now.Add(deadFor)
	until := func(at time.Time) { // moves the cache's expiry earlier, to the given time
		if at.After(now) && at.Before(t.listedUntil) {
			t.listedUntil = at
		}
	}
	selfIsIn := false
	for rest := t.sorted; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Name == rest[0].Name {
			n++
		}
		instances := rest[:n]
		rest = rest[n:]
		listedDead := t.deadToList(instances)
		for _, r := range instances {
			if !selfIsIn && order(self, r.Member) < 0 {
				all, selfIsIn = append(all, self), true
			}
			if r.State != Alive {
				until(r.Since.Add(deadFor + 1))
			}
			isHiddenDead := r.State != Alive && r != listedDead
			if r.foreign || isHiddenDead {
				continue
			}
			all = append(all, r.Member)
			if r.State == Alive && !r.missedAt.IsZero() {
				suspect, over := r.missedAt.Add(suspectAfter), r.missedAt.Add(suspectFor)
				until(suspect)
				until(over)
				if !now.Before(suspect) && now.Before(over) {
					all[len(all)-1].State = Suspect
				}
			}
		}
	}
	if !selfIsIn {
		all = append(all, self)
	}
	t.listed = all
}

// deadToList picks which of several runs of one named process to show as dead: the one that failed
// or left most recently. It returns nil if none is dead, or if a process with that name is alive.
// Members of other clusters are ignored. t.mu must be held.
func (t *table) deadToList(instances []*row) (last *row) {
	if instances[0].Name == t.self.Name {
		return nil
	}
	for _, r := range instances {
		switch {
		case r.foreign:
		case r.State == Alive:
			return nil
		case last == nil || r.Since.After(last.Since):
			last = r
		}
	}
	return last
}

func order(a, b Member) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), bytes.Compare(a.Instance[:], b.Instance[:]))
}

// add inserts a row and keeps t.sorted in order.
func (t *table) add(node string, r *row) {
	t.rows[node] = r
	i, _ := slices.BinarySearchFunc(t.sorted, r.Member, byRow)
	t.sorted = slices.Insert(t.sorted, i, r)
}

func (t *table) remove(node string) {
	i, ok := slices.BinarySearchFunc(t.sorted, t.rows[node].Member, byRow)
	if ok {
		t.sorted = slices.Delete(t.sorted, i, i+1)
	}
	delete(t.rows, node)
}

func byRow(r *row, m Member) int { return order(r.Member, m) }

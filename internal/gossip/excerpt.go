package gossip

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/hashicorp/memberlist"
)

// When a client exchanges member lists with a hub (a process that lists every peer), it receives
// only the subset that it needs, called an excerpt (see nodesFor). However, memberlist encodes the
// whole list for every exchange, so a hub's total work would be quadratic in the fleet size. To
// avoid that, a hub in a large cluster caches the last list that memberlist encoded and replies to
// clients from the cache. Any new information in the client's request is fed to memberlist as
// packets.
//
// This keeps the leader's work per member constant. Without the cache, a rolling update of the
// clients costs the leader about 60% more at 1,000 members, and the gap grows with the fleet. "make
// bench-scale" measures this.
//
// An excerpt includes only entries that are still current, because a new client would accept a
// stale one as true. If the client needs an entry that is stale or missing from the cache,
// memberlist handles the exchange and encodes a fresh list.

// cacheTimePerNode, multiplied by the number of nodes, is how long a cached member list stays
// usable. Scaling the lifetime with the list's length means that a process spends a constant
// fraction of its time encoding lists, however large the fleet.
const cacheTimePerNode = 2 * time.Millisecond

// cachedMemberList is an immutable copy of a member list that memberlist encoded for an exchange.
type cachedMemberList struct {
	nodes map[string]filter.Node // by name
	until time.Time
}

// trim takes an outgoing member list, and returns it without the nodes that the recipient doesn't
// need. Any other kind of stream message is returned unchanged.
func (t *transport) trim(p []byte, reader Meta) []byte {
	if reader.Instance.IsZero() {
		return p
	}
	wanted := t.members.nodesFor(reader)
	if wanted == nil {
		return p
	}
	x, ok := t.filter.DecodeExchange(slices.Clone(p)) // Write must not retain p
	if !ok {
		return p
	}
	t.cacheList(x.Nodes)
	x.Nodes = slices.DeleteFunc(x.Nodes, func(n filter.Node) bool { return !wanted[n.Name] })
	return t.filter.EncodeExchange(x)
}

// cacheList caches the nodes that memberlist just encoded. If there are fewer than
// largeClusterSize, it clears the cache instead.
func (t *transport) cacheList(nodes []filter.Node) {
	if len(nodes) < largeClusterSize {
		t.cachedList.Store(nil)
		return
	}
	list := &cachedMemberList{make(map[string]filter.Node, len(nodes)), time.Now().Add(time.Duration(len(nodes)) * cacheTimePerNode)}
	for _, n := range nodes {
		list.nodes[n.Name] = n
	}
	t.cachedList.Store(list)
}

// replyFromCache answers a peer's request to exchange member lists from the cached list, without
// involving memberlist. It returns the reply, or nil if memberlist has to handle the message.
func (t *transport) replyFromCache(message []byte, reader Meta) []byte {
	list := t.cachedList.Load()
	if list == nil || time.Now().After(list.until) || reader.Instance.IsZero() {
		return nil
	}
	nodes := t.members.excerpt(list, reader)
	if nodes == nil {
		return nil
	}
	request, ok := t.filter.DecodeExchange(message)
	// Each node in the request may be fed to memberlist as a packet. A long list could overflow
	// memberlist's packet queue, so let memberlist handle that exchange itself.
	if !ok || len(request.Nodes) >= largeClusterSize {
		return nil
	}
	self := t.members.greeting()
	for _, n := range request.Nodes {
		if !n.Equal(list.nodes[n.Name]) {
			t.merge(n, self.Instance.String())
		}
	}
	return t.filter.EncodeExchange(filter.Exchange{Nodes: nodes, UserState: self.encode(), Join: request.Join})
}

// merge feeds one node from a peer's list to memberlist as a packet. self is the local node name.
func (t *transport) merge(n filter.Node, self string) {
	p, err := t.filter.NodePacket(n, self)
	if err != nil {
		return // the node's state is unknown, so memberlist would ignore it too
	}
	select {
	case t.in <- p:
	case <-t.ctx.Done():
	}
}

// excerpt returns the nodes from the cached member list that the requesting peer needs. It returns
// nil if the peer needs the full list, or if any node that it needs is stale in the cache.
func (t *table) excerpt(list *cachedMemberList, reader Meta) (nodes []filter.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := t.rows[reader.Instance.String()]
	mustRefute := own != nil && own.State != Alive
	if t.sendsAllTo(reader) || mustRefute || !list.isCurrent(t.self) {
		return nil
	}
	needed := t.neededBy(reader)
	others := t.othersFor(reader, list.isCurrent)
	if len(others) < maxOthers || slices.ContainsFunc(needed, func(r *row) bool { return !list.isCurrent(r.Meta) }) {
		return nil
	}
	nodes = append(nodes, list.nodes[t.self.Instance.String()])
	for _, r := range append(needed, others...) {
		nodes = append(nodes, list.nodes[r.Instance.String()])
	}
	// Include the requesting peer's own entry, so that the peer finds out if it is suspected of having
	// failed, and can refute that.
	if n, isWritten := list.nodes[reader.Instance.String()]; isWritten {
		nodes = append(nodes, n)
	}
	return nodes
}

// isCurrent reports whether the cached list shows the process described by m as alive, and with the
// same metadata.
func (l *cachedMemberList) isCurrent(m Meta) bool {
	entry, isWritten := l.nodes[m.Instance.String()]
	if !isWritten || entry.State != memberlist.StateAlive {
		return false
	}
	written, err := decodeMeta(entry.Meta)
	return err == nil && written == m
}

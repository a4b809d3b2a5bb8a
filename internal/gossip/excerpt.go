package gossip

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/hashicorp/memberlist"
)

// In an exchange, a client gets only an excerpt of a hub's list (see nodesFor). But memberlist
// encodes its whole list for each exchange, so the work of a hub would grow with the square of the
// fleet. A hub of a crowd therefore keeps the list that memberlist has written last, and answers
// clients from it. memberlist then gets the client's news as packets.
//
// This keeps the leader's work for each member constant. Without it, a rolling update of the
// clients costs the leader about 60 % more at 1,000 members, and the gap grows with the fleet.
// "make bench-scale" measures that work.
//
// An excerpt has only entries that are still current, because a new client would believe an old
// one. If the list lacks such an entry that the client needs, memberlist writes a new list.

// reuseEach is the time for which a written list is reused, for each of its nodes. So the share of
// a hub's time that goes into writing lists is the same for each size.
const reuseEach = 2 * time.Millisecond

// writtenList is a list that memberlist has written. It is never modified.
type writtenList struct {
	nodes map[string]filter.Node // by name
	until time.Time
}

// trim returns the outgoing stream message p. If it is an exchange, it keeps only the nodes that
// reader needs.
func (t *transport) trim(p []byte, reader Meta) []byte {
	if reader.Instance.IsZero() {
		return p
	}
	wanted := t.members.nodesFor(reader)
	if wanted == nil {
		return p
	}
	x, ok := t.filter.DecodeExchange(slices.Clone(p)) // a Write must not keep p
	if !ok {
		return p
	}
	t.keepList(x.Nodes)
	x.Nodes = slices.DeleteFunc(x.Nodes, func(n filter.Node) bool { return !wanted[n.Name] })
	return t.filter.EncodeExchange(x)
}

// keepList keeps the nodes that memberlist has written, if they are a crowd.
func (t *transport) keepList(nodes []filter.Node) {
	if len(nodes) < crowd {
		t.written.Store(nil)
		return
	}
	list := &writtenList{make(map[string]filter.Node, len(nodes)), time.Now().Add(time.Duration(len(nodes)) * reuseEach)}
	for _, n := range nodes {
		list.nodes[n.Name] = n
	}
	t.written.Store(list)
}

// answerFromList handles the incoming stream message of reader in memberlist's place, and returns
// the reply. It returns nil if memberlist must handle the message.
func (t *transport) answerFromList(message []byte, reader Meta) []byte {
	list := t.written.Load()
	if list == nil || time.Now().After(list.until) || reader.Instance.IsZero() {
		return nil
	}
	nodes := t.members.excerpt(list, reader)
	if nodes == nil {
		return nil
	}
	request, ok := t.filter.DecodeExchange(message)
	if !ok || len(request.Nodes) >= crowd { // so many packets could overflow memberlist's queue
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

// merge passes a node of a peer's list to memberlist, whose own node is self.
func (t *transport) merge(n filter.Node, self string) {
	p, err := t.filter.NodePacket(n, self)
	if err != nil {
		return // memberlist ignores an unknown state too
	}
	select {
	case t.in <- p:
	case <-t.ctx.Done():
	}
}

// excerpt returns the nodes of list that reader needs. It returns nil if reader needs all nodes, or
// if list is too old for it.
func (t *table) excerpt(list *writtenList, reader Meta) (nodes []filter.Node) {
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
	if n, isWritten := list.nodes[reader.Instance.String()]; isWritten { // it may be a suspect there
		nodes = append(nodes, n)
	}
	return nodes
}

// isCurrent reports whether l has the process m as alive, and with this metadata.
func (l *writtenList) isCurrent(m Meta) bool {
	entry, isWritten := l.nodes[m.Instance.String()]
	if !isWritten || entry.State != memberlist.StateAlive {
		return false
	}
	written, err := decodeMeta(entry.Meta)
	return err == nil && written == m
}

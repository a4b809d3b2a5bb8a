package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

// startIn starts process i in an open cluster. Process 0 is the only voter, and the seed of all.
func (w *world) startIn(cluster wire.UUID, i int, keys [][]byte) *proc {
	w.change = func(c *Config) {
		c.Self.Cluster = cluster
		c.Self.Open = true
		c.Self.Voter = i == 0
		c.Keys = keys
	}
	return w.startWith(i, 2, w.seeds[:1])
}

func (p *proc) lists(m Meta) bool {
	return slices.ContainsFunc(p.Members(), func(o Member) bool { return o.Meta == m && o.State == Alive })
}

func TestVirtualHubOfACrowdReusesItsList(t *testing.T) {
	for name, keys := range map[string][][]byte{"plain": nil, "encrypted": {key('k')}} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				const moment = 5 * time.Millisecond // enough for an exchange, but not for gossip
				w := newWorld(t, largeClusterSize+3)
				cluster := wire.NewUUID()
				defer w.end()
				for i := range largeClusterSize + 1 {
					w.startIn(cluster, i, keys)
					time.Sleep(time.Millisecond)
				}
				time.Sleep(moment)
				hub := w.procs[0]
				written := hub.tr.cachedList.Load()

				client := w.startIn(cluster, largeClusterSize+1, keys)
				time.Sleep(moment)
				if written == nil || hub.tr.cachedList.Load() != written {
					t.Error("memberlist has written its list again")
				}
				if !client.lists(hub.members.selfMeta()) || client.Size() < largeClusterSize {
					t.Errorf("the client lists %s, of %d", see(client.Gossip), client.Size())
				}
				if hub.members.metaOf(client.node) != client.members.selfMeta() {
					t.Error("the hub has not learned of the client")
				}

				// As in memberlist's own merge, a reported death is only a suspicion, but a leave counts.
				node := written.nodes[w.procs[1].node]
				reported := w.procs[1].members.selfMeta()
				w.crash(1)
				for _, node.State = range []memberlist.NodeStateType{memberlist.StateDead, memberlist.StateLeft} {
					before := hub.ml.NumMembers()
					hub.tr.merge(node, hub.node)
					time.Sleep(moment)
					if removed := hub.ml.NumMembers() < before; removed != (node.State == memberlist.StateLeft) {
						t.Errorf("%s in state %d: removed is %t", reported.Name, node.State, removed)
					}
				}

				leads := hub.members.selfMeta()
				leads.Leader = true
				hub.Update(leads)
				hub.Members() // caches the list
				client = w.startIn(cluster, largeClusterSize+2, keys)
				time.Sleep(moment)
				if !client.lists(leads) {
					t.Error("the client has got an old entry of the hub")
				}
				time.Sleep(clientBatchDelay)
				if !hub.lists(client.members.selfMeta()) {
					t.Errorf("the hub does not list the client after %s", clientBatchDelay)
				}
			})
		})
	}
}

// hubOfCrowd returns the table of a voter, its clients, and the list that it has written of them.
func hubOfCrowd() (hub *table, clients []Meta, list *cachedMemberList) {
	self := meta("hub")
	self.Voter = true
	hub = newTable(self, nil)
	clients = addClients(hub, "early", largeClusterSize, Alive)
	list = &cachedMemberList{nodes: map[string]filter.Node{}}
	for _, m := range append(clients, self) {
		list.nodes[m.Instance.String()] = filter.Node{Name: m.Instance.String(), Meta: m.encode()}
	}
	return hub, clients, list
}

func addClients(hub *table, prefix string, n int, s State) (clients []Meta) {
	for i := range n {
		clients = append(clients, meta(fmt.Sprint(prefix, i)))
		hub.put(node(clients[i]), s)
	}
	return clients
}

// With fewer other clients, the reader would take its list for the whole fleet.
func TestExcerptHasEnoughOtherClients(t *testing.T) {
	for _, late := range []State{Alive, Left} {
		hub, _, list := hubOfCrowd()
		addClients(hub, "late", 3*largeClusterSize, late)
		short := 0
		for range 1000 {
			if len(hub.excerpt(list, meta("reader"))) != 1+maxOthers {
				short++
			}
		}
		if short > 0 {
			t.Errorf("the later clients are %s: %d of 1,000 excerpts lack clients", late, short)
		}
	}
}

// A new process knows no later entry, so it believes an old one.
func TestExcerptHasNoOldEntry(t *testing.T) {
	for name, c := range map[string]func(written, reader *Meta){
		"a client that has led": func(written, _ *Meta) { written.Voter, written.Leader = true, true },
		"a duplicate that had not announced its server": func(written, reader *Meta) {
			reader.Durable = true
			reader.Server = written.Server
			clear(written.Server[:])
		},
	} {
		hub, clients, list := hubOfCrowd()
		written, reader := clients[0], meta("reader")
		c(&written, &reader)
		old := filter.Node{Name: written.Instance.String(), Meta: written.encode()}
		list.nodes[old.Name] = old
		for range 200 {
			nodes := hub.excerpt(list, reader)
			if slices.ContainsFunc(nodes, func(n filter.Node) bool { return n.Name == old.Name }) {
				t.Errorf("%s: the excerpt has its old entry", name)
				break
			}
			if needsNewList := reader.Durable; (nodes == nil) != needsNewList {
				t.Fatalf("%s: the excerpt has %d nodes", name, len(nodes))
			}
		}
	}
}

func TestFailedReaderGetsANewList(t *testing.T) {
	hub, clients, list := hubOfCrowd()
	for _, s := range []State{Alive, Failed} {
		hub.put(node(clients[0]), s)
		if isReused := hub.excerpt(list, clients[0]) != nil; isReused != (s == Alive) {
			t.Errorf("the reader is %s: reused is %t", s, isReused)
		}
	}
}

func TestHubOfACrowdListsChangesOfServersAtOnce(t *testing.T) {
	hub, clients, _ := hubOfCrowd()
	hub.self.Open = true
	m := clients[0]
	for _, m.Standby = range []bool{true, false} {
		hub.list() // caches the list
		isNews := hub.put(node(m), Alive)
		if isListed := slices.ContainsFunc(hub.list(), func(o Member) bool { return o.Meta == m }); !isNews || !isListed {
			t.Errorf("Standby becomes %t: news is %t, listed is %t", m.Standby, isNews, isListed)
		}
	}
	if hub.put(node(m), Left) {
		t.Error("the change of a client is news")
	}
}

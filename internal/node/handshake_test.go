package node

import (
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/fakelog"
)

// A node admits a Raft stream only if the stream names this server and the cluster that its Raft
// runs for. So a process answers no vote request while it is only invited, or after it has taken
// over its predecessor's port.
func TestAdmit(t *testing.T) {
	self, other := wire.UUID{1}, wire.UUID{2}
	ours, theirs := wire.UUID{11}, wire.UUID{12}
	bound := bareNode(state.Config{Group: "g"}, state.Identity{Server: self, Cluster: ours, RaftCluster: ours, Open: true})
	noRaft := bareNode(state.Config{Group: "g"}, state.Identity{Server: self, Cluster: ours, Open: true})
	newcomer := bareNode(state.Config{Group: "g"}, state.Identity{Server: self})
	for _, c := range []struct {
		name string
		n    *Node
		h    wire.Hello
		want wire.Refusal
	}{
		{"raft, all right", bound, wire.Hello{Kind: wire.KindRaft, Cluster: ours, Target: self}, 0},
		{"raft for the predecessor on this port", bound, wire.Hello{Kind: wire.KindRaft, Cluster: ours, Target: other}, wire.RefusedTarget},
		{"raft without a target", bound, wire.Hello{Kind: wire.KindRaft, Cluster: ours}, wire.RefusedCluster},
		{"raft of another cluster", bound, wire.Hello{Kind: wire.KindRaft, Cluster: theirs, Target: self}, wire.RefusedCluster},
		{"raft of no cluster", bound, wire.Hello{Kind: wire.KindRaft, Target: self}, wire.RefusedCluster},
		{"raft to a client", noRaft, wire.Hello{Kind: wire.KindRaft, Cluster: ours, Target: self}, wire.RefusedMuted},
		{"raft to an invited process", newcomer, wire.Hello{Kind: wire.KindRaft, Cluster: theirs, Target: self}, wire.RefusedMuted},
		{"raft of none to a process that knows none", newcomer, wire.Hello{Kind: wire.KindRaft, Target: self}, wire.RefusedMuted},
		{"a call", bound, wire.Hello{Kind: wire.KindCall, Cluster: ours, Target: self}, 0},
		{"a call of a newcomer", bound, wire.Hello{Kind: wire.KindCall}, 0},
		{"a call of another cluster", bound, wire.Hello{Kind: wire.KindCall, Cluster: theirs}, wire.RefusedCluster},
		{"a call to the predecessor on this port", bound, wire.Hello{Kind: wire.KindCall, Cluster: ours, Target: other}, wire.RefusedTarget},
		{"a call of another cluster to a process without an open cluster", newcomer, wire.Hello{Kind: wire.KindCall, Cluster: theirs}, 0},
		{"gossip", bound, wire.Hello{Kind: wire.KindGossip}, 0},
	} {
		c.h.Version, c.h.Group = wire.ProtocolVersion, "g"
		if got := c.n.admit(c.h); got.Refusal != c.want {
			t.Errorf("%s: refusal %d (%s); want %d", c.name, got.Refusal, got.Text, c.want)
		}
		for _, kind := range []wire.Kind{wire.KindRaft, wire.KindCall, wire.KindGossip} {
			h := c.h
			h.Kind, h.Group = kind, "another"
			if got := c.n.admit(h); got.Refusal != wire.RefusedGroup {
				t.Errorf("%s of another group: refusal %d", c.name, got.Refusal)
			}
			h.Group, h.Version = "g", wire.ProtocolVersion+1
			if got := c.n.admit(h); got.Refusal != wire.RefusedVersion {
				t.Errorf("%s of another version: refusal %d", c.name, got.Refusal)
			}
		}
	}
}

// A Raft stream names the cluster that Raft runs for, its target and its sender.
func TestHelloOfARaftStream(t *testing.T) {
	self, target, ours := wire.UUID{1}, wire.UUID{2}, wire.UUID{11}
	n := bareNode(state.Config{Group: "g", Name: "m", Instance: wire.UUID{3}}, state.Identity{Server: self, Cluster: wire.UUID{12}, RaftCluster: ours})
	h := n.hello(wire.KindRaft, target)
	if h.Cluster != ours || h.Target != target || h.Server != self || h.Group != "g" || h.Version != wire.ProtocolVersion || h.Instance != n.local.Config.Instance {
		t.Errorf("hello %+v", h)
	}
}

// bareNode returns a node with the given identity. Nothing in it runs.
func bareNode(cfg state.Config, id state.Identity) *Node {
	n := compose(cfg)
	n.local.Restore(id)
	return n
}

// nodeWithBinding returns a node without sockets whose state binds server to name.
func nodeWithBinding(server wire.UUID, name string) *Node {
	n := bareNode(state.Config{Group: "g", NamesProven: true}, state.Identity{Server: wire.UUID{1}, Cluster: wire.UUID{11}, RaftCluster: wire.UUID{11}, Open: true})
	n.local.FSM.Store(fakelog.StateWithName(server, name))
	return n
}

// A bound server is admitted only under its name. An unbound server is admitted under any name. If
// names are not proven, all servers are admitted.
func TestAdmitKnowsServersByName(t *testing.T) {
	web1, unknown := wire.UUID{2}, wire.UUID{3}
	n := nodeWithBinding(web1, "web-1")
	unproven := nodeWithBinding(web1, "web-1")
	unproven.local.Config.NamesProven = false
	empty := nodeWithBinding(web1, "web-1")
	empty.local.FSM.Store(nil)
	for _, c := range []struct {
		what   string
		n      *Node
		kind   wire.Kind
		server wire.UUID
		name   string
		want   wire.Refusal
	}{
		{"raft under its name", n, wire.KindRaft, web1, "web-1", 0},
		{"raft under another", n, wire.KindRaft, web1, "web-2", wire.RefusedIdentity},
		{"raft of an unbound server", n, wire.KindRaft, unknown, "web-1", 0},
		{"a call under its name", n, wire.KindCall, web1, "web-1", 0},
		{"a call under another", n, wire.KindCall, web1, "web-2", wire.RefusedIdentity},
		{"a call of an unbound server", n, wire.KindCall, unknown, "web-1", 0},
		{"gossip", n, wire.KindGossip, web1, "web-2", 0},
		{"names are not proven", unproven, wire.KindRaft, web1, "web-2", 0},
		{"no Raft here yet", empty, wire.KindRaft, web1, "web-2", 0},
	} {
		got := c.n.admit(wire.Hello{
			Version: wire.ProtocolVersion, Group: "g", Kind: c.kind, Cluster: wire.UUID{11}, Server: c.server, Name: c.name, Target: wire.UUID{1},
		})
		if got.Refusal != c.want || (got.Refusal != 0) != strings.Contains(got.Text, "web-1") {
			t.Errorf("%s: refusal %d (%s), want %d", c.what, got.Refusal, got.Text, c.want)
		}
	}
}

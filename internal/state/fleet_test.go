package state_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/fakelog"
	"github.com/godistlock/distlock/tests/harness/nodetest"
)

// A call must give the right name for its server. A relayed call arrives with the relay's Hello.
func TestCheckCallerRefusesAWrongName(t *testing.T) {
	web1, web2 := wire.UUID{2}, wire.UUID{3}
	local := state.New(state.Config{NamesProven: true})
	local.FSM.Store(fakelog.StateWithName(web1, "web-1"))
	for _, c := range []struct {
		what   string
		from   wire.Hello
		server wire.UUID
		name   string
		fine   bool
	}{
		{"itself", wire.Hello{Server: web1, Name: "web-1"}, web1, "web-1", true},
		{"itself, not bound yet", wire.Hello{Server: web2, Name: "web-2"}, web2, "web-2", true},
		{"itself under another name", wire.Hello{Server: web2, Name: "web-2"}, web2, "web-3", false},
		{"another, relayed", wire.Hello{Server: web2, Name: "web-2"}, web1, "web-1", true},
		{"another under a third name", wire.Hello{Server: web2, Name: "web-2"}, web1, "web-3", false},
	} {
		if err := local.CheckCaller(c.from, c.server, c.name); (err == nil) != c.fine {
			t.Errorf("%s: %v", c.what, err)
		}
	}
	local.Config.NamesProven = false
	if err := local.CheckCaller(wire.Hello{Server: web2, Name: "web-2"}, web2, "web-3"); err != nil {
		t.Errorf("where names are not proven: %v", err)
	}
}

// impostor returns a Mux that uses the ID of server under the name "impostor".
func impostor(t *testing.T, server, cluster wire.UUID) *mux.Mux {
	t.Helper()
	l, p, err := mux.System().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := mux.New(mux.Config{Listener: l, Dial: mux.System().Dial, Self: func(wire.Kind, wire.UUID) wire.Hello {
		return wire.Hello{Group: "g", Cluster: cluster, Server: server, Instance: wire.UUID{9}, Name: "impostor"}
	}})
	t.Cleanup(func() { m.Close(); p.Close() })
	return m
}

// A process that uses another process's server ID can neither open nor receive a stream.
func TestImpostorGetsNoStream(t *testing.T) {
	t.Parallel()
	f := nodetest.StartFleetWith(t, 3, nodetest.ProveNames)
	for _, n := range f {
		nodetest.AwaitNames(t, n, f)
	}
	leader, l := f.Leader(t)
	victim := f.Others(leader)[0]
	other := f.Others(leader).Others(victim)[0]
	cluster := leader.Local.ClusterID()
	m := impostor(t, victim.Server(), cluster)
	nodetest.Await(t, leader, "the grace period ends, which raises the fences", func() bool { return !l.View().InGracePeriod() })
	before := fmt.Sprint(leader.Local.Replica.Load().FSM.View().Counters(), leader.Names())
	term := leader.Term()
	for _, n := range f.Others(victim) {
		for _, kind := range []wire.Kind{wire.KindRaft, wire.KindCall} {
			conn, w, err := m.Dial(t.Context(), n.Local.Config.Addr, kind, n.Server())
			if err == nil {
				conn.Close()
			}
			if w.Refusal != wire.RefusedIdentity || !strings.Contains(w.Text, fmt.Sprintf("%q", victim.Local.Config.Name)) {
				t.Errorf("a stream of kind %c is answered by %d, %q", kind, w.Refusal, w.Text)
			}
		}
		for _, kind := range []wire.Kind{wire.KindRaft, wire.KindCall} {
			conn, _, err := n.Peers.Dial(t.Context(), m.Addr().String(), kind, victim.Server())
			var wrong *state.WrongNameError
			if !errors.As(err, &wrong) || wrong.Bound != victim.Local.Config.Name || wrong.Name != "impostor" {
				t.Errorf("a stream of kind %c to the impostor: %v", kind, err)
			}
			if err == nil {
				conn.Close()
			}
		}
	}
	// The leader also checks the server IDs and names inside calls.
	k, err := other.ConnectLeader(t.Context(), &fakelog.Sink{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	for what, c := range map[string]wire.CreateSession{
		"a session with another server ID": {Nonce: wire.NewUUID(), Name: other.Local.Config.Name, Server: victim.Server(), Instance: other.Local.Config.Instance},
		"a session with another name":      {Nonce: wire.NewUUID(), Name: "z", Server: other.Server(), Instance: other.Local.Config.Instance},
	} {
		if r, err := k.Create(t.Context(), c); err == nil {
			t.Errorf("%s: %+v", what, r)
		}
	}
	confirm := wire.ConfirmCall{Cluster: cluster, Server: victim.Server(), Instance: other.Local.Config.Instance, Name: other.Local.Config.Name}
	if _, err := other.Peers.Call(t.Context(), leader.Server(), wire.CallConfirm, confirm.Encode()); err == nil {
		t.Error("the leader accepts a confirmation with another server ID")
	}
	if err := l.Barrier(t.Context()); err != nil {
		t.Error(err)
	}
	if after := fmt.Sprint(leader.Local.Replica.Load().FSM.View().Counters(), leader.Names()); after != before || leader.Term() != term {
		t.Errorf("the state has changed, or the term (%d, was %d):\n%s\n%s", leader.Term(), term, before, after)
	}
}

// A process that starts under another name on a copy of a server's directory cannot join, even
// while the real server is down.
func TestCopyUnderAnotherName(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	durable := func(i int, c *state.Config) {
		c.NamesProven, c.Dir = true, dirs[i]
	}
	f := nodetest.StartFleetWith(t, 3, durable)
	for _, n := range f {
		nodetest.AwaitNames(t, n, f)
	}
	lead, l := f.Leader(t)
	victim := f.Others(lead)[0]
	other := f.Others(lead).Others(victim)[0]
	if err := victim.Close(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(dirs[slices.Index(f, victim)])); err != nil {
		t.Fatal(err)
	}
	as := func(name, dir string, failed func(error)) *nodetest.Node {
		c := nodetest.Config(t, name, nodetest.Fleet{lead, other}.Addrs)
		c.NamesProven, c.Dir, c.Expect, c.Voters = true, dir, 3, 3
		var err error
		if c.Identity, _, err = store.LoadIdentity(dir); err != nil {
			t.Fatal(err)
		}
		if failed != nil {
			c.Failed = failed
		}
		return nodetest.Start(t, c)
	}
	nodetest.Await(t, lead, "the leader misses the server", func() bool { return l.SilentFor(victim.Server(), time.Now()) > leader.HeardWithin })
	heard, _ := l.Replica.LastContact(victim.Server(), l.Number)
	index := l.View().Index()
	failed := make(chan error, 1)
	copied := as("impostor", dir, func(err error) { failed <- err })
	nodetest.Await(t, lead, "gossip lists the copy, or the copy has stopped", func() bool {
		if len(failed) > 0 {
			return true
		}
		for _, m := range lead.Local.Gossip.Members() {
			if m.Name == "impostor" && m.Server == victim.Server() {
				return true
			}
		}
		return false
	})
	if addr, _ := lead.Peers.AddrOf(victim.Server()); addr == copied.Local.Config.Addr {
		t.Error("the leader uses the address of the copy for the server")
	}
	for _, m := range lead.Local.Members() {
		if m.Name == "impostor" {
			t.Error("the leader lists the copy as a member")
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // many rounds of elections
	defer cancel()
	if k, err := copied.ConnectLeader(ctx, &fakelog.Sink{}); err == nil {
		k.Close()
		t.Error("the copy connects to the leader")
	}
	if now, _ := l.Replica.LastContact(victim.Server(), l.Number); !now.Equal(heard) {
		t.Error("the leader has had Raft contact with the copy")
	}
	select {
	case <-l.Done():
		t.Error("the leader has lost its term")
	default:
	}
	if g := copied.Local.Replica.Load(); g != nil && g.FSM.View().Index() > index {
		t.Error("the copy has applied new entries")
	}
	if names := lead.Names(); names[victim.Server()] != victim.Local.Config.Name {
		t.Errorf("bound names: %v", names)
	}
	if err := copied.Close(); err != nil {
		t.Fatal(err)
	}
	back := as(victim.Local.Config.Name, filepath.Clean(dirs[slices.Index(f, victim)]), nil)
	nodetest.Await(t, lead, "the real server follows the log again", func() bool {
		return l.SilentFor(back.Server(), time.Now()) < leader.HeardWithin && l.CaughtUp(back.Server())
	})
}

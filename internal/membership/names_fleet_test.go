package membership_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/harness/nodetest"
	"github.com/hashicorp/raft"
)

// A leader binds no server to two names.
func TestBindOnce(t *testing.T) {
	t.Parallel()
	lone, _ := nodetest.StartAlone(t, replica.Hooks{})
	l := nodetest.AwaitTerm(t, lone)
	manager := membership.NewManager(state.New(state.Config{NamesProven: true}), nil, nil, nil)
	if err := errors.Join(manager.Bind(t.Context(), l, wire.UUID{2}, "web-1"), manager.Bind(t.Context(), l, wire.UUID{2}, "web-1")); err != nil {
		t.Fatal(err)
	}
	if err := manager.Bind(t.Context(), l, wire.UUID{2}, "web-2"); err == nil || !strings.Contains(err.Error(), "web-1") || !strings.Contains(err.Error(), "web-2") {
		t.Errorf("bound to another name: %v", err)
	}
}

// The leader binds each founder to the name in its handshake, and all members apply the bindings.
func TestFoundersAreBound(t *testing.T) {
	t.Parallel()
	f := nodetest.StartFleetWith(t, 3, nodetest.ProveNames)
	for _, n := range f {
		nodetest.AwaitNames(t, n, f)
	}
}

func TestUnprovenNamesAreNotBound(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		f := nodetest.StartFleet(t, 2, 2)
		leader, l := f.Leader(t)
		if err := leader.Membership.ReconcileNames(t.Context(), l); err != nil {
			t.Fatal(err)
		}
		if names := leader.Names(); len(names) > 0 {
			t.Errorf("bound names: %v", names)
		}
	})
}

// history returns the changes of server's role and binding in n's log, in order.
func history(t *testing.T, n *nodetest.Node, server wire.UUID) (out []string) {
	t.Helper()
	g := n.Local.Replica.Load()
	var e raft.Log
	var role string
	for i := uint64(1); i <= g.Raft.LastIndex(); i++ {
		if err := n.Log().GetLog(i, &e); err != nil {
			t.Fatal(err)
		}
		if e.Type == raft.LogConfiguration {
			now := "absent"
			for _, s := range raft.DecodeConfiguration(e.Data).Servers {
				if string(s.ID) == server.String() {
					now = s.Suffrage.String()
				}
			}
			if now != role {
				out = append(out, now)
			}
			role = now
		}
		if e.Type != raft.LogCommand {
			continue
		}
		entry, err := raftfsm.DecodeEntry(e.Data)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range entry.Commands {
			switch c := c.(type) {
			case raftfsm.Bind:
				if c.Server == server {
					out = append(out, "bound to "+c.Name)
				}
			case raftfsm.Unbind:
				if c.Server == server {
					out = append(out, "unbound")
				}
			}
		}
	}
	return out
}

// A newcomer is bound before it enters the Raft configuration, and unbound after it has left.
func TestNewcomerIsBoundBeforeItIsAdded(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		f := nodetest.StartFleetWith(t, 2, func(i int, c *state.Config) {
			c.NamesProven, c.Voters = true, 3
		})
		leader, _ := f.Leader(t)
		nodetest.AwaitNames(t, leader, f)
		c := nodetest.Config(t, "newcomer", f.Addrs)
		c.NamesProven, c.Voters = true, 3
		late := nodetest.Start(t, c)
		all := append(slices.Clone(f), late)
		nodetest.Await(t, leader, "the newcomer votes", func() bool { voters, _ := leader.Local.VoterSet(); return voters[late.Server()] })
		for _, n := range all {
			nodetest.AwaitNames(t, n, all)
		}
		server := late.Server()
		if err := late.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := late.Close(); err != nil {
			t.Fatal(err)
		}
		nodetest.AwaitNames(t, leader, f)
		want := []string{"absent", "bound to newcomer", "Nonvoter", "Voter", "absent", "unbound"}
		if got := history(t, leader, server); !slices.Equal(got, want) {
			t.Errorf("the log says %q, want %q", got, want)
		}
	})
}

// Bindings survive a snapshot and a restart. The leader does not write them again.
func TestNamesSurviveARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(name string, failed func(error)) *nodetest.Node {
		c := nodetest.Config(t, name, nil)
		c.NamesProven, c.Dir, c.Alone, c.Failed = true, dir, true, failed
		var err error
		if c.Identity, _, err = store.LoadIdentity(dir); err != nil {
			t.Fatal(err)
		}
		c.Identity.Group = "g"
		return nodetest.Start(t, c)
	}
	fine := func(err error) { t.Errorf("failed: %v", err) }
	n := start("web-1", fine)
	nodetest.AwaitTerm(t, n)
	nodetest.AwaitNames(t, n, nodetest.Fleet{n})
	if err := n.Local.Replica.Load().Raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	last := n.Local.Replica.Load().Raft.LastIndex()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	n = start("web-1", fine)
	nodetest.AwaitTerm(t, n)
	nodetest.AwaitNames(t, n, nodetest.Fleet{n})
	if err := errors.Join(n.Membership.ReconcileNames(t.Context(), n.Local.Term.Load()), n.Local.Term.Load().Barrier(t.Context())); err != nil {
		t.Fatal(err)
	}
	var e raft.Log
	g := n.Local.Replica.Load()
	for i := last + 1; i <= g.Raft.LastIndex(); i++ {
		if err := n.Log().GetLog(i, &e); err != nil || e.Type != raft.LogCommand {
			continue
		}
		entry, err := raftfsm.DecodeEntry(e.Data)
		entry.Commands = slices.DeleteFunc(entry.Commands, func(c raftfsm.Command) bool { _, raises := c.(raftfsm.RaiseFences); return raises })
		if err != nil || len(entry.Commands) > 0 {
			t.Errorf("entry %d: %+v, %v", i, entry.Commands, err)
		}
	}
	server := n.Server()
	if id, _, err := store.LoadIdentity(dir); err != nil || id.Name != "web-1" || id.Server != server {
		t.Errorf("the directory says %q, %v", id.Name, err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	// Under another name the node must stop, because its peers would reject it. A Cluster detects this
	// from the stored identity. Here the replicated state detects it.
	failed := make(chan error, 1)
	n = start("web-2", func(err error) { failed <- err })
	select {
	case err := <-failed:
		if !strings.Contains(err.Error(), "web-1") || !strings.Contains(err.Error(), "web-2") {
			t.Errorf("the node stops with the wrong error: %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the node keeps running under another name")
	}
	if names := n.Names(); names[server] != "web-1" {
		t.Errorf("bound names: %v", names)
	}
}

// An unbound standby does not count as caught up, so the planner does not promote it.
func TestUnboundStandbyIsNotPromoted(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		f := nodetest.StartFleetWith(t, 2, func(i int, c *state.Config) {
			c.NamesProven, c.Voters = true, 1
		})
		leader, l := f.Leader(t)
		standby := f.Others(leader)[0].Server()
		caughtUp := func() bool {
			conf, index, err := l.Replica.Configuration()
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range leader.Membership.PlannerView(l, conf, index).Members {
				if m.Server == standby {
					return m.CaughtUp
				}
			}
			return false
		}
		nodetest.Await(t, leader, "the standby is ready", func() bool { roles, _ := leader.Local.Roles(); return roles[standby] == planner.Nonvoter && caughtUp() })
		// The leader soon binds the standby again, so this may take several attempts.
		nodetest.Await(t, leader, "the standby is observed while unbound", func() bool {
			if _, err := l.Propose(t.Context(), raftfsm.Unbind{Server: standby, Term: l.Number}); err != nil {
				t.Fatal(err)
			}
			was := leader.Names()[standby]
			ready := caughtUp()
			if was != "" || leader.Names()[standby] != "" {
				return false
			}
			if ready {
				t.Error("an unbound standby counts as caught up")
			}
			return true
		})
		nodetest.AwaitNames(t, leader, f)
		nodetest.Await(t, leader, "the standby is ready again", caughtUp)
	})
}

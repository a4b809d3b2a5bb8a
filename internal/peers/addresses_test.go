package peers

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// run returns a new instance of server, as gossip lists it.
func run(server wire.UUID, addr string, s gossip.State, since int) gossip.Member {
	return gossip.Member{
		Meta: gossip.Meta{Instance: wire.NewUUID(), Server: server, Addr: addr}, State: s, Since: time.Unix(int64(since), 0),
	}
}

func started(m gossip.Member, at uint64) gossip.Member {
	m.Started = at
	return m
}

// Gossip lists a durable server that has moved twice, until it detects the end of the old instance.
// The latest live instance counts, in any order of the list. A remembered address takes precedence
// over that of a failed instance.
func TestLatestLiveInstanceGivesTheAddress(t *testing.T) {
	server, other := wire.NewUUID(), wire.NewUUID()
	for _, c := range []struct {
		name       string
		runs       []gossip.Member
		remembered string
		want       string // "" = not known
	}{
		{name: "nowhere"},
		{name: "remembered", remembered: "r", want: "r"},
		{name: "one", runs: []gossip.Member{run(server, "a", gossip.Alive, 1)}, remembered: "r", want: "a"},
		{name: "another server", runs: []gossip.Member{run(other, "a", gossip.Alive, 1)}},
		{name: "the old instance is not seen to be gone", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Alive, 1), run(server, "new", gossip.Alive, 2), run(other, "x", gossip.Alive, 3)}},
		{name: "the old instance is suspected and was heard of later", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Suspect, 2), run(server, "new", gossip.Alive, 1)}},
		{name: "both are suspected", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Suspect, 1), run(server, "new", gossip.Suspect, 2)}},
		{name: "the old instance failed after the new one came", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Failed, 2), run(server, "new", gossip.Alive, 1)}},
		{name: "the old instance left", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Left, 2), run(server, "new", gossip.Suspect, 1)}},
		{name: "all are gone, and a newer address is remembered", remembered: "r", want: "r",
			runs: []gossip.Member{run(server, "old", gossip.Failed, 1), run(server, "new", gossip.Left, 2)}},
		{name: "all are gone", want: "new",
			runs: []gossip.Member{run(server, "old", gossip.Failed, 1), run(server, "new", gossip.Left, 2)}},
		{name: "both came with one exchange", want: "new",
			runs: []gossip.Member{started(run(server, "old", gossip.Alive, 2), 1), started(run(server, "new", gossip.Alive, 2), 9)}},
		{name: "the new one's clock is behind", want: "new",
			runs: []gossip.Member{started(run(server, "old", gossip.Alive, 1), 9), started(run(server, "new", gossip.Alive, 5), 1)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for range len(c.runs) + 1 {
				var b addressBook
				b.learn(server, wire.Peer{Addr: c.remembered})
				addr, ok := b.find(server, c.runs)
				if addr != c.want || ok != (c.want != "") {
					t.Errorf("got %q, %t; want %q, of %+v", addr, ok, c.want, c.runs)
				}
				if len(c.runs) > 0 {
					c.runs = append(c.runs[1:], c.runs[0])
				}
			}
		})
	}
}

// A full address book keeps the most recently updated servers.
func TestAddressesAreBounded(t *testing.T) {
	var b addressBook
	b.learn(wire.UUID{}, wire.Peer{Addr: "nobody"})
	b.learn(wire.NewUUID(), wire.Peer{Addr: ""})
	if len(b.entries) != 0 {
		t.Fatalf("remembered %v", b.entries)
	}
	kept := wire.NewUUID()
	b.find(kept, []gossip.Member{run(kept, "kept", gossip.Alive, 1)})
	var all []wire.UUID
	for i := range 5 * wire.MaxPeers {
		u := wire.NewUUID()
		all = append(all, u)
		b.learn(u, wire.Peer{Addr: fmt.Sprintf("10.0.0.1:%d", i+1)})
		b.learn(kept, wire.Peer{Addr: "kept"})
	}
	if len(b.entries) != wire.MaxPeers {
		t.Errorf("%d addresses are remembered, want %d", len(b.entries), wire.MaxPeers)
	}
	if addr, ok := b.find(kept, nil); addr != "kept" || !ok {
		t.Errorf("the most recently updated server: got %q, %t; want it kept", addr, ok)
	}
	for i, u := range all {
		if _, ok := b.find(u, nil); ok != (i > len(all)-wire.MaxPeers) {
			t.Fatalf("server %d of %d is remembered: %t", i, len(all), ok)
		}
	}
	if stored := b.peers(); len(stored) != wire.MaxPeers || stored[kept].Addr != "kept" {
		t.Errorf("%d addresses would be stored; want a full book with the latest server", len(stored))
	}
}

func TestOnlyDepartedServersAreForgotten(t *testing.T) {
	server := wire.NewUUID()
	for name, c := range map[string]struct {
		members         []gossip.Member
		inConfiguration bool
		wantKept        bool
	}{
		"unknown to gossip":           {},
		"left":                        {members: []gossip.Member{run(server, "a", gossip.Left, 1)}},
		"failed":                      {members: []gossip.Member{run(server, "a", gossip.Failed, 1)}},
		"a client at another address": {members: []gossip.Member{run(server, "b", gossip.Alive, 1)}},
		"a client":                    {members: []gossip.Member{run(server, "a", gossip.Alive, 1)}, wantKept: true},
		"suspected":                   {members: []gossip.Member{run(server, "a", gossip.Suspect, 1)}, wantKept: true},
		"a missing voter":             {inConfiguration: true, wantKept: true},
	} {
		t.Run(name, func(t *testing.T) {
			var b addressBook
			keptAfter := func(elapsed time.Duration) bool {
				b.age(elapsed, c.members, func(wire.UUID) bool { return c.inConfiguration })
				return len(b.entries) == 1
			}
			for range 2 { // learning the address again restarts the ten minutes
				b.learn(server, wire.Peer{Addr: "a"})
				if !keptAfter(10*time.Minute - time.Second) {
					t.Fatal("the address is forgotten within ten minutes, want it kept")
				}
			}
			if got := keptAfter(time.Second); got != c.wantKept {
				t.Errorf("kept after ten minutes = %t, want %t", got, c.wantKept)
			}
		})
	}
}

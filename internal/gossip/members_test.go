package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

func newTable(self Meta, log *slog.Logger) *table {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	t := new(table)
	t.init(self, log)
	return t
}

func meta(name string) Meta {
	return Meta{Instance: wire.NewUUID(), Server: wire.NewUUID(), Name: name, Addr: name + ":1"}
}

func node(m Meta) *memberlist.Node {
	return &memberlist.Node{
		Name: m.Instance.String(), Addr: net.IPv4(127, 0, 0, 1), Port: 1, Meta: m.encode(),
		PMin: memberlist.ProtocolVersionMin, PMax: memberlist.ProtocolVersionMax, PCur: memberlist.ProtocolVersion2Compatible,
	}
}

// note simulates memberlist's calls for an alive or a dead message.
func (t *table) note(m Meta, s State) error {
	n := node(m)
	if s == Alive {
		if err := t.admit(n); err != nil {
			return err
		}
	}
	t.put(n, s)
	return nil
}

func names(ms []Member) string {
	var all []string
	for _, m := range ms {
		all = append(all, m.Name+" "+string(m.State))
	}
	return strings.Join(all, ", ")
}

func TestDeadInstancesHideAndExpire(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		tab := newTable(meta("me"), nil)
		old, again := meta("b"), meta("b")
		leaver := meta("c")
		_ = tab.note(old, Alive)
		_ = tab.note(leaver, Alive)
		leaver.Leaving = true
		_ = tab.note(leaver, Alive)
		_ = tab.note(leaver, Failed)
		_ = tab.note(old, Failed)
		expect := func(want string) {
			t.Helper()
			if got := names(tab.list()); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		expect("b failed, c left, me alive")
		_ = tab.note(again, Alive)
		expect("b alive, c left, me alive")
		time.Sleep(time.Second)
		_ = tab.note(again, Failed)
		expect("b failed, c left, me alive")
		for _, m := range tab.list() {
			if m.Name == "b" && m.Instance != again.Instance {
				t.Error("of two dead instances the older is listed")
			}
		}
		_ = tab.note(meta("me"), Alive) // another process uses our name
		expect("b failed, c left, me alive, me alive")
		time.Sleep(deadFor)
		expect("b failed, me alive, me alive")
		time.Sleep(2 * time.Second)
		expect("me alive, me alive")
	})
}

func TestTheDeadAreBounded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		tab := newTable(meta("me"), nil)
		for i := range maxDead + 50 {
			m := meta(fmt.Sprintf("p%05d", i))
			_ = tab.note(m, Alive)
			time.Sleep(time.Millisecond)
			_ = tab.note(m, Failed)
		}
		all := tab.list()
		if len(all) != maxDead+1 {
			t.Errorf("%d are remembered, want %d and ourselves", len(all), maxDead)
		}
		if all[1].Name != "p00050" {
			t.Errorf("the oldest that is remembered is %s", all[1].Name)
		}
		if len(tab.rows) != maxDead {
			t.Errorf("%d rows", len(tab.rows))
		}
	})
}

func TestTheLivingAreBounded(t *testing.T) {
	voter := meta("me")
	voter.Voter = true
	tab := newTable(voter, nil)
	first := meta("first")
	_ = tab.note(first, Alive)
	tab.living = maxMembers // simulates a full table
	if tab.note(meta("more"), Alive) != errFull {
		t.Error("a member beyond the limit is admitted")
	}
	first.Term = 9
	if err := tab.note(first, Alive); err != nil {
		t.Errorf("update of a listed member: %v", err)
	}
	_ = tab.note(first, Failed)
	if err := tab.note(meta("next"), Alive); err != nil {
		t.Errorf("there is room again: %v", err)
	}
}

func TestACrowdRepeatsLess(t *testing.T) {
	const few = largeClusterSize - 1
	voter := meta("me")
	voter.Voter = true // so it lists all others
	tab := newTable(voter, nil)
	for i := range few {
		if got := tab.firstRebroadcast(); got != 0 {
			t.Fatalf("among %d others the first repetition is number %d", i, got)
		}
		_ = tab.note(meta(fmt.Sprint(i)), Alive)
	}
	if got := tab.firstRebroadcast(); got != len(rebroadcastDelays)-1 {
		t.Errorf("among %d others the first repetition is number %d", few, got)
	}
}

func TestUnansweredProbesMakeAPeerSuspect(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		tab := newTable(meta("me"), nil)
		b := meta("b")
		_ = tab.note(b, Alive)
		state := func() State { return tab.list()[0].State }
		tab.missed(b.Instance.String())
		if state() != Alive {
			t.Error("suspected before the indirect probes have timed out")
		}
		time.Sleep(suspectAfter)
		if state() != Suspect {
			t.Error("the peer is not suspected")
		}
		tab.heard(b.Instance.String())
		if state() != Alive {
			t.Error("the peer is suspected although it has answered")
		}
		tab.missed(b.Instance.String())
		time.Sleep(suspectFor)
		if state() != Alive {
			t.Error("suspected although others must have heard it, or it would have failed")
		}
	})
}

// Hazard 24: gossip keeps two open clusters apart, and lets an unopened one hear of an open one.
func TestForeignNeedsTwoOpenClusters(t *testing.T) {
	x, y := wire.NewUUID(), wire.NewUUID()
	for _, c := range []struct {
		name          string
		mine, theirs  wire.UUID
		iOpen, uOpen  bool
		letIn, listed bool
	}{
		{name: "neither knows one", letIn: true},
		{name: "they know one", theirs: y, uOpen: true, letIn: true},
		{name: "we know one", mine: x, iOpen: true, letIn: true},
		{name: "the same", mine: x, theirs: x, iOpen: true, uOpen: true, letIn: true},
		{name: "ours has not opened", mine: x, theirs: y, uOpen: true, letIn: true},
		{name: "theirs has not opened", mine: x, theirs: y, iOpen: true, letIn: true},
		{name: "neither has opened", mine: x, theirs: y, letIn: true},
		{name: "both have opened", mine: x, theirs: y, iOpen: true, uOpen: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			self, b := meta("me"), meta("b")
			self.Cluster, self.Open = c.mine, c.iOpen
			b.Cluster, b.Open = c.theirs, c.uOpen
			tab := newTable(self, nil)
			if err := tab.note(b, Alive); (err == nil) != c.letIn {
				t.Errorf("admitted with %v", err)
			}
			if foreign := tab.recordIfForeignNode(node(b)); foreign == c.letIn {
				t.Errorf("foreign: %v", foreign)
			}
			if got := len(tab.listForeign()); (got == 0) != c.letIn {
				t.Errorf("%d foreign members", got)
			}
			if got := len(tab.list()); (got == 2) != c.letIn {
				t.Errorf("%d are listed", got)
			}
		})
	}
}

func TestAMemberThatBecomesForeignIsHidden(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		self, b := meta("me"), meta("b")
		var log strings.Builder
		tab := newTable(self, slog.New(slog.NewTextHandler(&log, nil)))
		b.Cluster, b.Open = wire.NewUUID(), true
		_ = tab.note(b, Alive)
		self.Cluster, self.Open = wire.NewUUID(), true
		if !tab.setSelf(self) || tab.setSelf(self) {
			t.Error("setSelf must report a change exactly once")
		}
		if names(tab.list()) != "me alive" || names(tab.listForeign()) != "b alive" {
			t.Errorf("list: %s; foreign: %s", names(tab.list()), names(tab.listForeign()))
		}
		time.Sleep(foreignLogDelay)
		self.Term++
		tab.setSelf(self)
		if got := names(tab.listForeignSinceOpening()); got != "" || log.Len() > 0 {
			t.Errorf("b may be dead, but is reported as %q, and in the log as %q", got, &log)
		}
		_ = tab.note(b, Alive)
		if got := names(tab.listForeignSinceOpening()); got != "b alive" {
			t.Errorf("after a message of b: %q", got)
		}
		tab.warnOfForeign(b)
		if log.Len() > 0 {
			t.Errorf("logged at once: %s", log.String())
		}
		time.Sleep(foreignLogDelay)
		_ = tab.note(b, Alive)
		if log.Len() > 0 {
			t.Errorf("logged without a probe: %s", log.String())
		}
		for range 100 {
			tab.warnOfForeign(b)
		}
		if n := strings.Count(log.String(), "two clusters of one group"); n != 1 {
			t.Errorf("the foreign cluster is logged %d times", n)
		}
		self.Cluster, self.Open = wire.UUID{}, false // the own cluster has ended
		tab.setSelf(self)
		if names(tab.list()) != "b alive, me alive" || len(tab.listForeign()) != 0 {
			t.Errorf("after the local cluster is gone: %s; foreign: %s", names(tab.list()), names(tab.listForeign()))
		}
	})
}

// A forged message does not remove a known member of our open cluster from the list.
func TestForgedMetadataDoesNotHideAMember(t *testing.T) {
	self, b := meta("me"), meta("b")
	self.Cluster, self.Open = wire.NewUUID(), true
	b.Cluster, b.Open = self.Cluster, true
	tab := newTable(self, nil)
	if err := tab.note(b, Alive); err != nil {
		t.Fatal(err)
	}
	lie := b
	lie.Cluster[3] ^= 1
	if err := tab.note(lie, Alive); !errors.Is(err, errForged) {
		t.Errorf("admitted with %v", err)
	}
	if tab.recordIfForeignNode(node(lie)) {
		t.Error("the peer's member list is rejected")
	}
	if names(tab.list()) != "b alive, me alive" || len(tab.listForeign()) != 0 {
		t.Errorf("list: %s; foreign: %s", names(tab.list()), names(tab.listForeign()))
	}
}

// An operator restarts a process of the other cluster, and it joins ours.
func TestForeignMemberIsForgottenAfterItsRestart(t *testing.T) {
	self, b := meta("me"), meta("b")
	self.Cluster, self.Open = wire.NewUUID(), true
	tab := newTable(self, nil)
	b.Addr = "127.0.0.1:2"
	b.Started = 1
	b.Cluster, b.Open = wire.NewUUID(), true
	_ = tab.note(b, Alive)
	next := b
	next.Instance = wire.NewUUID()
	next.Started = 2
	next.Cluster = self.Cluster
	_ = tab.note(next, Alive)
	if names(tab.list()) != "b alive, me alive" || len(tab.listForeign()) != 0 {
		t.Errorf("list: %s; foreign: %s", names(tab.list()), names(tab.listForeign()))
	}
}

func TestForeignMembersAreBoundedAndExpire(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		self := meta("me")
		self.Cluster, self.Open = wire.NewUUID(), true
		tab := newTable(self, nil)
		for i := range maxForeign + 10 {
			b := meta(fmt.Sprint(i))
			b.Cluster, b.Open = wire.NewUUID(), true
			_ = tab.note(b, Alive)
		}
		if got := len(tab.listForeign()); got != maxForeign {
			t.Errorf("%d are remembered", got)
		}
		time.Sleep(foreignFor + time.Second)
		if got := len(tab.listForeign()); got != 0 {
			t.Errorf("%d never expire", got)
		}
	})
}

func TestMalformedNodesAreIgnored(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var log strings.Builder
		tab := newTable(meta("me"), slog.New(slog.NewTextHandler(&log, nil)))
		for name, spoil := range map[string]func(*memberlist.Node){
			"no metadata":         func(n *memberlist.Node) { n.Meta = nil },
			"garbage":             func(n *memberlist.Node) { n.Meta = []byte("garbage") },
			"another's name":      func(n *memberlist.Node) { n.Name = wire.NewUUID().String() },
			"a name of its own":   func(n *memberlist.Node) { n.Name = "x" },
			"no address":          func(n *memberlist.Node) { n.Addr = nil },
			"half an address":     func(n *memberlist.Node) { n.Addr = []byte{1, 2, 3} },
			"every address":       func(n *memberlist.Node) { n.Addr = net.IPv4zero },
			"no port":             func(n *memberlist.Node) { n.Port = 0 },
			"protocols of others": func(n *memberlist.Node) { n.PMax = 99 },
			"a delegate's":        func(n *memberlist.Node) { n.DMin = 200 },
		} {
			n := node(meta("b"))
			spoil(n)
			if tab.admit(n) == nil {
				t.Errorf("%s: the peer is admitted", name)
			}
			if tab.put(n, Alive) || tab.recordIfForeignNode(n) {
				t.Errorf("%s: noted", name)
			}
		}
		if n := strings.Count(log.String(), "peer rejected"); n != 1 {
			t.Errorf("the rejection is logged %d times in a minute", n)
		}
		time.Sleep(time.Minute)
		_ = tab.admit(&memberlist.Node{Name: "x"})
		if n := strings.Count(log.String(), "peer rejected"); n != 2 {
			t.Errorf("a minute later the rejection was logged %d times", n)
		}
	})
}

// TestMemberlistIsQuiet: peers that do not answer cause no warnings, and blocked UDP causes few.
func TestMemberlistIsQuiet(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := &logWriter{to: slog.New(slog.NewTextHandler(&log, nil))}
		for range 10 { // occasionally a partition ends during a probe
			fmt.Fprintln(w, string(udpBlocked))
			time.Sleep(time.Hour)
		}
		for range 2 * 65 { // half seconds
			fmt.Fprintln(w, "[ERR] memberlist: Failed to decode a message")
			fmt.Fprintln(w, "[WARN] memberlist: Was able to connect to x over TCP but UDP probes failed, network may be misconfigured")
			time.Sleep(time.Second / 2)
		}
		if n := strings.Count(log.String(), "\n"); n != 2 || strings.Count(log.String(), "UDP is blocked") != n {
			t.Errorf("logged in 65 s: %s", log.String())
		}
	})
}

package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func id(s string) wire.UUID {
	var u wire.UUID
	copy(u[:], s)
	return u
}

func label(u wire.UUID) string { return strings.TrimRight(string(u[:]), "\x00") }

// view parses a group. Each word is a server's name, optionally with a colon and flags:
//
//	L leader  V voter  N nonvoter  (neither: outside)
//	- unreachable  ! lost  ? unknown to gossip  + proven dead  c behind with the log
//	x may not vote  l leaving  d overdue  o reads only an older log format  u unlisted
//	q silent  A leave wait expired  f liveness unknown  s stopping
//	p not found by the roll call yet  w lacks the witness  a awaits the witness
//	1 to 4 its zone  W, X, Y or Z its machine  P, Q or R its node  (none: unknown)
//
// Servers are listed from the oldest to the youngest.
func view(voters, standbys int, text string) Inputs {
	v := Inputs{Index: 7, Voters: voters, Standbys: standbys, Format: 2, Dead: map[wire.UUID]bool{}}
	for i, word := range strings.Fields(text) {
		name, flags, _ := strings.Cut(word, ":")
		has := func(f string) bool { return strings.Contains(flags, f) }
		c := Candidate{
			Server: id(name), Name: name, Since: uint64(i + 1),
			Alive: !has("-") && !has("+") && !has("!") && !has("?") && !has("q"), Lost: has("!"), UnknownToGossip: has("?"),
			MayVote: !has("x") && !has("w"), LacksWitness: has("w"), AwaitsWitness: has("a"),
			Leaving: has("l"), Overdue: has("d"), CaughtUp: !has("c"), Unlisted: has("u"), Format: 2,
			Unresponsive: has("q"), LeaveWaitExpired: has("A"), LivenessUnknown: has("f"), Stopping: has("s"), Findable: !has("u") && !has("p"),
		}
		if at := strings.IndexAny(flags, "1234"); at >= 0 {
			c.Zone = uint32(flags[at])
		}
		if at := strings.IndexAny(flags, "WXYZ"); at >= 0 {
			c.Kernel = uint32(flags[at])
		}
		if at := strings.IndexAny(flags, "PQR"); at >= 0 {
			c.PlatformNode = uint32(flags[at])
		}
		if has("o") {
			c.Format = 1
		}
		v.Members = append(v.Members, c)
		switch {
		case has("L"):
			v.Leader = c.Server
			v.Config = append(v.Config, Server{c.Server, Voter})
		case has("V"):
			v.Config = append(v.Config, Server{c.Server, Voter})
		case has("N"):
			v.Config = append(v.Config, Server{c.Server, Nonvoter})
		}
		if has("+") {
			v.Dead[c.Server] = true
		}
	}
	return v
}

// While the log has format 1, a server that reads only format 1 is eligible.
func TestNextInTheFirstFormat(t *testing.T) {
	v := view(3, 0, "a:L b:o c")
	v.Format = 1
	if c, ok := Next(v); !ok || c.Kind != AddNonvoter || label(c.Server) != "b" {
		t.Errorf("next is %v %s; want add nonvoter b", c.Kind, label(c.Server))
	}
}

func TestHasSpare(t *testing.T) {
	for fourth, want := range map[string]bool{"d": true, "d:N": true, "d:o": false, "d:x": false, "d:Ns": false, "d:l": false, "d:Nq": false, "d:f": false} {
		if got := HasSpare(view(3, 2, "a:L b:V c:V "+fourth)); got != want {
			t.Errorf("three voters and %s: got %t", fourth, got)
		}
	}
}

func TestIsShuttingDown(t *testing.T) {
	for group, want := range map[string]bool{
		"a:Ls b:N": false, "a:Ls b:Nq": false, "a:Ls b:Ns c": true, "a:Ls b:Nl c": true,
		"a:Ls b:Ns": false, // nobody stays, so the last requests need its vote
	} {
		if got := IsShuttingDown(view(3, 2, group), id("b")); got != want {
			t.Errorf("%s: IsShuttingDown(b) = %t, want %t", group, got, want)
		}
	}
}

func TestNext(t *testing.T) {
	for _, c := range []struct {
		name     string
		voters   int
		standbys int
		group    string
		want     string // "" for nothing to do
	}{
		{"alone", 3, 0, "a:L", ""},
		{"full", 3, 0, "a:L b:V c:V d e", ""},
		{"voters below one means one", 0, 0, "a:L b", ""},

		{"a stopping leader adds a successor before it removes stopping standbys", 3, 2, "a:Ls b:Vs c:Vs d:Ns e:Ns f", "add nonvoter f"},
		{"a voter is needed", 3, 0, "a:L b", "add nonvoter b"},
		{"the one that is here longest first", 3, 0, "a:L b c", "add nonvoter b"},
		{"not one that may not vote", 3, 0, "a:L b:x c", "add nonvoter c"},
		{"not one that is unreachable, leaving or dead", 3, 0, "a:L b:- c:l d:+ e", "add nonvoter e"},
		{"two are prepared side by side", 3, 0, "a:L b:Nc c", "add nonvoter c"},
		{"not more than there are vacancies", 3, 0, "a:L b:Nc c:Nc d", ""},
		{"the log first", 1, 0, "a:V- b:L", "remove a"},
		{"promoted when it has the log", 3, 0, "a:L b:N c:Nc", "promote b"},
		{"a server that has the log first", 3, 0, "a:L b:Nc c:N", "promote c"},
		{"a caught-up one before adding another", 3, 0, "a:L b:N c", "promote b"},

		{"not one that can't read the log", 3, 0, "a:L b:o c", "add nonvoter c"},
		{"nobody rather than that", 3, 1, "a:L b:o", ""},
		{"a nonvoter that can't read the log is not promoted", 3, 0, "a:L b:V c:No", "remove c"},
		{"a voter that can't stays: it may come back as one that can", 3, 0, "a:L b:V c:Vo d", ""},

		{"a unreachable voter stays", 3, 0, "a:L b:V c:V- d", ""},
		{"a voter that gossip doesn't know stays", 3, 0, "a:L b:V c:V", ""},
		{"a proven dead voter goes at once", 3, 0, "a:L b:V c:V+", "remove c"},
		{"before its successor has caught up", 3, 0, "a:L b:V c:V+ d:Nc", "remove c"},
		{"not when those left would be no majority", 5, 0, "a:L b:V- c:V- d:V+", ""},
		{"but when they would", 5, 0, "a:L b:V c:V- d:V+", "remove d"},
		{"a proven dead nonvoter", 5, 0, "a:L b:V c:V- d:V- e:N+", "remove e"},

		{"a lost voter stays without a replacement", 3, 2, "a:L b:V c:V!", ""},
		{"a replacement is prepared for it", 3, 0, "a:L b:V c:V! d", "add nonvoter d"},
		{"beside the standbys", 3, 1, "a:L b:V c:V! d:Nc e", "add nonvoter e"},
		{"no more than that", 3, 1, "a:L b:V c:V! d:Nc e:Nc f", ""},
		{"a standby replaces it", 3, 2, "a:L b:V c:V! d:N e:N", "promote d"},
		{"a server that is here longest first", 3, 2, "d:N a:L b:V c:V! e:N", "promote d"},
		{"then it goes", 3, 2, "a:L b:V c:V! d:V e:N", "remove c"},
		{"a unreachable one is not lost yet", 3, 2, "a:L b:V c:V- d:N e:N", ""},
		{"one that came back in the last moment stays, the youngest goes", 3, 2, "a:L b:V c:V d:V e:N", "demote d"},
		{"of two lost ones one at a time", 5, 2, "a:L b:V c:V d:V! e:V! f:N g:N", "promote f"},
		{"each before the next goes", 5, 2, "a:L b:V c:V d:V! e:V! f:V g:N", "promote g"},
		{"lost ones go when they are replaced", 5, 2, "a:L b:V c:V d:V! e:V! f:V g:V", "remove e"},
		{"not when those left would be no majority, whoever is lost", 3, 0, "a:L b:V- c:V! d:V-", ""},
		{"a standby that may not vote is none", 3, 2, "a:L b:V c:V! d:Nx", "remove d"},

		{"a lost one of an even number goes: the group can then lose one more", 5, 0, "a:L b:V c:V d:V!", "remove d"},
		{"not one that is only unreachable", 5, 0, "a:L b:V c:V d:V-", ""},
		{"not without a majority", 5, 0, "a:L b:V c:V! d:V!", ""},
		{"not of an odd number", 7, 0, "a:L b:V c:V d:V e:V!", ""},
		{"after its replacement is promoted", 5, 0, "a:L b:V c:V d:V! e:N", "promote e"},

		{"a nonvoter that is unreachable", 3, 0, "a:L b:V c:N-", "remove c"},
		{"a nonvoter that leaves", 3, 0, "a:L b:V c:Nl", "remove c"},
		{"a nonvoter that may not vote", 3, 0, "a:L b:V c:Nx", "remove c"},
		{"a nonvoter that is not needed", 3, 0, "a:L b:V c:V d:N", "remove d"},
		{"of two, the one that is behind", 3, 0, "a:L b:V c:Nc d:N", "promote d"},
		{"then the other goes", 3, 0, "a:L b:V c:Nc d:V", "remove c"},

		{"standbys are prepared", 1, 2, "a:L b", "add nonvoter b"},
		{"standbys stay", 1, 2, "a:L b:N c:N d", ""},
		{"no more than wanted", 1, 1, "a:L b:N c:N", "remove c"},

		{"a server that leaves is replaced first", 3, 0, "a:L b:V c:Vl d", "add nonvoter d"},
		{"and waits until the replacement has the log", 3, 0, "a:L b:V c:Vl d:Nc", ""},
		{"which then votes beside it", 3, 0, "a:L b:V c:Vl d:N", "promote d"},
		{"and only then it goes", 3, 0, "a:L b:V c:Vl d:V", "remove c"},
		{"a server that leaves goes at once when nobody can replace it", 3, 0, "a:L b:V c:Vl d:x", "remove c"},
		{"also from two", 3, 0, "a:L b:Vl", "remove b"},
		{"not when those left would be no majority", 3, 0, "a:L b:V- c:Vl", ""},
		{"a leader never removes itself", 3, 0, "a:Ll b:V c:V", ""},
		{"but prepares its replacement", 3, 0, "a:Ll b:V c:V d", "add nonvoter d"},
		{"and nobody goes in its place", 3, 0, "a:Ll b:V c:V d:V", ""},
		{"a voter that may not vote is replaced", 3, 0, "a:L b:V c:Vx d", "add nonvoter d"},
		{"a voter that may not vote goes", 3, 0, "a:L b:V c:Vx", "remove c"},
		{"one that left and is gone goes", 3, 0, "a:L b:V c:Vl-", "remove c"},

		{"too many: a voter that leaves first", 1, 0, "a:L b:Vl c:V", "remove b"},
		{"too many: but not into a minority", 1, 0, "a:L b:Vl c:V-", "remove c"},
		{"too many: then a voter that is unreachable", 3, 0, "a:L b:V c:V- d:V e:V", "remove c"},
		{"too many: then a voter that is behind", 3, 0, "a:L b:Vc c:V d:V", "demote b"},
		{"too many: then the youngest", 3, 0, "a:L b:V c:V d:V e:V", "demote e"},
		{"too many: never the leader", 1, 0, "a:V b:L", "demote a"},
		{"from five to three with two unreachable", 3, 0, "a:L b:V c:V d:V- e:V-", "remove e"},

		{"a listed server before an older one", 3, 0, "a:L b:u c", "add nonvoter c"},
		{"an unlisted server rather than none", 3, 0, "a:L b:u", "add nonvoter b"},
		{"an unlisted standby fills a vacancy at once", 3, 1, "a:L b:Vu c:V! d:Nu e f", "promote d"},
		{"unlisted voters stay without a listed server", 3, 0, "a:Lu b:Vu c:Vu d:u", ""},
		{"or if that may not vote", 3, 0, "a:L b:V c:Vu d:x e:- f:l g:o", ""},
		{"a listed server displaces an unlisted voter", 3, 0, "a:L b:V c:Vu d", "add nonvoter d"},
		{"which waits until the listed server has the log", 3, 0, "a:L b:V c:Vu d:Nc", ""},
		{"no unlisted standby gets that vote", 3, 1, "a:L b:V c:Vu d:Nu e:Nc", ""},
		{"the listed server votes", 3, 1, "a:L b:V c:Vu d:Nu e:N", "promote e"},
		{"and then the unlisted voter goes", 3, 0, "a:L b:Vu c:V d:V", "demote b"},
		{"the youngest unlisted voter first", 3, 0, "a:L b:Vu c:Vu d:V", "demote c"},
		{"an unlisted leader last", 3, 0, "a:Vu b:V c:V d:Lu", "demote a"},
		{"no listed voter goes for an unlisted leader", 3, 0, "a:Lu b:V c:V d:V", ""},
		{"a single unlisted voter", 1, 0, "a:Lu b", "add nonvoter b"},
		{"unlisted nonvoters keep no listed server out", 3, 1, "a:L b:V c:Vu d:Nu e:Nu f", "add nonvoter f"},
		{"one of them makes room", 3, 1, "a:L b:V c:Vu d:Nu e:Nu f:Nc", "remove e"},
		{"an unreachable voter is not displaced", 3, 0, "a:L b:V c:Vu- d", ""},
		{"a displacement delays no voter that leaves", 3, 0, "a:L b:Vl c:Vu d:V e:Nc", "remove b"},
		{"lost voters are no replacement", 5, 0, "a:L b:V c:V d:V! e:V! f:Vu g:Vu h:Nc", "remove e"},
		{"an unreachable voter goes if the majority needs the unlisted one", 3, 0, "a:L b:Vu c:V- d:V- e:Vl", "remove d"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, ok := Next(view(c.voters, c.standbys, c.group))
			text := ""
			if ok {
				text = fmt.Sprint(got.Kind, " ", label(got.Server))
				if got.Index != 7 || got.Reason == "" {
					t.Errorf("%+v lacks the configuration's index or a reason", got)
				}
			}
			if text != c.want {
				t.Errorf("%s: got %q, want %q", c.group, text, c.want)
			}
		})
	}
}

func TestUnknownVotersStay(t *testing.T) {
	v := view(3, 0, "a:L b:V c:V")
	v.Members = v.Members[:2] // a new leader has not heard of c yet
	if c, ok := Next(v); ok {
		t.Errorf("%v %s because gossip doesn't know it", c.Kind, label(c.Server))
	}
}

func TestOfTwoReportsTheLivingOneCounts(t *testing.T) {
	for _, order := range [][]bool{{true, false}, {false, true}} {
		v := view(3, 0, "a:L b:V")
		for _, alive := range order { // the same durable server before and after its restart
			v.Members = append(v.Members, Candidate{Server: id("c"), Name: "c", Alive: alive, MayVote: true, Format: 2})
		}
		if c, ok := Next(v); !ok || c.Kind != AddNonvoter || c.Server != id("c") {
			t.Errorf("reports %v: got %v %v", order, c, ok)
		}
	}
}

func TestProcessesWithoutAnIdentityAreNoCandidates(t *testing.T) {
	v := view(3, 0, "a:L")
	v.Members = append(v.Members, Candidate{Alive: true, MayVote: true})
	if c, ok := Next(v); ok {
		t.Errorf("got %+v", c)
	}
}

func TestSuccessor(t *testing.T) {
	for _, c := range []struct{ name, group, want string }{
		{"a leader that stays", "a:L b:V c:V", ""},
		{"a leader that leaves", "a:Ll b:V c:V", "c"},
		{"one that may no longer vote", "a:Lx b:V c:V", "c"},
		{"to one that has the log and lives", "a:Ll b:Vc c:V- d:V", "d"},
		{"to one that stays", "a:Ll b:Vl c:V d:V", ""},
		{"not before its replacement votes", "a:Ll b:V c:V d:N", ""},
		{"nobody is there", "a:Ll", ""},
		{"an unlisted leader that no server displaces", "a:Lu b:V c:V d:u", ""},
		{"an unlisted leader whose replacement lacks the log", "a:Lu b:V c:V d:Nc", ""},
		{"an unlisted leader whose replacement votes", "a:Lu b:V c:V d:V", "d"},
		{"to a listed voter", "a:Ll b:Vu c:V", "c"},
	} {
		got, ok := Successor(view(3, 0, c.group))
		if ok != (c.want != "") || ok && got != id(c.want) {
			t.Errorf("%s (%s): got %q, %v, want %q", c.name, c.group, label(got), ok, c.want)
		}
	}
}

func TestFinalConfigAppliesAllDueChanges(t *testing.T) {
	for _, c := range []struct {
		name     string
		voters   int
		standbys int
		group    string
		want     string
	}{
		{"nothing to do", 3, 2, "a:L b:V c:V d:N e:N f", "a:V b:V c:V d:N e:N"},
		{"a new cluster adds voters and then standbys", 3, 2, "a:L b c d e f", "a:V b:V c:V d:N e:N"},
		{"a server that may not vote is not added", 3, 2, "a:L b:x c d:x", "a:V c:V"},
		{"a lost voter is replaced", 3, 2, "a:L b:V c:V! d:N e", "a:V b:V d:V e:N"},
		{"a server that leaves", 3, 2, "a:L b:V c:Vl d:N", "a:V b:V d:V"},
		{"a nonvoter that is behind is promoted", 3, 0, "a:L b:Nc", "a:V b:V"},
		{"unlisted voters become standbys", 3, 2, "a:L b:Vu c:Vu d e", "a:V b:N c:N d:V e:V"},
		{"an unlisted leader votes until it hands over", 1, 0, "a:Lu b", "a:V b:V"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := view(c.voters, c.standbys, c.group)
			before := fmt.Sprint(v)
			var got []string
			for _, s := range FinalConfig(v) {
				got = append(got, label(s.ID)+":"+map[Suffrage]string{Voter: "V", Nonvoter: "N"}[s.Suffrage])
			}
			slices.Sort(got)
			if text := strings.Join(got, " "); text != c.want {
				t.Errorf("%s settles as %s; want %s", c.group, text, c.want)
			}
			if after := fmt.Sprint(v); after != before {
				t.Errorf("the view was changed: %s, before %s", after, before)
			}
		})
	}
}

// A durable voter that leaves may return, so it stays in the configuration if its removal would
// gain nothing.
func TestDurableVotersThatLeave(t *testing.T) {
	for _, c := range []struct {
		name   string
		voters int
		group  string
		want   string // the next change, or the voter for which MayKeep is true
	}{
		{"one of three", 3, "a:L b:V c:Vl", "keep c"},
		{"one of three has left", 3, "a:L b:V c:Vl-", "keep c"},
		{"one of three has left long ago", 3, "a:L b:V c:Vl!", "keep c"},
		{"one of five has left long ago", 5, "a:L b:V c:V d:V e:Vl!", "keep e"},
		{"gossip has forgotten the first", 3, "a:L b:V c:V?", "none"},
		{"the second of three, after gossip has forgotten the first", 3, "a:L b:Vl c:V?", "remove c"},
		{"the second of three, long after the first", 3, "a:L b:Vl c:Vl!", "remove c"},
		{"the leader, long after the first", 3, "a:Ll b:V c:Vl!", "remove c"},
		{"one of two", 3, "a:L b:Vl", "remove b"},
		{"two of three", 3, "a:L b:Vl c:Vl", "remove b"},
		{"the second of three", 3, "a:L b:Vl c:Vl-", "remove c"},
		{"the second of three, after the first was lost", 3, "a:L b:Vl c:V!", "remove c"},
		{"one of three after another died", 3, "a:L b:Vl c:V-", "none"},
		{"one of five after another died", 5, "a:L b:V c:V d:V- e:Vl", "keep e"},
		{"a replacement first", 3, "a:L b:V c:Vl d:Nc", "none"},
		{"after the replacement", 3, "a:L b:V c:Vl d:V", "remove c"},
		{"one that may not vote any more", 3, "a:L b:V c:Vx", "remove c"},
		{"the leader hands over first", 3, "a:Ll b:V c:V", "none"},
		{"a displacement costs a missing voter no vote", 3, "a:L b:Vu c:V? d", "add nonvoter d"},
		{"and ends without it", 3, "a:L b:Vu c:V? d:V", "demote b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := view(c.voters, 0, c.group)
			v.Durable = true
			got := "none"
			if change, ok := Next(v); ok {
				got = fmt.Sprint(change.Kind, " ", label(change.Server))
			}
			for _, s := range v.Config {
				if MayKeep(v, s.ID) {
					got = "keep " + label(s.ID)
				}
			}
			if got != c.want {
				t.Errorf("%s: %s; want %s", c.group, got, c.want)
			}
		})
	}
}

func TestNeedsProcessWithoutWitness(t *testing.T) {
	for text, want := range map[string]bool{
		"a:L b:V c:Vl d:w":       true,
		"a:L b:V c:V! d:w":       true,
		"a:L b:V c:Vw":           true,
		"a:Ll d:w":               true,
		"a:L b:V c:V d:w":        false, // no voter goes
		"a:L d:w":                false,
		"a:L b:V c:Vl d:w e:N":   false, // a standby replaces it
		"a:L b:V c:Vl d:w e:V":   false, // and has done so
		"a:L b:V c:Vl d:w e:a":   false,
		"a:L b:V c:Vl d:x":       false,
		"a:L b:V c:Vl d:wl e:wo": false,
	} {
		if got := NeedsProcessWithoutWitness(view(3, 2, text)); got != want {
			t.Errorf("%s: got %t", text, got)
		}
	}
}

func TestAServerThatAwaitsTheWitnessIsNotAdded(t *testing.T) {
	v := view(3, 2, "a:Ll b:V c:a")
	if change, ok := Next(v); ok {
		t.Errorf("the plan is %+v", change)
	}
	if successor, _ := Successor(v); successor != id("b") {
		t.Errorf("the leader hands over to %q", label(successor))
	}
}

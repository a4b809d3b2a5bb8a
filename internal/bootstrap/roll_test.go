package bootstrap

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// rollOf returns a fresh roll call of a listed process with Expect 3 and Voters 3. Each word of
// text is the presence at one address, and a star marks a fixed address. "unknown" is a lookup that
// has never worked.
func rollOf(text string) Roll {
	presences := map[string]Presence{
		"present": Present, "foreign": Foreign, "closed": Closed, "pending": Pending, "off": Off, "unclear": Unclear, "unknown": Unclear,
	}
	r := Roll{Fresh: true, Listed: true, AtFixed: true, Expect: 3, Voters: 3}
	for i, word := range strings.Fields(text) {
		word, fixed := strings.CutSuffix(word, "*")
		e := Entry{Fixed: fixed, Presence: presences[word], Seen: word}
		if word != "unknown" {
			e.Addr = fmt.Sprint("host", i)
		}
		if r.Entries = append(r.Entries, e); e.Presence == Foreign {
			r.Others = append(r.Others, e)
		}
	}
	return r
}

func TestRollPassed(t *testing.T) {
	const passes, waits = "passes", "waits" // all other results are the entries that Obstacle names
	stale := func(r *Roll) { r.Fresh = false }
	vouched := func(r *Roll) { r.Vouched = true }
	oneVoter := func(r *Roll) { r.Voters = 1 }
	unlisted := func(r *Roll) { r.Listed, r.AtFixed = false, false }
	other := func(p Presence) func(*Roll) {
		return func(r *Roll) { r.Others = []Entry{{Addr: "elsewhere", Presence: p, Seen: "web-1"}} }
	}
	for _, c := range []struct {
		name, entries string
		change        func(*Roll)
		want          string
	}{
		{"no addresses", "", nil, passes},
		{"all answer", "present present", nil, passes},
		{"before the lookup", "present present", stale, waits},
		{"refusals are accounted for", "closed closed closed", nil, passes},

		{"one silent address", "present off", nil, passes},
		{"one unclear address", "present unclear", nil, passes},
		{"one dial under way", "present pending", nil, passes},
		{"two dials under way", "pending pending", nil, waits},
		{"a silent address and a dial under way", "off pending", nil, "host0 (off)"},
		{"two unaccounted addresses", "present present off closed unclear", nil, "host2 (off), host4 (unclear)"},
		{"a single voter is a cluster", "present off", oneVoter, "host1 (off)"},
		{"unless its port is closed", "present closed", oneVoter, passes},
		{"an unknown lookup may list many", "present present unknown", nil, "unknown"},

		{"machines of a fixed list are off", "present* present* off* off*", nil, passes},
		{"also with a single voter", "present* present* off*", oneVoter, passes},
		{"or their names are unknown", "present* present* off* unknown", nil, passes},
		{"fewer than Expect answer", "present* closed* off* off*", nil, "host2 (off), host3 (off)"},
		{"an unlisted process does not count itself", "present* present* off* off*", unlisted, "host2 (off), host3 (off)"},
		{"discovered processes do not count", "present* present off* off*", nil, "host2 (off), host3 (off)"},
		{"a discovered address is off", "present* present* off* off", nil, "host2 (off), host3 (off)"},
		{"a fixed address accepts connections", "present* present* off* unclear*", nil, "host2 (off), host3 (unclear)"},
		{"a fixed address is still dialed", "present* present* off* pending*", nil, "host2 (off)"},

		{"a process of another cluster", "present present foreign", nil, "host2 (foreign)"},
		{"also an unlisted one", "present present", other(Foreign), "elsewhere (web-1)"},
		{"not one of an ended cluster", "present present", other(Present), passes},
		{"it is named before silent addresses", "off off foreign", nil, "host2 (foreign)"},

		{"Reform vouches for what does not answer", "off unclear unknown", vouched, passes},
		{"not for a process that answers", "off foreign", vouched, "host1 (foreign)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := rollOf(c.entries)
			if c.change != nil {
				c.change(&r)
			}
			obstacle := r.Obstacle()
			if r.Passed() != (c.want == passes) {
				t.Errorf("%s: Passed is %t", c.entries, r.Passed())
			}
			if none := c.want == passes || c.want == waits; none != (obstacle == "") || !none && !strings.HasSuffix(obstacle, ": "+c.want) {
				t.Errorf("%s: the obstacle is %q; want %s", c.entries, obstacle, c.want)
			}
			if obstacle != "" && strings.Contains(obstacle, "Reform") != (len(r.Foreign()) == 0) {
				t.Errorf("%s: %q must offer Reform exactly if it helps", c.entries, obstacle)
			}
		})
	}
}

func TestObstacleNamesFewAddresses(t *testing.T) {
	got := rollOf(strings.Repeat("off ", maxNamed+5)).Obstacle()
	if strings.Count(got, "(off)") != maxNamed || !strings.HasSuffix(got, "and 5 more") {
		t.Error(got)
	}
}

func TestRollAllPresentAndMissing(t *testing.T) {
	for entries, want := range map[string]struct {
		allPresent bool
		missing    string
	}{
		"present present":         {true, ""},
		"present pending":         {false, ""},
		"present foreign":         {false, ""},
		"present closed":          {false, "host1 (closed)"},
		"off unclear unknown off": {false, "host0 (off), host1 (unclear), unknown, host3 (off)"},
	} {
		if r := rollOf(entries); r.AllPresent() != want.allPresent || nameEntries(r.Missing()) != want.missing {
			t.Errorf("%s: AllPresent is %t, and Missing is %v", entries, r.AllPresent(), r.Missing())
		}
	}
	if r := (Roll{}); r.AllPresent() || r.Passed() || r.Obstacle() != "" {
		t.Errorf("before a roll call: AllPresent is %t, Passed is %t, Obstacle is %q", r.AllPresent(), r.Passed(), r.Obstacle())
	}
}

func TestInFamily(t *testing.T) {
	const a4, b4, a6, b6 = "10.0.0.1:1", "10.0.0.2:1", "[2001:db8::1]:1", "[2001:db8::2]:1"
	for _, c := range []struct {
		own         string
		addrs, want []string
	}{
		{a4, nil, nil},
		{a4, []string{b6, b4, a6, a4, b4}, []string{a4, b4}},
		{a6, []string{b6, b4, a6, a4, b6}, []string{a6, b6}},
		{a4, []string{b6, a6}, []string{a6, b6}},
		{a6, []string{b4}, []string{b4}},
	} {
		given := slices.Clone(c.addrs)
		if got := inFamily(given, netip.MustParseAddrPort(c.own)); !slices.Equal(got, c.want) {
			t.Errorf("%q at %s: got %q, want %q", c.addrs, c.own, got, c.want)
		}
		if !slices.Equal(given, c.addrs) {
			t.Errorf("the shared list %q has become %q", c.addrs, given)
		}
	}
}

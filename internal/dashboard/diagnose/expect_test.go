package diagnose

import (
	"fmt"
	"strings"
	"testing"
)

func TestExpectRisk(t *testing.T) {
	addresses := func(n int) Setup { return Setup{MayVote: n, Fixed: n, Seeds: SeedList{Entries: n, Processes: n}} }
	names := func(entries, fixed, processes int) Setup {
		return Setup{MayVote: processes, Fixed: fixed, Seeds: SeedList{Entries: entries, Processes: processes, HasNames: true}}
	}
	discover := func(entries, processes int) Setup {
		return Setup{MayVote: processes, Fixed: entries, Seeds: SeedList{Entries: entries, Processes: processes, HasPool: true}}
	}
	oneVoter := func(s Setup) Setup { s.OneVoter = true; return s }
	withClients := func(s Setup) Setup { s.MayVote = 1; return s }
	hasWitness := func(s Setup) Setup { s.HasWitness = true; return s }
	for name, c := range map[string]struct {
		setup  Setup
		least  int    // the lowest Expect without a finding
		reason string // part of the finding's text
	}{
		"one address":                      {addresses(1), 1, ""},
		"two addresses":                    {addresses(2), 2, "Peers has 2 fixed addresses"},
		"three addresses":                  {addresses(3), 2, "Peers has 3 fixed addresses"},
		"five addresses":                   {addresses(5), 4, "Peers has 5 fixed addresses"},
		"four machines by name":            {names(4, 4, 4), 3, "Peers has 4 fixed addresses"},
		"one of them with two addresses":   {names(4, 2, 4), 2, "Peers has 2 fixed addresses"},
		"four addresses and one voter":     {oneVoter(addresses(4)), 4, "Voters is 1"},
		"one voter and a name that is off": {oneVoter(names(4, 3, 3)), 4, "Voters is 1"},
		"a pool's name":                    {names(1, 0, 9), 2, "DNS or Discover"},
		"a pool's name and one voter":      {oneVoter(names(1, 0, 9)), 2, "DNS or Discover"},
		"a pool for each of three zones":   {names(3, 0, 9), 3, "2 entries besides a lookup"},
		"three addresses and a pool":       {names(4, 3, 6), 4, "3 entries besides a lookup"},
		"Discover":                         {discover(0, 9), 2, "DNS or Discover"},
		"an address and Discover":          {discover(1, 9), 2, "1 entry besides a lookup"},
		"three addresses and Discover":     {discover(3, 6), 4, "3 entries besides a lookup"},
		"the same with one voter":          {oneVoter(discover(3, 6)), 4, "3 entries besides a lookup"},
		"the same while the pool is empty": {discover(3, 3), 4, "3 entries besides a lookup"},
		"a cluster of one with a name":     {names(1, 1, 1), 1, ""},
		"a cluster of one with Discover":   {discover(1, 1), 1, ""},
		"a cluster of one with clients":    {withClients(names(1, 0, 3)), 1, ""},
		"a witness that is being added":    {hasWitness(discover(3, 6)), 1, ""},
		"a leader that only reports Fixed": {Setup{Fixed: 5}, 4, "Peers has 5 fixed addresses"},
	} {
		for c.setup.Expect = 1; c.setup.Expect <= 10; c.setup.Expect++ {
			got, isRisky := c.setup.expectRisk()
			if want := c.setup.Expect < c.least; isRisky != want {
				t.Errorf("%s, Expect %d: got a finding: %t, want %t", name, c.setup.Expect, isRisky, want)
				continue
			}
			help := fmt.Sprintf("Set Expect to at least %d,", c.least)
			if isRisky && (!strings.Contains(got.Text, c.reason) || !strings.HasPrefix(got.Help, help)) {
				t.Errorf("%s, Expect %d: got %q and %q, want %q and %q", name, c.setup.Expect, got.Text, got.Help, c.reason, help)
			}
		}
	}
}

// Three addresses and a name for the same three machines are four entries, but Expect 4 would block
// the start.
func TestExpectAdviceIsQualifiedIfANameMayRepeatAProcess(t *testing.T) {
	s := Setup{Expect: 3, Fixed: 3, MayVote: 3, OneVoter: true, Seeds: SeedList{Entries: 4, Processes: 3, HasNames: true}}
	const want = "provided that you always start that many processes"
	if got, _ := s.expectRisk(); !strings.Contains(got.Help, want) {
		t.Errorf("got the advice %q, want it to contain %q", got.Help, want)
	}
}

package planner

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func TestExcludeTooSmall(t *testing.T) {
	sizes := map[byte]Memory{
		'U': {Limit: Unlimited, Capacity: Unlimited},
		'L': {Limit: 1200, Capacity: 1200},
		'l': {Limit: 1100, Capacity: 1200},
		'a': {Limit: 120, Capacity: 1200}, // beside a large application
		's': {Limit: 120, Capacity: 120},
	}
	// The roles are voter, nonvoter, client, a voter that is going, and an unlisted client.
	for name, c := range map[string]struct {
		needed                 int64
		sizes, roles, excluded string
	}{
		"few locks":                      {50, "LasLLs", "vvvnnc", "......"},
		"a role stays a little longer":   {85, "LLLss", "vvvnc", "....x"},
		"roles go before any refusal":    {95, "LsaLLs", "vvvncn", ".xx..x"},
		"beside processes without limit": {95, "UUUs", "vvvn", "...x"},
		"a voter needs a replacement":    {130, "LLs", "vvv", "..."},
		"which must be listed":           {130, "LLsL", "vvvu", "...."},
		"a vacancy, and the locks fit":   {95, "LLLs", "vvgc", "...."},
		"a vacancy, and they do not":     {130, "LLLs", "vvgc", "...x"},
		"the last voter goes":            {130, "Lss", "gcc", "..."},
		"equal pods are full":            {1200, "LLLll", "vvvnc", "....."},
		"full voters need no standby":    {1201, "LLLaa", "vvvnc", "...xx"},
		"but they need a replacement":    {1201, "LLLa", "vvgc", "...."},
		"their applications have grown":  {500, "LLLa", "vvgc", "...."},
		"small pods beside a large one":  {130, "Lsss", "vvgc", "...."},
	} {
		v := Inputs{Voters: 3, Leader: wire.UUID{1}}
		var memory []Memory
		for i, role := range c.roles {
			id := wire.UUID{byte(i + 1)}
			v.Members = append(v.Members, Candidate{Server: id, Alive: true, MayVote: true, Leaving: role == 'g', Unlisted: role == 'u'})
			if suffrage := map[rune]Suffrage{'v': Voter, 'g': Voter, 'n': Nonvoter}[role]; suffrage != 0 {
				v.Config = append(v.Config, Server{id, suffrage})
			}
			m := sizes[c.sizes[i]]
			m.Needed = c.needed
			memory = append(memory, m)
		}
		v.ExcludeTooSmall(memory)
		for i, m := range v.Members {
			if m.MayVote == (c.excluded[i] == 'x') {
				t.Errorf("%s: process %d has MayVote %t", name, i, m.MayVote)
			}
		}
	}
}

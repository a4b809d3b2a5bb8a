package rules

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func TestANewcomerJoinsTheClusterOfItsList(t *testing.T) {
	seen, other := wire.UUID{1}, wire.UUID{2}
	type found = map[wire.UUID]int
	for name, c := range map[string]struct {
		Newcomer
		want bool
	}{
		"before the lookup":         {Newcomer{}, false},
		"the witness names it":      {Newcomer{Recorded: seen}, true},
		"the lookup never works":    {Newcomer{Age: NewcomerWait}, true},
		"one address of several":    {Newcomer{Listed: 4, Found: found{seen: 1}}, false},
		"the only address":          {Newcomer{Listed: 1, Found: found{seen: 1}}, true},
		"two addresses":             {Newcomer{Listed: 4, Found: found{seen: 2}}, true},
		"the list leads nowhere":    {Newcomer{Listed: 4, TriedAll: true}, true},
		"the list leads to another": {Newcomer{Listed: 5, Found: found{seen: 2, other: 3}, TriedAll: true}, false},
	} {
		if got := c.MayJoin(seen); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

package rules

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func TestRelationOfAnOccupant(t *testing.T) {
	for o, want := range map[Occupant]Relation{
		{}:                                     Unrelated,
		{FixedList: true}:                      Unrelated,
		{HasCluster: true, FixedList: true}:    Unrelated,
		{HasCluster: true, Listed: true}:       Related,
		{HasCluster: true, KnownCluster: true}: Related,
		{KnownProcess: true}:                   Related,
		{HasCluster: true, InConflict: true}:   Rival,
		{HasCluster: true, UnknownList: true}:  Rival,

		{RememberedName: true}:                                    Unrelated,
		{RememberedName: true, FixedList: true}:                   Related,
		{RememberedName: true, FixedList: true, HasCluster: true}: Unrelated,
		{RememberedName: true, FixedList: true, HasWitness: true}: Unrelated,

		{RecordedName: true, HasWitness: true, HasCluster: true}:                  Unrelated,
		{RecordedName: true, HasWitness: true, HasCluster: true, FixedList: true}: Related,
	} {
		if got := o.Relation(); got != want {
			t.Errorf("%+v: relation %d, want %d", o, got, want)
		}
	}
}

func TestWhoseStatementCounts(t *testing.T) {
	for name, c := range map[string]struct {
		relation Relation
		outcome  Outcome
		cluster  wire.UUID
		want     bool
	}{
		"a process of this service":     {Related, Accepted, other, true},
		"a rival":                       {Rival, Accepted, other, true},
		"another service":               {Unrelated, Accepted, other, false},
		"any process without a cluster": {Unrelated, Accepted, wire.UUID{}, true},
		"a process that declines":       {Related, Declined, other, false},
	} {
		answers := []Answer{{Addr: "host", Outcome: c.outcome, Welcome: wire.Welcome{Cluster: c.cluster}}}
		if got := (Relations{"host": c.relation}).Relevant(answers); (len(got) == 1) != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestSuccessor(t *testing.T) {
	for name, c := range map[string]struct {
		relation Relation
		process  wire.Welcome
		want     string
	}{
		"a holder in the next cluster":  {Related, wire.Welcome{Name: "b", Cluster: other, HeldFor: 1}, "b"},
		"it holds nothing":              {Related, wire.Welcome{Name: "b", Cluster: other}, ""},
		"a holder in the ended cluster": {Related, wire.Welcome{Name: "b", Cluster: ended, HeldFor: 1}, ""},
		"a holder in another service":   {Unrelated, wire.Welcome{Name: "b", Cluster: other, HeldFor: 1}, ""},
	} {
		got, found := Relations{"host": c.relation}.Successor([]Answer{{Addr: "host", Outcome: Declined, Welcome: c.process}}, ended)
		if got != c.want || found != (c.want != "") {
			t.Errorf("%s: got %q, %t", name, got, found)
		}
	}
}

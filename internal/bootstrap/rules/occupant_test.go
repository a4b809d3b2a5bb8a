package rules

import "testing"

func TestRelationOfAnOccupant(t *testing.T) {
	for o, want := range map[Occupant]Relation{
		{}:                                     Unrelated,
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

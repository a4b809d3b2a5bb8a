package wire

import (
	"slices"
	"testing"
)

// A read may overtake any number of the events that are on their way.
func TestRosterIsRightWhenItsEventsHaveCaughtUp(t *testing.T) {
	events := []Event{
		{Type: EventGranted, Fence: 1, Member: "a"}, {Type: EventGranted, Fence: 2, Member: "b"},
		{Type: EventGranted, Fence: 3, Member: "a"}, {Type: EventReleased, Fence: 1},
		{Type: EventGranted, Fence: 4, Member: "c"}, {Type: EventExpired, Fence: 4},
	}
	for overtaken := range len(events) + 1 {
		var r Roster
		for _, e := range slices.Concat(events[:overtaken], events) {
			if !r.Apply(e) {
				t.Fatalf("%+v needs a read", e)
			}
		}
		if want := (Roster{{2, "b"}, {3, "a"}}); !slices.Equal(r, want) {
			t.Errorf("after %d overtaken events, the roster is %v, want %v", overtaken, r, want)
		}
	}
	for _, other := range []string{EventMissed, EventDetached, "moved", "of a later release"} {
		if new(Roster).Apply(Event{Type: other}) {
			t.Errorf("the event %q needs no read", other)
		}
	}
}

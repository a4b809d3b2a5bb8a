package bootstrap

import (
	"reflect"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// advantages are the differences between two clusters, from the strongest to the weakest. Each
// function gives s its advantage over the cluster rival.
var advantages = []struct {
	name string
	give func(s *standing, rival wire.UUID)
}{
	{"cannot yield", func(s *standing, _ wire.UUID) { s.CannotYield = true }},
	{"has granted", func(s *standing, _ wire.UUID) { s.Granted = true }},
	{"is the successor", func(s *standing, rival wire.UUID) { s.Predecessors = append(s.Predecessors, rival) }},
	{"is durable", func(s *standing, _ wire.UUID) { s.Durable = true }},
	{"is older", func(s *standing, _ wire.UUID) { s.Bootstrapped-- }},
}

// The test tries every combination of advantages on both sides.
func TestFirstDifferenceDecidesAMeeting(t *testing.T) {
	// The bits of has select advantages. The highest bit is the strongest, so the greater has wins.
	with := func(has int, cluster, rival wire.UUID) (s standing, names []string) {
		s = standing{Cluster: cluster, Bootstrapped: 10, Predecessors: []wire.UUID{{9}}}
		for i, a := range advantages {
			if has>>(len(advantages)-1-i)&1 != 0 {
				a.give(&s, rival)
				names = append(names, a.name)
			}
		}
		return s, names
	}
	for i := range 1 << len(advantages) {
		for j := range 1 << len(advantages) {
			low, lowHas := with(i, wire.UUID{1}, wire.UUID{2})
			high, highHas := with(j, wire.UUID{2}, wire.UUID{1})
			high.LastFence = 1 // decides nothing
			if want := i >= j; low.beats(high) != want || high.beats(low) == want {
				t.Errorf("the lower ID %q wins: %t; the higher ID %q wins: %t", lowHas, low.beats(high), highHas, high.beats(low))
			}
		}
	}
}

func TestStandingSurvivesEncoding(t *testing.T) {
	longest := standing{Durable: true, Bootstrapped: -1, Predecessors: make([]wire.UUID, raftfsm.MaxPredecessors)}
	for _, want := range []standing{{}, someStanding, longest} {
		if got, err := decodeStanding(want.encode()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
	longest.Predecessors = append(longest.Predecessors, wire.UUID{1})
	if _, err := decodeStanding(longest.encode()); err == nil {
		t.Error("too many predecessors are accepted")
	}
}

// The end of a delay arrives as the same distance from the receiver's clock.
func TestDelaySurvivesEncoding(t *testing.T) {
	sender, receiver := time.Unix(1000, 0), time.Unix(5000, 0)
	for name, c := range map[string]struct{ end, want time.Time }{
		"not known": {},
		"ahead":     {sender.Add(3 * time.Second), receiver.Add(3 * time.Second)},
		"past":      {sender.Add(-time.Second), receiver},
		"too far":   {sender.Add(time.Hour), receiver.Add(wire.MaxHeldFor)},
	} {
		got, err := decodeDelay(encodeDelay(leader.Delay{Reason: name, End: c.end}, sender), receiver)
		if err != nil || got.Reason != name || !got.End.Equal(c.want) {
			t.Errorf("%s: got %+v, %v; want the end %v", name, got, err, c.want)
		}
	}
}

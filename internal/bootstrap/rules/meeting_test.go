package rules

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

// advantages are the differences between two clusters, from the strongest to the weakest. Each
// function gives s its advantage over the cluster rival.
var advantages = []struct {
	name string
	give func(s *Summary, rival wire.UUID)
}{
	{"cannot end", func(s *Summary, _ wire.UUID) { s.CannotEnd = true }},
	{"has granted", func(s *Summary, _ wire.UUID) { s.Granted = true }},
	{"is the successor", func(s *Summary, rival wire.UUID) { s.Predecessors = append(s.Predecessors, rival) }},
	{"is durable", func(s *Summary, _ wire.UUID) { s.Durable = true }},
	{"is older", func(s *Summary, _ wire.UUID) { s.Bootstrapped-- }},
}

// The test tries every combination of advantages on both sides. Exactly one cluster wins, so the
// mutants NO_YIELD and NO_TIE_BREAK of tests/model fail it.
func TestFirstDifferenceDecidesAMeeting(t *testing.T) {
	// The bits of has select advantages. The highest bit is the strongest, so the greater has wins.
	with := func(has int, cluster, rival wire.UUID) (s Summary, names []string) {
		s = Summary{Cluster: cluster, Bootstrapped: 10, Predecessors: []wire.UUID{{9}}}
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
			if want := i >= j; low.Beats(high) != want || high.Beats(low) == want {
				t.Errorf("the lower ID %q wins: %t; the higher ID %q wins: %t", lowHas, low.Beats(high), highHas, high.Beats(low))
			}
		}
	}
}

func TestListsAndLeasesDecideWhetherAClusterEnds(t *testing.T) {
	var kinds []Summary
	for tie := Unlisted; tie <= LongListed; tie++ {
		kinds = append(kinds, Summary{Granted: true, Tie: tie}, Summary{Granted: true, Tie: tie, Leased: true})
	}
	for _, older := range kinds {
		for _, younger := range kinds {
			younger.Bootstrapped = 1
			olderEnds, youngerEnds := older.EndsFor(younger), younger.EndsFor(older)
			weak, strong := min(older.Tie, younger.Tie), max(older.Tie, younger.Tie)
			staleList := weak == Unlisted && strong <= NewlyListed
			for fault, found := range map[string]bool{
				"both end":                    olderEnds && youngerEnds,
				"a lease is ignored":          olderEnds && older.ignoresOther() || youngerEnds && younger.ignoresOther(),
				"an outdated list ends one":   staleList && (olderEnds || youngerEnds),
				"a lasting list ends none":    strong == LongListed && !olderEnds && !youngerEnds,
				"two lists leave the younger": weak >= NewlyListed && !youngerEnds,
			} {
				if found {
					t.Errorf("%s: %+v meets %+v", fault, older, younger)
				}
			}
		}
	}
	// The leader of an earlier release ends exactly if it is beaten.
	for _, s := range kinds {
		beaten, beating := Summary{}, Summary{Granted: true, Durable: true}
		if s.EndsFor(beaten) || !beaten.EndsFor(s) || beating.EndsFor(s) || s.EndsFor(beating) == s.ignoresOther() {
			t.Errorf("%+v disagrees with an earlier release", s)
		}
	}
}

package jobs

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// In each round, the members plan from the same state, and some of their steps happen in any order.
func TestStepsEndWithAnEvenSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		members := letters("abcdefg")[:rapid.IntRange(1, 7).Draw(t, "members")]
		teams := map[string]team{}
		for key := range rapid.IntRange(1, 12).Draw(t, "keys") {
			teams[fmt.Sprint(key)] = team{shards: rapid.IntRange(1, 9).Draw(t, "shards"), members: slices.Clone(rapid.Permutation(members).Draw(t, "order"))}
		}
		for round := 0; ; round++ {
			var steps [][2]string
			for _, member := range members {
				for _, key := range planSteps(member, teams) {
					steps = append(steps, [2]string{member, key})
				}
			}
			if len(steps) == 0 {
				break
			}
			if round > 200 {
				t.Fatalf("the steps do not end: %v", teams)
			}
			for _, s := range rapid.Permutation(steps).Draw(t, "steps")[:rapid.IntRange(1, len(steps)).Draw(t, "done")] {
				order := teams[s[1]].members
				i := slices.Index(order, s[0])
				copy(order[i:], order[i+1:])
				order[len(order)-1] = s[0]
			}
		}
		shares := map[string]int{}
		for _, team := range teams {
			for _, member := range members {
				shares[member] += len(planShards(member, team.members, make([]string, team.shards)))
			}
		}
		if all := slices.Collect(maps.Values(shares)); slices.Max(all)-slices.Min(all) > 1 {
			t.Fatalf("the shares are %v", shares)
		}
	})
}

func TestKeysWithOtherMembersCauseNoSteps(t *testing.T) {
	teams := map[string]team{"x": {shards: 1, members: letters("ab")}, "y": {shards: 1, members: letters("ac")}}
	if steps := planSteps("a", teams); len(steps) > 0 {
		t.Errorf("a steps back at %v", steps)
	}
}

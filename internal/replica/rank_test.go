package replica

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestVotersCampaignByLogAndThenByID(t *testing.T) {
	type logs = map[raft.ServerID]logEnd
	voters := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "d"}, {ID: "e"}}
	const self, leader = "c", "a"
	own := logEnd{term: 2, index: 9}
	for name, c := range map[string]struct {
		known logs
		want  int
	}{
		"no other log is known":     {logs{self: own}, 1},
		"all logs are equal":        {logs{self: own, "b": own, "d": own, "e": own}, 1},
		"the lower ID is behind":    {logs{self: own, "b": {2, 8}}, 0},
		"a higher ID is ahead":      {logs{self: own, "e": {2, 10}}, 2},
		"the term beats the length": {logs{self: own, "b": {1, 20}}, 0},
	} {
		var asked candidates
		asked.record(contactID{term: 1}, "d", logEnd{2, 99}) // in an earlier election
		for voter, log := range c.known {
			asked.record(contactID{term: 2}, voter, log)
		}
		asked.record(contactID{term: 2}, self, logEnd{2, 99}) // the others may not know of that growth
		if got := asked.rank(voters, self, leader); got != c.want {
			t.Errorf("%s: %d voters come earlier, want %d", name, got, c.want)
		}
	}
}

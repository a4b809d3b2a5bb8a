package membership

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
)

// Gossip lists a restarted process twice. A voter that took the dead instance for the process would
// find nobody who stays, and would leave without asking the leader.
func TestARestartedProcessIsItsLatestInstance(t *testing.T) {
	const earlier, later = 1, 2
	instance := func(started uint64, state gossip.State, since time.Duration) Member {
		meta := gossip.Meta{Name: "db-0", Started: started}
		return Member{Member: gossip.Member{Meta: meta, State: state, Since: time.Unix(100, 0).Add(since)}}
	}
	self := instance(later, gossip.Alive, 0)
	self.Self = true
	for name, pair := range map[string][2]Member{
		"one exchange brought both":     {instance(earlier, gossip.Alive, time.Millisecond), instance(later, gossip.Alive, 0)},
		"the earlier one is suspect":    {instance(earlier, gossip.Suspect, 3*time.Second), instance(later, gossip.Alive, 0)},
		"the earlier one has failed":    {instance(earlier, gossip.Failed, 9*time.Second), instance(later, gossip.Suspect, 0)},
		"the later one is this process": {instance(earlier, gossip.Alive, time.Minute), self},
	} {
		for _, all := range [][]Member{{pair[0], pair[1]}, {pair[1], pair[0]}} {
			if got := latestInstances(all); len(got) != 1 || got[0].Started != later {
				t.Errorf("%s: got %+v; want only the later instance", name, got)
			}
		}
	}
}

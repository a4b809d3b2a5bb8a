package membership

import (
	"testing"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// A server with a DataDir keeps its ID across restarts. If its request to leave also applied to its
// next instance, that instance could never get the vote back.
func TestARequestToLeaveDoesNotOutliveARestart(t *testing.T) {
	server := wire.UUID{1}
	first := gossip.Meta{Server: server, Instance: wire.UUID{2}}
	next := gossip.Meta{Server: server, Instance: wire.UUID{3}}
	for _, c := range []struct {
		name           string
		knownAtRequest wire.UUID
		member         gossip.Member
		want           bool
	}{
		{"the known instance", first.Instance, gossip.Member{Meta: first, State: gossip.Alive}, true},
		{"a restart after a known instance", first.Instance, gossip.Member{Meta: next, State: gossip.Alive}, false},
		{"a restart that has failed since", wire.UUID{}, gossip.Member{Meta: next, State: gossip.Failed}, false},
		{"a restart after an unknown instance", wire.UUID{}, gossip.Member{Meta: next, State: gossip.Alive}, false},
	} {
		ts := termState{leaving: map[wire.UUID]wire.UUID{server: c.knownAtRequest}}
		if got := ts.isLeavingLocked(c.member); got != c.want {
			t.Errorf("%s: isLeavingLocked() = %t, want %t", c.name, got, c.want)
		}
	}
}

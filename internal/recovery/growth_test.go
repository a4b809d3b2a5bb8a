package recovery

import (
	"testing"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/wiretest"
)

func TestMessagesCanGrow(t *testing.T) {
	log := LogState{Term: 1, Index: 2, Roles: map[wire.UUID]planner.Suffrage{{1}: planner.Nonvoter}, Voters: map[wire.UUID]wire.Peer{{2}: {Name: "a"}}}
	wiretest.CheckGrows(t, log.Encode(), "ll", DecodeLogState)
	wiretest.CheckGrows(t, EncodeClusterEnded(protocol.ClusterEnded{Cluster: wire.UUID{1}, Expect: 3, Durable: true}), "", DecodeClusterEnded)
}

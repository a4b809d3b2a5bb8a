package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/tests/harness/fakelog"
	"github.com/godistlock/distlock/tests/harness/nodetest"
)

// goneSink records the ID of the session that has ended.
type goneSink struct {
	fakelog.Sink
	ended uint64
}

func (s *goneSink) Renewed(session, _ uint64, ttl time.Duration) {
	if ttl == 0 {
		s.ended = session
	}
}

func TestSessionOfAForgottenClusterEnds(t *testing.T) {
	t.Parallel()
	n, sink := nodetest.StartFleetWith(t, 1, func(_ int, c *node.Config) { c.Alone = true })[0], &goneSink{}
	link, err := n.ConnectLeader(t.Context(), sink)
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	n.Self.EndedClusters.Add(n.Self.ClusterID())
	if err := link.Attach(4); !errors.Is(err, node.ErrClusterLeft) || sink.ended != 4 {
		t.Errorf("Attach returns %v, and session %d has ended", err, sink.ended)
	}
}

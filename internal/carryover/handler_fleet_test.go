//go:build slowbuild

package carryover_test

import (
	"testing"

	"github.com/godistlock/distlock/internal/testkit/nodetest"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A survivor that is told that it is too late stops offering its locks, also to the next cluster.
func TestADissolvedClusterDoesNotCallAReportLate(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		lead, term := nodetest.StartFleet(t, 1, 1).Leader(t)
		if _, err := term.Propose(t.Context(), raftfsm.Retire{Term: term.Number}); err != nil {
			t.Fatal(err)
		}
		report := wire.NewWriter()
		wire.EncodeRestored(report, []wire.Restored{{Keys: []string{"k"}, Fence: 7, Check: wire.NoHandle, Left: 60_000}})
		if reply, err := lead.Carryover.Handler.HandleLockReport(t.Context(), term, report.Bytes()); err == nil {
			t.Errorf("got the reply %x, want an error, so that the caller retries", reply)
		}
	})
}

package bootstrap_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/nodetest"
)

// A process gives up its locks while a founder listens for warnings. The founder then listens for
// the full duration again before it reports.
func TestFounderListensAgain(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		n, _ := nodetest.StartAlone(t, replica.Hooks{})
		nodetest.Await(t, n, "the cluster is open", n.Self.Open)
		hello := wire.Hello{Group: n.Config.Group, Cluster: wire.UUID{1}, Instance: wire.UUID{1}, Name: "holder", HeldFor: time.Minute}
		n.Grace.NoteHello(hello, "")
		n.Grace.ListenAgain()
		var gaveUp time.Time
		time.AfterFunc(bootstrap.ListenFor/2, func() {
			gaveUp = time.Now()
			hello.HeldFor = 0
			n.Grace.NoteHello(hello, "")
		})
		if _, err := n.Grace.ReportOtherLocks(t.Context()); err != nil {
			t.Fatal(err)
		}
		if listened := time.Since(gaveUp); listened < bootstrap.ListenFor {
			t.Errorf("the founder has listened for %s", listened)
		}
	})
}

// A client tells a founder that an earlier cluster has ended. The client knows only some members of
// that cluster, so another member may still hold a lock. The founder waits until that member has
// left the cluster or has restarted.
func TestFounderWaitsForAHolderOfAnEndedCluster(t *testing.T) {
	t.Parallel()
	n, _ := nodetest.StartAlone(t, replica.Hooks{})
	nodetest.Await(t, n, "the cluster is open", n.Self.Open)
	ended := protocol.ClusterEnded{Cluster: wire.NewUUID()}
	waits := func() bool {
		t.Helper()
		a, err := n.Grace.ReportOtherLocks(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return len(a.Held) > 0
	}
	hear := func(name, host string) {
		n.Grace.NoteHello(wire.Hello{Group: n.Config.Group, Cluster: ended.Cluster, Instance: wire.UUID{1}, Name: name, HeldFor: time.Minute}, host+":1")
	}
	hear("holder", "10.0.0.1")
	if err := n.Driver.HandleClusterEnded(t.Context(), ended, wire.Hello{}); err != nil {
		t.Fatal(err)
	}
	if !waits() {
		t.Error("a lock that is still held is forgotten")
	}
	n.Grace.ForgetAllLocks()
	// A holder with the founder's name on another host may be alive behind a partition.
	hear(n.Config.Name, "10.0.0.1")
	if !waits() {
		t.Error("a lock is forgotten since a process with the name of its holder has started elsewhere")
	}
	n.Grace.ForgetAllLocks()
	hear(n.Config.Name, bootstrap.HostOf(n.Config.Addr)) // an earlier instance
	if waits() {
		t.Error("the founder waits for a process that has started again")
	}
	hear("holder", "10.0.0.1")
	ended = protocol.ClusterEnded{Cluster: ended.Cluster, Expect: 1}
	n.Self.EndedClusters.Drop(ended.Cluster)
	if err := n.Driver.HandleClusterEnded(t.Context(), ended, wire.Hello{}); err != nil {
		t.Fatal(err)
	}
	if waits() {
		t.Error("the founder waits although an operator has called Reform")
	}
}

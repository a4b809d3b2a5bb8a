package replica

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// TestRaftConfig checks the Raft settings that this package relies on.
func TestRaftConfig(t *testing.T) {
	conf := raftConfig(Config{Server: wire.UUID{1}, Logger: base.NewRaftLog(nil)})
	if err := raft.ValidateConfig(conf); err != nil {
		t.Fatal(err)
	}
	if conf.NotifyCh != nil {
		t.Error("NotifyCh blocks raft's main loop")
	}
	if conf.NoSnapshotRestoreOnStart {
		t.Error("the state machine would begin empty")
	}
	if !conf.BatchApplyCh || conf.MaxAppendEntries < 64 || conf.MaxAppendEntries > 256 {
		t.Errorf("batching: %v, %d entries", conf.BatchApplyCh, conf.MaxAppendEntries)
	}
	if conf.MaxAppendEntries > maxEntries || raftfsm.MaxEntry > maxData {
		t.Error("followers would reject the leader's largest requests")
	}
	if conf.LogOutput != nil || conf.Logger == nil {
		t.Error("Raft would log to stderr")
	}
	if conf.ShutdownOnRemove {
		t.Error("a removed server must be able to rejoin the configuration")
	}
	if string(conf.LocalID) != (wire.UUID{1}).String() {
		t.Errorf("LocalID is %q", conf.LocalID)
	}
	// An election, even one that fails once, ends before a holder with the shortest session gives up.
	// The holder does so 4/5 of the TTL after its last renewal, which can be 1/6 of the TTL old.
	const minSessionTTL = 2 * time.Second
	const left = minSessionTTL*4/5 - minSessionTTL/6
	if d := 2 * (SuspectAfter + electionStagger); d > left {
		t.Errorf("two elections may take %s, want at most %s", d, left)
	}
	tr := transportConfig(Config{Logger: base.NewRaftLog(nil)}, nil)
	if tr.MaxRPCsInFlight != 1 {
		t.Errorf("%d requests in flight: pipelined replication can leave a follower behind", tr.MaxRPCsInFlight)
	}
	if tr.Logger == nil || tr.Timeout <= 0 {
		t.Error("the transport logs to stderr, or waits for ever")
	}
}

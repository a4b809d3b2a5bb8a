package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

func TestEachEntryOfABatchIsThrottled(t *testing.T) {
	var applied []uint64 // at each call of throttle
	var last uint64
	state := raftfsm.New()
	state.OnResult(func(r *raftfsm.Result) { last = r.Index })
	fsm := measuredFSM{FSM: state, throttle: func() { applied = append(applied, last) }, applied: func([]*raft.Log) {}}
	logs := entries(1, 3, 1)
	for _, l := range logs {
		l.Data = raftfsm.Entry{Version: raftfsm.Version, Term: l.Term}.Encode()
	}
	fsm.ApplyBatch(logs)
	if want := []uint64{0, 1, 2}; !slices.Equal(applied, want) {
		t.Errorf("throttled after the entries %v, want %v", applied, want)
	}
}

// configWithLog returns the Config of a replica whose directory has count entries.
func configWithLog(t *testing.T, count uint64) Config {
	t.Helper()
	cfg := unconnectedConfig()
	cfg.Dir = t.TempDir()
	log := openTest(t, cfg.Dir)
	mustDo(t, log.SetUint64([]byte("CurrentTerm"), 1))
	mustDo(t, log.StoreLogs(entries(1, count, 1)))
	mustDo(t, log.Close())
	return cfg
}

func TestOpeningTheLogIsThrottled(t *testing.T) {
	const count = 100
	calls := 0
	log, _, err := openStores(configWithLog(t, count), func() { calls++ })
	mustDo(t, err)
	defer log.Close()
	if calls < count {
		t.Errorf("%d calls for %d entries", calls, count)
	}
}

func TestAThrottledReadIsNoHangingDisk(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const wait = 2 * defaultMuteAfter
		cfg := configWithLog(t, 1)
		cfg.Throttle = func(hostmemory.Locks) { time.Sleep(wait) }
		cfg.OnDiskHang = func(bool) { t.Error("the disk counts as hanging") }
		r, err := Start(cfg, nil)
		mustDo(t, err)
		defer r.Shutdown()
		began := time.Now()
		mustDo(t, r.confs.Log().GetLog(1, new(raft.Log)))
		if took := time.Since(began); took != wait {
			t.Errorf("the read took %v, want %v", took, wait)
		}
	})
}

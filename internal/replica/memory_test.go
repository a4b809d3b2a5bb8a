package replica

import (
	"slices"
	"testing"

	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/go-hclog"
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

func TestEachReadOfTheDiskIsThrottled(t *testing.T) {
	const count = 100
	dir := t.TempDir()
	log := openTest(t, dir)
	mustDo(t, log.SetUint64([]byte("CurrentTerm"), 1))
	mustDo(t, log.StoreLogs(entries(1, count, 1)))
	mustDo(t, log.Close())

	calls := 0
	log, _, err := openStores(Config{Dir: dir, Logger: hclog.NewNullLogger()}, func() { calls++ })
	mustDo(t, err)
	defer log.Close()
	whileOpening := calls
	wantLog(t, log, 1, count, 1)
	if whileReading := calls - whileOpening; whileOpening < count || whileReading < count {
		t.Errorf("%d calls while opening and %d while reading; want at least %d each", whileOpening, whileReading, count)
	}
}

package replica

import (
	"slices"
	"testing"

	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// A snapshot is due after as much log as half of the last snapshot, or when the size of the state
// has changed by as much. An estimate of the size that is far too large does not delay it.
func TestWhenASnapshotIsDue(t *testing.T) {
	const large = 100 * minLog
	data := make([]byte, minLog) // shared by all entries
	for _, c := range []struct {
		name   string
		log    int // bytes since the last snapshot
		state  raftfsm.Size
		failed bool // the last snapshot
		due    bool
	}{
		{"little log", minLog / 2, raftfsm.Size{}, false, false},
		{"much log", minLog, raftfsm.Size{}, false, true},
		{"a large state and little log", minLog, raftfsm.Size{Bytes: large, Saved: large}, false, false},
		{"a large state and half as much log", large / 2, raftfsm.Size{Bytes: large, Saved: large}, false, true},
		{"a state that seems to have grown", 1, raftfsm.Size{Bytes: large, Saved: 1}, false, true},
		{"the same after a failure", 1, raftfsm.Size{Bytes: large, Saved: 1}, true, false},
		{"the same after a failure, with much log", minLog, raftfsm.Size{Bytes: large, Saved: 1}, true, true},
		{"a large state that is gone", 1, raftfsm.Size{Saved: large}, false, true},
		{"a large state that has shrunk a little", 1, raftfsm.Size{Bytes: large, Saved: large + minLog}, false, false},
	} {
		k := logGrowth{failed: c.failed}
		var logs []*raft.Log
		for left := c.log; left > 0; left -= len(data) {
			logs = append(logs, &raft.Log{Data: data[:min(left, len(data))]})
		}
		if due := k.add(logs, c.state); due != c.due {
			t.Errorf("%s: got due = %v, want %v", c.name, due, c.due)
		}
	}
}

// Only the log since the last successful snapshot counts against the limit.
func TestOnlyUnsavedLogStopsAMember(t *testing.T) {
	logs := []*raft.Log{{Data: make([]byte, minLog)}}
	k := logGrowth{limit: 2 * logCost(logs[0])}
	results := []error{nil, nil, nil, errDisk, errDisk, nil, errDisk, errDisk, errDisk}
	var stops []int
	for i, err := range results {
		if !k.add(logs, raftfsm.Size{}) {
			t.Fatalf("snapshot %d is not due", i)
		}
		if k.done(err) {
			stops = append(stops, i)
		}
	}
	if want := []int{len(results) - 1}; !slices.Equal(stops, want) {
		t.Errorf("the member stops after the snapshots %v, want %v", stops, want)
	}
}

func TestRequestsAreBoundedInBytes(t *testing.T) {
	entries := func(sizes ...int) (all []*raft.Log) {
		for _, n := range sizes {
			all = append(all, &raft.Log{Data: make([]byte, n)})
		}
		return all
	}
	for _, c := range []struct {
		entries []*raft.Log
		want    int
	}{
		{nil, 0}, {entries(5), 1}, {entries(11), 1}, {entries(11, 1), 1}, {entries(5, 5), 2}, {entries(5, 5, 1), 2}, {entries(0, 0, 0), 3},
	} {
		if got := firstBytes(c.entries, 10); len(got) != c.want {
			t.Errorf("%d of %d entries; want %d", len(got), len(c.entries), c.want)
		}
	}
}

package leader

import (
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// These limits bound the state of the whole cluster, and so the memory and the snapshots of every
// replica. Without a DataDir, snapshots are in memory too. The leader checks the limits before it
// proposes, so requests in flight can exceed them. The effect of an entry never depends on them.
const (
	// maxWaiting bounds the requests that wait. A further one that would wait gets ErrLimit, but free
	// keys are still granted.
	maxWaiting = 1_000_000
	// MaxState bounds the bytes of all requests in a snapshot. It is half the limit of a snapshot in
	// memory. The size is estimated from the last snapshot, so the state can exceed the bound.
	MaxState = 512 << 20
)

type bounds struct {
	waiting int
	state   int64
}

// defaultBounds holds the limits above. Tests use smaller limits.
var defaultBounds = bounds{waiting: maxWaiting, state: MaxState}

// fullness says which bounds are reached.
type fullness struct{ waiting, state bool }

func (b bounds) full(s raftfsm.Size) fullness {
	return fullness{waiting: s.Waiting >= b.waiting, state: s.Bytes >= b.state}
}

// withinBounds returns ops without the requests that would exceed a limit. It rejects those through
// sink, and they never reach the log. Resent requests always pass, and so do operations that end,
// shorten or adopt a grant. The requests of jobs need no room, because jobs must go on.
func (t *Term) withinBounds(id uint64, ops []wire.Op, sink wire.Sink, size raftfsm.Size, rooms memoryRooms) []wire.Op {
	full := t.bounds.full(size)
	var outs []wire.Outcome
	kept := make([]wire.Op, 0, len(ops)) // a copy, because the sender may resend ops
	for i := range ops {
		request, waiter := t.Replica.FSM.Adds(id, &ops[i])
		switch {
		case request && full.state:
			outs = append(outs, refusal(ops[i].Seq, fmt.Sprintf(
				"held and queued locks use %d MiB across the cluster (maxState); hold fewer at a time, or use smaller keys and values", t.bounds.state>>20)))
		case waiter && full.waiting:
			outs = append(outs, refusal(ops[i].Seq, fmt.Sprintf(
				"%d requests are waiting across the cluster (maxWaiting); use TryLock, or reduce the number of concurrent waiters", t.bounds.waiting)))
		case request && rooms.of(&ops[i]).free <= 0 && !t.IsOfJob(t.View(), &ops[i]):
			outs = append(outs, t.refuseForMemory(&ops[i], rooms.of(&ops[i])))
		default:
			if request {
				rooms.take(size.MemoryOf(ops[i : i+1]))
			}
			kept = append(kept, ops[i])
		}
	}
	if len(outs) > 0 {
		sink.Outcomes(id, outs)
	}
	return kept
}

func refusal(seq uint64, text string) wire.Outcome {
	return wire.Outcome{Kind: wire.OutFailed, Seq: seq, Code: wire.CodeLimit, Text: text}
}

// Usage says how much of a limit is in use. Name is the name of the constant that sets the limit.
type Usage struct {
	Used, Limit int
	What, Name  string
}

// Usage returns how much of each limit of the whole cluster is in use.
func (t *Term) Usage(v *raftfsm.View) []Usage {
	size := t.Replica.FSM.Size()
	t.mu.Lock()
	watches := len(t.watches)
	t.mu.Unlock()
	return []Usage{
		{Used: v.Counters().Sessions, Limit: raftfsm.MaxSessions, What: "sessions", Name: "MaxSessions"},
		{Used: v.MostRequests(), Limit: raftfsm.MaxRequests, What: "requests of one session", Name: "MaxRequests"},
		{Used: size.Waiting, Limit: t.bounds.waiting, What: "places for waiters", Name: "maxWaiting"},
		{Used: int(size.Bytes >> 20), Limit: int(t.bounds.state >> 20), What: "MiB of state", Name: "leader.MaxState"},
		{Used: watches, Limit: maxLeaderWatches, What: "watches", Name: "maxLeaderWatches"},
	}
}

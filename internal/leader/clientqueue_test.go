package leader

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// idleBatcher returns a batcher that only the test drains.
func idleBatcher() *batcher { return newBatcher(1, nil, time.Now, nil) }

// partOf returns an item with n operations, whose sequence numbers start at from.
func partOf(session, from uint64, n int) item {
	ops := make([]wire.Op, n)
	for i := range ops {
		ops[i] = wire.Op{Kind: wire.OpFinish, Seq: from + uint64(i)} // no payload bytes
	}
	return opsItem(session, ops, func(raftfsm.Reply, error) {})
}

// fill queues n operations of a session on q.
func fill(q *clientQueue, session uint64, n int) {
	for from := 0; from < n; from += wire.MaxOps {
		q.batch.submit(q, partOf(session, uint64(from+1), min(wire.MaxOps, n-from)))
	}
}

// bySession counts operations by session. It counts barriers under session 0.
func bySession(items []item) map[uint64]int {
	n := map[uint64]int{}
	for _, it := range items {
		if it.cmd == nil {
			n[0]++
			continue
		}
		c := it.cmd.(raftfsm.Ops)
		n[c.Session] += len(c.Ops)
	}
	return n
}

// While another process floods the leader, an operation is in the next entry, and that entry is
// small.
func TestFloodDelaysOnlyItsSender(t *testing.T) {
	b := idleBatcher()
	flood, calm := b.newQueue(nil), b.newQueue(nil)
	fill(flood, 1, wire.MaxQueue)
	for range 10 {
		fill(calm, 2, 3)
		n := bySession(b.take())
		if n[2] != 3 || n[1] > maxShare || n[1] == 0 {
			t.Fatalf("an entry of %d operations of the flood, and %d of 3 of the other", n[1], n[2])
		}
	}
}

// The only active queue gets full entries, also after another queue has become idle.
func TestOnlyActiveQueueGetsFullEntries(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := idleBatcher()
		flood, calm := b.newQueue(nil), b.newQueue(nil)
		fill(flood, 1, wire.MaxQueue)
		if n := len(b.take()[0].cmd.(raftfsm.Ops).Ops); n != wire.MaxBatchOps {
			t.Errorf("%d operations in the entry of the only active queue", n)
		}
		fill(calm, 2, 1)
		b.take()
		if n := bySession(b.take()); n[1] != maxShare {
			t.Errorf("%d operations in an entry just after the other's", n[1])
		}
		time.Sleep(2 * activeFor)
		fill(flood, 1, 1)
		if n := bySession(b.take()); n[1] != wire.MaxBatchOps {
			t.Errorf("%d operations in an entry when the other has long been idle", n[1])
		}
	})
}

// With more queues than fit into an entry, each queue gets a turn before any gets a second.
// Operations keep their order.
func TestQueuesTakeTurns(t *testing.T) {
	b := idleBatcher()
	const queues, each = 3000, 5
	for i := range queues {
		fill(b.newQueue(nil), uint64(i+1), each)
	}
	got := make([]int, queues+1)
	seen := make([]uint64, queues+1)
	for entries := 0; ; entries++ {
		items := b.take()
		if len(items) == 0 {
			break
		}
		total := 0
		for _, it := range items {
			c := it.cmd.(raftfsm.Ops)
			total += len(c.Ops)
			got[c.Session] += len(c.Ops)
			for _, o := range c.Ops {
				if seen[c.Session]++; o.Seq != seen[c.Session] {
					t.Fatalf("operation %d of %d, want %d", o.Seq, c.Session, seen[c.Session])
				}
			}
		}
		if total > wire.MaxBatchOps {
			t.Fatalf("an entry of %d operations", total)
		}
		if least, most := slices.Min(got[1:]), slices.Max(got[1:]); most > least+1 {
			t.Fatalf("after %d entries one queue has had %d operations, another %d", entries+1, least, most)
		}
	}
	if least := slices.Min(got[1:]); least != each {
		t.Errorf("a queue had %d of its %d operations", least, each)
	}
}

// Large operations give a process no greater share of the log than small operations.
func TestTurnsCountBytes(t *testing.T) {
	b := idleBatcher()
	keys := make([]string, wire.MaxKeys)
	for i := range keys {
		keys[i] = strings.Repeat(string(rune('A'+i)), wire.MaxKey)
	}
	large := make([]wire.Op, 100)
	for i := range large {
		large[i] = wire.Op{Kind: wire.OpRequest, Seq: uint64(i + 1), Options: &wire.RequestOptions{Keys: keys}}
	}
	heavy, light := b.newQueue(nil), b.newQueue(nil)
	b.submit(heavy, opsItem(1, large, func(raftfsm.Reply, error) {}))
	fill(light, 2, wire.MaxQueue)
	n := map[uint64]int{}
	for range 50 {
		items := b.take()
		if len(items) == 0 {
			t.Fatal("an empty entry although operations are queued")
		}
		for id, k := range bySession(items) {
			n[id] += k
		}
	}
	per := wire.CostOf(large[:1]).Total()
	if heavy := n[1] * per; heavy > n[2]+per || n[1] < 10 {
		t.Errorf("%d operations that count for %d each, and %d small ones", n[1], per, n[2])
	}
	// No entry is empty, even if all queues have negative credit.
	c := idleBatcher()
	const queues = 1000
	for range queues {
		c.submit(c.newQueue(nil), opsItem(1, large[:2], func(raftfsm.Reply, error) {}))
	}
	for total := 0; total < 2*queues; {
		n := bySession(c.take())
		if n[1] == 0 || n[1] > wire.MaxBatchOps/per+1 {
			t.Fatalf("after %d large operations an entry of %d", total, n[1])
		}
		total += n[1]
	}
}

// TestKeysCountAsOperations: an entry with requests for many keys takes as long to apply as one
// with single locks.
func TestKeysCountAsOperations(t *testing.T) {
	b := idleBatcher()
	ops := make([]wire.Op, wire.MaxBatchOps)
	for i := range ops {
		ops[i] = wire.Op{Kind: wire.OpRequest, Seq: uint64(i + 1), Options: &wire.RequestOptions{Keys: make([]string, wire.MaxKeys)}}
	}
	b.submit(b.newQueue(nil), opsItem(1, ops, func(raftfsm.Reply, error) {}))
	if n := bySession(b.take())[1]; n == 0 || n > wire.MaxBatchOps/wire.MaxKeys+1 {
		t.Errorf("%d requests for %d keys each in an entry", n, wire.MaxKeys)
	}
}

// A barrier (a renewal or a read) uses the next entry, however many operations are queued.
func TestRenewalsPassOperations(t *testing.T) {
	b := idleBatcher()
	fill(b.newQueue(nil), 1, wire.MaxQueue)
	for range 2 * wire.MaxBatchOps {
		b.add(item{cmd: raftfsm.Ops{Session: 2}})
	}
	for range 50 {
		b.add(item{canWait: true})
	}
	if n := bySession(b.take()); n[0] != 50 {
		t.Errorf("%d of 50 renewals in the next entry", n[0])
	}
}

// Commands do not wait behind operations, and do not starve them.
func TestCommandsLeaveRoomForOperations(t *testing.T) {
	b := idleBatcher()
	fill(b.newQueue(nil), 1, wire.MaxQueue)
	for range 2 * wire.MaxBatchOps {
		b.add(item{cmd: raftfsm.Noop{}})
	}
	noops, ops := 0, 0
	for _, it := range b.take() {
		if c, ok := it.cmd.(raftfsm.Ops); ok {
			ops += len(c.Ops)
		} else {
			noops++
		}
	}
	if noops != wire.MaxBatchOps/2 || ops != wire.MaxBatchOps/2 {
		t.Errorf("%d commands and %d operations in an entry of %d", noops, ops, wire.MaxBatchOps)
	}
}

// submits starts a submission and reports whether it blocks.
func submits(q *clientQueue, p item) (waits bool, done chan struct{}) {
	done = make(chan struct{})
	go func() {
		q.batch.submit(q, p)
		close(done)
	}()
	synctest.Wait()
	select {
	case <-done:
		return false, done
	default:
		return true, done
	}
}

// A full queue blocks its connection until an entry takes some operations.
func TestFullQueueBlocksItsConnection(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := idleBatcher()
		gone := make(chan struct{})
		flood, other := b.newQueue(gone), b.newQueue(nil)
		fill(flood, 1, wire.MaxQueue-1)
		if waits, _ := submits(flood, partOf(1, 1, 1)); waits {
			t.Fatal("the last operation that fits waits")
		}
		waits, done := submits(flood, partOf(1, 1, 1))
		if !waits || flood.queued.Total() != wire.MaxQueue {
			t.Fatalf("one operation more does not wait; %d are queued", flood.queued.Total())
		}
		if waits, _ := submits(other, partOf(2, 1, wire.MaxQueue)); waits {
			t.Error("another connection waits as well")
		}
		b.take()
		synctest.Wait()
		select {
		case <-done:
		default:
			t.Error("submit still blocks after an entry")
		}
		fill(flood, 1, wire.MaxQueue-flood.queued.Total())
		waits, done = submits(flood, partOf(1, 1, 1))
		if !waits {
			t.Error("submit does not block on a full queue")
		}
		close(gone)
		<-done
		if flood.queued.Total() != wire.MaxQueue {
			t.Errorf("%d operations are queued after the connection ended", flood.queued.Total())
		}
	})
}

// The end of a term unblocks submit and fails all queued items.
func TestEndOfTermFailsQueuedItems(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := idleBatcher()
		q := b.newQueue(nil)
		var notified atomic.Int32
		p := partOf(1, 1, wire.MaxQueue)
		p.done = func(raftfsm.Reply, error) { notified.Add(1) }
		b.submit(q, p)
		waits, done := submits(q, p)
		if !waits {
			t.Fatal("submit does not block on a full queue")
		}
		b.close()
		<-done
		b.submit(q, p)
		if n := notified.Load(); n != 3 {
			t.Errorf("%d of 3 items were failed", n)
		}
	})
}

// At the limit for all queues, each queue can still hold MinQueue.
func TestAllQueuesTogetherAreBounded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := idleBatcher()
		for range wire.MaxAllQueues / wire.MaxQueue {
			fill(b.newQueue(nil), 1, wire.MaxQueue)
		}
		if n := b.queued.Total(); n != wire.MaxAllQueues {
			t.Fatalf("%d are queued", n)
		}
		late := b.newQueue(nil)
		if waits, _ := submits(late, partOf(2, 1, wire.MinQueue)); waits {
			t.Error("an empty queue blocks")
		}
		waits, done := submits(late, partOf(2, 1, 1))
		if !waits {
			t.Error("a queue that holds MinQueue does not block")
		}
		if n := bySession(b.take()); n[2] == 0 {
			t.Fatal("the last queue got no turn")
		}
		<-done
	})
}

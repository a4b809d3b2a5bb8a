package raftfsm

import (
	"io"

	"github.com/godistlock/distlock/internal/wire"
)

// Size describes how large the state is.
type Size struct {
	Waiting  int   // waiting requests
	Requests int   // all live requests
	Bytes    int64 // size of a snapshot taken now, estimated from the last snapshot
	Saved    int64 // size of the last snapshot in bytes
	Memory   int64 // upper bound on FSM.MemoryIn for any member
	Durable  bool  // the replicas keep their snapshots on disk
}

// publishSize updates the values returned by Size and NeedsLeader after a batch. The caller must
// hold f.mu.
func (f *FSM) publishSize() {
	f.waiting.Store(int64(f.m.waiting))
	f.requests.Store(int64(f.m.requests.Len()))
	f.sessions.Store(int64(f.m.sessions.Len()))
	f.memory.Store(f.m.replicaMemory() + f.m.holderMemory())
	f.durable.Store(f.m.durable)
	f.needsMonitoring.Store(f.m.nested.Len() > 0 || f.m.due.Len() > 0)
}

// savedSize describes the last snapshot.
type savedSize struct {
	bytes  int64
	items  int64 // number of requests and sessions in the snapshot
	logged int64 // total bytes of log entries applied when the snapshot was taken
}

// itemBytes is roughly how much larger a request or session is in a snapshot than in the log.
const itemBytes = 64

// recordSnapshotSize remembers the size of a snapshot of v, from which later snapshot sizes are
// estimated per item. Sessions count as items along with requests. Otherwise, in a cluster with
// many sessions and few requests, each request would appear to be huge.
func (f *FSM) recordSnapshotSize(v *state, bytes, logged int64) {
	f.saved.Store(&savedSize{bytes: bytes, items: int64(v.requests.Len() + v.sessions.Len()), logged: logged})
}

// estimate returns the expected size of a snapshot with the given number of items (requests and
// sessions), based on the average item size in the last snapshot. A few large items can skew that
// average, so the estimated growth is capped by how much the Raft log has grown since then.
func (s *savedSize) estimate(items, logged int64) int64 {
	average := max(1, items) * (s.bytes / max(1, s.items))
	most := s.bytes + logged - s.logged + itemBytes*max(0, items-s.items)
	return min(average, most)
}

// Size returns the size after the last batch. It is safe for concurrent use and does not block.
func (f *FSM) Size() Size {
	saved := f.saved.Load()
	n := f.requests.Load()
	return Size{
		Waiting: int(f.waiting.Load()), Requests: int(n),
		Bytes: saved.estimate(n+f.sessions.Load(), f.logged.Load()), Saved: saved.bytes,
		Memory: f.memory.Load(), Durable: f.durable.Load(),
	}
}

// NeedsLeader reports whether the leader has any requests to monitor: either starving requests
// whose priority it must time out, or nested ones that might be deadlocked. It does not take a
// View.
func (f *FSM) NeedsLeader() bool { return f.needsMonitoring.Load() }

// Adds reports whether applying the operation now would add a request to the state, and whether
// that request might wait. Both results are false for retries and for operations on an existing
// request or grant, which are always allowed.
func (f *FSM) Adds(session uint64, o *wire.Op) (request, waiter bool) {
	var keys []string
	switch {
	case o.Kind == wire.OpAcquire:
		keys = []string{o.Key}
	case o.Kind == wire.OpRequest:
		keys = o.Options.Keys
	default:
		return false, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	ses := f.m.session(session)
	if ses == nil || o.Seq < ses.next && !f.m.inGap(ses, o.Seq) {
		return false, false
	}
	for _, key := range keys {
		if !o.Try && (!f.m.granting() || f.m.lock(key) != nil) {
			return true, true
		}
	}
	return true, false
}

// A byteCounter counts the bytes that pass through a reader or a writer.
type byteCounter struct {
	io.Reader
	io.Writer
	n int64
}

func (c *byteCounter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	return n, err
}

func (c *byteCounter) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.n += int64(n)
	return n, err
}

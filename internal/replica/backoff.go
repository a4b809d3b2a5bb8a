package replica

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// Bug: Raft doubles its replication backoff after each failure, up to ten seconds, and nothing
// interrupts it. A follower that comes back therefore gets no entries for several seconds. If the
// other follower in a three-voter cluster dies during that time, nothing commits and sessions
// expire.
//
// Workaround: after a failure, transport marks the server as down and blocks replication to it
// until it responds to a heartbeat. A blocked call isn't a failure, so Raft's backoff stays short.
// The leader sends heartbeats continuously, so replication resumes soon after the server is back.

// release unblocks all current and future calls of awaitUp. Raft's shutdown waits for its
// replication goroutines, so it would hang if one of them stayed blocked in awaitUp.
func (t *transport) release() { t.once.Do(func() { close(t.closed) }) }

// markDown records that an RPC to the server failed.
func (t *transport) markDown(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.down[id] == nil {
		t.down[id] = make(chan struct{})
		t.downs.Add(1)
	}
}

// markUp undoes markDown and wakes any calls blocked in awaitUp for that server.
func (t *transport) markUp(id raft.ServerID) {
	if t.downs.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if heard := t.down[id]; heard != nil {
		close(heard)
		delete(t.down, id)
		t.downs.Add(-1)
	}
}

// awaitUp blocks while the given server is marked down. It returns once that server responds to a
// heartbeat, or the local server no longer has to replicate to it. Raft doesn't signal when a term
// ends or a server is removed, so awaitUp polls for those events.
func (t *transport) awaitUp(id raft.ServerID, term uint64) {
	if t.downs.Load() == 0 {
		return
	}
	t.mu.Lock()
	heard := t.down[id]
	t.mu.Unlock()
	if heard == nil {
		return
	}
	tick := time.NewTicker(base.PollInterval)
	defer tick.Stop()
	for t.replicatesTo(id, term) {
		select {
		case <-heard:
			return
		case <-t.closed:
			return
		case <-tick.C:
		}
	}
	// We no longer replicate to this server, so remove it from t.down, which would otherwise grow
	// without bound.
	t.markUp(id)
}

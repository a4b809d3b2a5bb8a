package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// Fault: Raft doubles its replication backoff after each failure, up to ten seconds, and nothing
// interrupts it. A follower that returns gets no entries for seconds. If the other follower of
// three voters dies then, nothing commits and sessions expire.
//
// Repair: after a failure, transport blocks replication to that server until the server answers a
// heartbeat. The leader sends heartbeats continuously, and failures do not accumulate.

// recheckInterval is how often wait polls wanted. Raft does not signal the end of a term or the
// removal of a server.
const recheckInterval = 100 * time.Millisecond

// release unblocks all current and future calls of wait, because Raft's shutdown waits for them.
func (t *transport) release() { t.once.Do(func() { close(t.closed) }) }

func (t *transport) noAnswer(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.down[id] == nil {
		t.down[id] = make(chan struct{})
		t.downs.Add(1)
	}
}

func (t *transport) up(id raft.ServerID) {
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

// wait blocks while id is down: until id answers a heartbeat, or the leader stops replicating to
// id.
func (t *transport) wait(id raft.ServerID, term uint64) {
	if t.downs.Load() == 0 {
		return
	}
	t.mu.Lock()
	heard := t.down[id]
	t.mu.Unlock()
	if heard == nil {
		return
	}
	tick := time.NewTicker(recheckInterval)
	defer tick.Stop()
	for t.wanted(id, term) {
		select {
		case <-heard:
			return
		case <-t.closed:
			return
		case <-tick.C:
		}
	}
	t.up(id) // so that the map does not grow
}

package replica

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/hashicorp/raft"
)

// Raft does not tell its user when each follower last answered, or how much of the log it has.
// Timeouts and membership changes need both, so this layer reads them from the passing requests.

// maxAppendBytes is the approximate size limit of one request. Without it, a lagging follower would
// have to receive maxAppendEntries of 1 MiB each within raftCallTimeout, all in memory.
const maxAppendBytes = 2 << 20

// raftTransport is the interface of each layer between Raft and the network.
type raftTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// transport sends the requests of Raft. It bounds requests in bytes and records the answers of
// each server. backoff.go and timeouts.go act on that record.
type transport struct {
	raftTransport
	replicatesTo func(to raft.ServerID, term uint64) bool // see Replica.replicatesTo

	downs  atomic.Int32                    // len(down), for a fast path without mu
	mu     sync.Mutex                      // guards down
	down   map[raft.ServerID]chan struct{} // closed when the server has answered a heartbeat
	closed chan struct{}                   // closed by release
	once   sync.Once

	contacts sync.Map // raft.ServerID -> *contact
}

// contact records the answers of one server.
type contact struct {
	heartbeatPending atomic.Bool   // a heartbeat is under way
	roundTrip        atomic.Int64  // how long the last heartbeat or vote took
	refusedIn        atomic.Uint64 // the term in which its port was closed; 0 after an answer
	warming          atomic.Bool   // Replica.warm is at work
	warmed           time.Time     // when Replica.warm last began; only for Replica.watch

	mu      sync.Mutex // guards the fields below
	term    uint64     // the leadership term of the last answer
	heard   time.Time  // the time of that answer, on Go's monotonic clock
	matched uint64     // the index up to which the server's log matched then
}

func newTransport(t raftTransport, replicatesTo func(raft.ServerID, uint64) bool) *transport {
	return &transport{raftTransport: t, replicatesTo: replicatesTo, down: make(map[raft.ServerID]chan struct{}), closed: make(chan struct{})}
}

func (t *transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// Raft's own heartbeats are not sent, because they are too rare to be of use. They are reported as
	// answered, so that Raft's lease never ends a term. Replica.lead does both jobs.
	if isHeartbeat(req) {
		return nil
	}
	req.Entries = firstBytes(req.Entries, maxAppendBytes)
	t.awaitUp(id, req.Term)
	err := t.raftTransport.AppendEntries(id, addr, req, resp)
	switch {
	case err != nil:
		t.markDown(id)
	case resp.Success:
		t.answered(id, req.Term, req.PrevLogEntry+uint64(len(req.Entries)))
	}
	return err
}

// isHeartbeat has the condition by which Raft recognizes a heartbeat.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0
}

// heartbeat sends a heartbeat of Replica.lead, also to a server that is down.
func (t *transport) heartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.measure(id, func() error { return t.raftTransport.AppendEntries(id, addr, req, resp) })
	if mux.NothingListens(err) {
		t.contact(id).refusedIn.Store(req.Term)
	}
	if err == nil {
		t.contact(id).refusedIn.Store(0)
		t.markUp(id)
		t.answered(id, req.Term, 0)
	}
	return err
}

func (t *transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.measure(id, func() error { return t.raftTransport.RequestVote(id, addr, req, resp) })
}

// measure makes a call to a server, and records how long the answer took.
func (t *transport) measure(id raft.ServerID, call func() error) error {
	sent := time.Now()
	err := call()
	if err == nil {
		t.contact(id).roundTrip.Store(int64(time.Since(sent)))
	}
	return err
}

// firstBytes returns the first entries, with about size bytes and at least one. Raft sends the rest
// next: it goes on after the last entry of the request.
func firstBytes(entries []*raft.Log, size int) []*raft.Log {
	for i, l := range entries {
		size -= len(l.Data)
		if size < 0 && i > 0 {
			return slices.Clone(entries[:i]) // the others would stay in memory while the follower is silent
		}
	}
	return entries
}

func (t *transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.awaitUp(id, req.Term)
	err := t.raftTransport.InstallSnapshot(id, addr, req, resp, data)
	switch {
	case err != nil:
		t.markDown(id)
	case resp.Success:
		t.answered(id, req.Term, req.LastLogIndex)
	}
	return err
}

// contact returns the record of a server, and creates it if there is none.
func (t *transport) contact(id raft.ServerID) *contact {
	v, ok := t.contacts.Load(id)
	if !ok {
		v, _ = t.contacts.LoadOrStore(id, &contact{})
	}
	return v.(*contact)
}

// answered records that id has answered the leader of term, and that its log matches up to matched
// (0 if unknown).
func (t *transport) answered(id raft.ServerID, term, matched uint64) {
	c := t.contact(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term {
		c.term = term
		c.matched = 0 // the server's log may have been truncated since
	}
	if term == c.term {
		c.heard = time.Now()
		c.matched = max(c.matched, matched)
	}
}

// contactWith returns when id last answered the leader of term, and up to which index its log
// matches. The time is zero if id has not answered.
func (t *transport) contactWith(id raft.ServerID, term uint64) (heard time.Time, matched uint64) {
	v, ok := t.contacts.Load(id)
	if !ok {
		return time.Time{}, 0
	}
	c := v.(*contact)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term {
		return time.Time{}, 0
	}
	return c.heard, c.matched
}

func (t *transport) Close() error {
	t.release()
	return t.raftTransport.Close()
}

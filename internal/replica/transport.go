package replica

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

const (
	// maxAppendBytes is the approximate size limit of one request. Without it, a lagging follower
	// would have to receive maxAppendEntries of 1 MiB each within raftCallTimeout, all in memory.
	maxAppendBytes = 2 << 20

	// recheckInterval is how often wait polls wanted. Raft does not signal the end of a term or the
	// removal of a server.
	recheckInterval = 100 * time.Millisecond
)

// transport wraps Raft's transport to avoid its replication backoff. Raft v1.8.0 doubles the
// backoff after each failure, up to ten seconds, and nothing interrupts it. A follower that returns
// would get no entries for seconds. If the other follower of three voters died then, nothing could
// commit and sessions would expire.
//
// So after a failure, transport blocks replication to that server until the server answers a
// heartbeat. Raft sends heartbeats continuously, and failures do not accumulate.
type transport struct {
	store.Transport
	wanted func(to raft.ServerID, term uint64) bool // Replica.replicatesTo

	downs  atomic.Int32                    // len(down), for a fast path without mu
	mu     sync.Mutex                      // guards down
	down   map[raft.ServerID]chan struct{} // closed when the server has answered a heartbeat
	closed chan struct{}                   // closed by release
	once   sync.Once

	contacts sync.Map // raft.ServerID -> *contact

	heartbeats sync.WaitGroup // background heartbeats to slow servers
}

// contact records the answers of one server.
type contact struct {
	beating atomic.Bool // a heartbeat that Raft does not wait for is under way

	mu      sync.Mutex // guards the fields below
	term    uint64     // the leadership term of the last answer
	heard   time.Time  // the time of that answer, on Go's monotonic clock
	matched uint64     // the index up to which the server's log matched then
	latency latency
}

func newTransport(t store.Transport, wanted func(raft.ServerID, uint64) bool) *transport {
	return &transport{Transport: t, wanted: wanted, down: make(map[raft.ServerID]chan struct{}), closed: make(chan struct{})}
}

func (t *transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// Raft recognizes a heartbeat by the same condition.
	if len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 {
		return t.heartbeat(id, addr, req, resp)
	}
	req.Entries = firstBytes(req.Entries, maxAppendBytes)
	t.wait(id, req.Term)
	err := t.Transport.AppendEntries(id, addr, req, resp)
	switch {
	case err != nil:
		t.noAnswer(id)
	case resp.Success:
		t.answered(id, req.Term, req.PrevLogEntry+uint64(len(req.Entries)))
	}
	return err
}

// heartbeat sends a heartbeat. A leader steps down if its heartbeats take longer than leaderLease,
// and Raft cannot change that value while it runs. So for a server that is slow but alive,
// heartbeat returns before the answer. No grant relies on that lease: only a commit proves
// leadership.
//
// Only votes can show that a server has become slow. If heartbeats become slow later, the lease
// stays short: faster voters may be able to elect another leader.
func (t *transport) heartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c := t.contact(id)
	c.mu.Lock()
	slow := c.latency.slowButAlive(time.Now())
	c.mu.Unlock()
	if !slow {
		return t.sendHeartbeat(id, addr, req, resp)
	}
	if !c.beating.Swap(true) {
		own := *req
		t.heartbeats.Go(func() { // ends with the timeout of the call
			defer c.beating.Store(false)
			// Without answers, slowButAlive ends.
			_ = t.measure(id, func() error { return t.sendHeartbeat(id, addr, &own, &raft.AppendEntriesResponse{}) })
		})
	}
	resp.Success = false // the server has confirmed nothing
	return nil
}

func (t *transport) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.Transport.AppendEntries(id, addr, req, resp)
	if err == nil {
		t.up(id)
		t.answered(id, req.Term, 0)
	}
	return err
}

func (t *transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.measure(id, func() error { return t.Transport.RequestPreVote(id, addr, req, resp) })
}

func (t *transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.measure(id, func() error { return t.Transport.RequestVote(id, addr, req, resp) })
}

// measure makes a call to a server, and records how long the answer took.
func (t *transport) measure(id raft.ServerID, call func() error) error {
	sent := time.Now()
	if err := call(); err != nil {
		return err
	}
	c := t.contact(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latency.add(sent, time.Now())
	return nil
}

// timeout returns the timeout in which a majority of the voters in conf answers. Voters without a
// recent answer do not count.
func (t *transport) timeout(conf raft.Configuration) time.Duration {
	// The first is this server's.
	timeouts, voters, now := []time.Duration{ElectionTimeout}, 0, time.Now()
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		c := t.contact(s.ID)
		c.mu.Lock()
		if now.Sub(c.latency.answered) < latencyKept {
			timeouts = append(timeouts, c.latency.timeout(now))
		}
		c.mu.Unlock()
	}
	slices.Sort(timeouts)
	return timeouts[min(voters/2, len(timeouts)-1)]
}

// firstBytes returns the first entries, with about size bytes and at least one. Raft sends the rest
// next: it goes on after the last entry of the request.
func firstBytes(entries []*raft.Log, size int) []*raft.Log {
	for i, l := range entries {
		if size -= len(l.Data); size < 0 && i > 0 {
			return slices.Clone(entries[:i]) // the others would stay in memory while the follower is silent
		}
	}
	return entries
}

func (t *transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.wait(id, req.Term)
	err := t.Transport.InstallSnapshot(id, addr, req, resp, data)
	switch {
	case err != nil:
		t.noAnswer(id)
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
		c.term, c.matched = term, 0 // the server's log may have been truncated since
	}
	if term == c.term {
		c.heard, c.matched = time.Now(), max(c.matched, matched)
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
	defer t.heartbeats.Wait()
	return t.Transport.Close()
}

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

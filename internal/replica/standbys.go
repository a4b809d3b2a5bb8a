package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends each entry to a standby at once, so a standby costs as much processor time as a
// follower. Most of that cost is for the request, whatever its size, and no commit waits for a
// standby. So the leader pauses between two requests, and the next one has all entries of the
// meantime. This is called pacing.
//
// Safety is not affected, because a pause only delays an answer, as the network may. Whoever waits
// for a standby calls HurryStandbys first.

const (
	// standbyInterval is the time between two requests with entries. It limits a standby to 40 of
	// them in a second, and a longer time would save little more.
	standbyInterval = 25 * time.Millisecond
	// standbyBatch is the growth of the log, by logCost, that ends a pause early. It is at most 64
	// entries, so that a standby counts as caught up under any load.
	standbyBatch = 64 * entryCost
	// hurryTime covers the few commits of a promotion. If they take longer, a pause adds little.
	hurryTime = 250 * time.Millisecond
)

// standbyPacer decides when the pauses of all standbys end early. The zero value is ready for use.
type standbyPacer struct {
	mu         sync.Mutex    // guards the fields below
	due        chan struct{} // closed to end the pauses; nil if nobody has asked for it
	grown      int64         // since due was last closed
	hurryUntil time.Time
}

// HurryStandbys makes the leader replicate to its standbys without a pause, for a moment.
func (r *Replica) HurryStandbys() {
	p := &r.standbys
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hurryUntil = time.Now().Add(hurryTime)
	p.endPausesLocked()
}

// count records entries that this server has applied.
func (p *standbyPacer) count(logs []*raft.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range logs {
		p.grown += logCost(l)
	}
	if p.grown >= standbyBatch {
		p.endPausesLocked()
	}
}

func (p *standbyPacer) endPausesLocked() {
	p.grown = 0
	if p.due != nil {
		close(p.due)
		p.due = nil
	}
}

// nextDue returns a channel that is closed when a pause must end, or nil if none may begin.
func (p *standbyPacer) nextDue() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.hurryUntil) {
		return nil
	}
	if p.due == nil {
		p.due = make(chan struct{})
	}
	return p.due
}

// pacedTransport makes the pauses. It is above transport, so that LastContact reports an answer
// before the pause.
type pacedTransport struct {
	*transport
	replica *Replica
}

func (t pacedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 || !t.replica.isStandby(id) {
		return t.transport.AppendEntries(id, addr, req, resp)
	}
	// The pause counts from here, so a standby that answers slowly falls no further behind.
	sent, due := time.Now(), t.replica.standbys.nextDue()
	if err := t.transport.AppendEntries(id, addr, req, resp); err != nil {
		return err
	}
	hasAllCommits := resp.Success && req.Entries[len(req.Entries)-1].Index >= req.LeaderCommitIndex
	if hasAllCommits && due != nil {
		select {
		case <-time.After(standbyInterval - time.Since(sent)):
		case <-due:
		case <-t.closed:
		}
	}
	return nil
}

// isStandby reports whether the latest configuration has the server id without a vote.
func (r *Replica) isStandby(id raft.ServerID) bool {
	running := r.running.Load()
	return running != nil && slices.ContainsFunc(running.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Suffrage != raft.Voter
	})
}

package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends each entry to a standby immediately, so a standby costs as much CPU as a voting
// follower. Most of that cost is per request, regardless of size, and commits never wait for a
// standby. The leader therefore paces its standbys: it waits between requests, so that each one
// carries a batch of entries.
//
// Pacing doesn't affect safety, because it only delays a response, as the network could. Callers
// that need to wait for a standby call ExpediteStandbys first.

const (
	// standbyInterval is the time between requests that carry entries. It limits a standby to 40
	// requests per second; a longer interval would save little more.
	standbyInterval = 25 * time.Millisecond
	// standbyBatch is the log growth, measured by logCost, that cuts a pacing delay short. It is at
	// most 64 entries, so a standby is considered caught up under any load.
	standbyBatch = 64 * entryCost
	// expediteWindow is long enough for the few commits in a promotion. If they take longer than this,
	// the pacing delay is small by comparison.
	hurryTime = 250 * time.Millisecond
)

// standbyPacer decides when to cut short the pacing delay for all standbys. The zero value is ready
// to use.
type standbyPacer struct {
	mu         sync.Mutex    // guards the fields below
	due        chan struct{} // closed to cut delays short; created on demand
	grown      int64         // logCost applied since resume was last closed
	hurryUntil time.Time
}

// ExpediteStandbys briefly suspends pacing, so that the leader replicates to its standbys without
// delay.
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

// resumeSignal returns a channel that is closed when the pacing delay should be cut short, or nil
// if pacing is suspended.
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

// pacedTransport delays responses from standbys. It sits above transport, so LastContact sees each
// response without the delay.
type pacedTransport struct {
	*transport
	replica *Replica
}

func (t pacedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 || !t.replica.isStandby(id) {
		return t.transport.AppendEntries(id, addr, req, resp)
	}
	// Measure the delay from the time of sending, so that a slow standby doesn't fall further behind.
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

// isStandby reports whether id is a non-voter in the latest configuration.
func (r *Replica) isStandby(id raft.ServerID) bool {
	running := r.running.Load()
	return running != nil && slices.ContainsFunc(running.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Suffrage != raft.Voter
	})
}

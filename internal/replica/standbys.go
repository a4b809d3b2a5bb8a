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
	// standbyInterval is how long the leader waits between requests that carry entries to a standby.
	// It limits a standby to 40 requests per second; a longer interval would save little more CPU.
	standbyInterval = 25 * time.Millisecond
	// standbyBatch is how much the log must grow, as measured by logCost, for the leader to send to
	// its standbys without waiting out standbyInterval. It amounts to at most 64 entries, so that even
	// under heavy load, the wait doesn't put a standby too far behind to count as caught up.
	standbyBatch = 64 * entryCost
	// expediteWindow is how long ExpediteStandbys suspends the delay between requests to standbys. It
	// is long enough for the few commits needed to promote a standby to voter. If they take longer,
	// the delay is small by comparison.
	expediteWindow = 250 * time.Millisecond
)

// standbyPacer decides when the leader should stop delaying its next request to the standbys. One
// pacer serves all of them. The zero value is ready to use.
type standbyPacer struct {
	mu            sync.Mutex    // guards the fields below
	resume        chan struct{} // closed to cut delays short; created on demand
	grown         int64         // log bytes applied since delays were last cut short
	expediteUntil time.Time
}

// ExpediteStandbys briefly suspends pacing, so that the leader replicates to its standbys without
// delay.
func (r *Replica) ExpediteStandbys() {
	p := &r.standbys
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expediteUntil = time.Now().Add(expediteWindow)
	p.resumeLocked()
}

// count adds newly applied entries to the log's growth, and cuts the standbys' delays short once
// that growth reaches standbyBatch.
func (p *standbyPacer) count(logs []*raft.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range logs {
		p.grown += logCost(l)
	}
	if p.grown >= standbyBatch {
		p.resumeLocked()
	}
}

func (p *standbyPacer) resumeLocked() {
	p.grown = 0
	if p.resume != nil {
		close(p.resume)
		p.resume = nil
	}
}

// resumeSignal returns a channel that is closed when the pacing delay should be cut short, or nil
// if pacing is suspended.
func (p *standbyPacer) resumeSignal() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.expediteUntil) {
		return nil
	}
	if p.resume == nil {
		p.resume = make(chan struct{})
	}
	return p.resume
}

// pacedTransport holds back a standby's responses, which delays Raft's next request to it and so
// batches its entries. It wraps transport, so LastContact sees each response without the delay.
type pacedTransport struct {
	*transport
	replica *Replica
}

func (t pacedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 || !t.replica.isStandby(id) {
		return t.transport.AppendEntries(id, addr, req, resp)
	}
	// Measure the delay from the time of sending, so that a slow standby doesn't fall further behind.
	sent, due := time.Now(), t.replica.standbys.resumeSignal()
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

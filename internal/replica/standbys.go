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
	// standbyBatch is the log growth in bytes (see logCost) at which the leader sends to its standbys
	// without waiting for standbyInterval. It amounts to at most 64 entries, so that a standby stays
	// close enough to count as caught up, even under heavy load.
	standbyBatch = 64 * entryCost
	// expediteWindow is how long ExpediteStandbys suspends the delay between requests to standbys. It
	// is long enough for the few commits needed to promote a standby to voter. If those commits take
	// longer than the window, they are so slow that the delay adds little.
	expediteWindow = 250 * time.Millisecond
)

// standbyPacer decides when to cut short the leader's delay between requests to its standbys. The
// delay exists to batch entries. One pacer serves all standbys. The zero value is ready to use.
type standbyPacer struct {
	mu sync.Mutex // guards the fields below
	// resume is closed to make the leader send its next requests to the standbys immediately, instead
	// of waiting for standbyInterval. It is created on demand.
	resume chan struct{}
	// grown counts the log bytes applied since the last call of resumeLocked. Once it reaches
	// standbyBatch, the leader sends to its standbys without further delay.
	grown         int64
	expediteUntil time.Time
}

// ExpediteStandbys briefly makes the leader replicate to its standbys immediately, instead of
// waiting between requests to batch entries.
func (r *Replica) ExpediteStandbys() {
	p := &r.standbys
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expediteUntil = time.Now().Add(expediteWindow)
	p.resumeLocked()
}

// count adds up the size of newly applied entries. Once the total reaches standbyBatch, it makes
// the leader send to its standbys without waiting for the rest of standbyInterval.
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

// resumeSignal returns a channel that is closed when the leader should stop waiting and send its
// next request to a standby. It returns nil if ExpediteStandbys has suspended the waiting.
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

// pacedTransport holds back a standby's responses, which delays Raft's next request to that
// standby, so that each request carries more entries. The underlying transport records each
// response as it arrives, so Replica.LastContact isn't affected by the delay.
type pacedTransport struct {
	*transport
	replica *Replica
}

func (t pacedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 || !t.replica.isStandby(id) {
		return t.transport.AppendEntries(id, addr, req, resp)
	}
	// Measure the interval until the next request from the time that this one is sent, not from its
	// response, so that a slow standby doesn't fall further behind.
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

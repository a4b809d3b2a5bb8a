package replica

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

// Bug: Raft only replicates an entry after StoreLogs returns, so every commit waits for two
// sequential disk writes: first the leader's, then a follower's.
//
// Workaround: the leader writes its log in parallel with its followers (Ongaro's thesis, 10.2.1).

// parallelLog is a log whose StoreLogs, on a leader, starts the write and returns without waiting
// for it. Raft therefore counts the leader's copy toward the quorum before it is durable.
//
// Invariant: an entry doesn't commit until every copy counted toward its quorum is durable.
// Otherwise a leader crash could lose a committed grant. Four rules uphold this:
//
//  1. A write is left pending only if the configuration has another voter, so nothing can
//     commit without a follower's acknowledgement.
//  2. Transport holds back that acknowledgement until the leader's own copy is durable.
//  3. A configuration entry is never left pending, and waits for the pending write, so rule 1
//     holds for as long as a write is pending.
//  4. Every other write waits for the pending one. Raft saves a new term before it votes or
//     accepts another leader's request, so a former leader acknowledges only durable entries.
//
// There is one exception. If the pending write fails while a configuration entry is waiting for it,
// Raft still switches to the new configuration, and may then consider the unwritten entries
// committed. By then Raft has stepped down, and the poisoned member neither applies nor sends
// anything.
//
// At most one write is pending at a time. It goes through the failStop, which detects a hung disk,
// poisons the member on error, and releases all waiters on shutdown.
type parallelLog struct {
	store       *failStop
	leadsOthers func() bool

	// pending is the background write in progress, or nil. A failed write stays here forever, so that
	// later calls see its error.
	pending atomic.Pointer[pendingWrite]
	writers base.WaitGroup
}

var _ store.Store = (*parallelLog)(nil)

type pendingWrite struct {
	logs []*raft.Log
	done chan struct{}
	err  error // written before done is closed
}

func (w *pendingWrite) first() uint64 { return w.logs[0].Index }
func (w *pendingWrite) last() uint64  { return w.logs[len(w.logs)-1].Index }

func (w *pendingWrite) wait() error {
	<-w.done
	return w.err
}

// writeInParallel wraps log so that a leader writes entries to disk while it replicates them. Raft
// must use the result as both its log store and its stable store, and must use a transport wrapped
// by parallelLog.Transport. The callback returns this server's Raft instance, or nil until Raft has
// started.
func writeInParallel(log *failStop, self raft.ServerID, running func() *raft.Raft) *parallelLog {
	isOtherVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter && s.ID != self }
	return &parallelLog{store: log, leadsOthers: func() bool {
		r := running()
		return r != nil && r.State() == raft.Leader &&
			slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, isOtherVoter)
	}}
}

// flush waits for the pending write, if any, and returns its error.
func (p *parallelLog) flush() error {
	if w := p.pending.Load(); w != nil {
		return w.wait()
	}
	return nil
}

func (p *parallelLog) StoreLog(l *raft.Log) error { return p.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends logs. On a leader with other voters, it usually starts the write and returns
// without waiting for it. It is only called from Raft's main loop. Apart from a shutdown, only that
// loop changes Raft's state and configuration, so both are stable during the call.
func (p *parallelLog) StoreLogs(logs []*raft.Log) error {
	if err := p.flush(); err != nil {
		return err
	}
	isConfiguration := func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }
	needsNoDisk := p.store.sync || len(logs) == 0
	if needsNoDisk || slices.ContainsFunc(logs, isConfiguration) || !p.leadsOthers() {
		return p.store.StoreLogs(logs)
	}
	w := &pendingWrite{logs: logs, done: make(chan struct{})}
	p.pending.Store(w)
	p.store.cfg.Spawner.GoIn(&p.writers, func() { // exits when the write finishes or is aborted
		defer close(w.done)
		defer p.store.cfg.Spawner.Catch(&w.err)
		w.err = p.store.StoreLogs(logs)
		if w.err != nil {
			// Even a RefusedError, which leaves the store healthy, is fatal here. StoreLogs has already
			// returned success, so Raft believes the entries are stored.
			p.store.Poison(fmt.Errorf("%s: append to the log: %w", p.store.cfg.Name, w.err))
			return
		}
		p.pending.Store(nil)
	})
	return nil
}

// GetLog reads an entry from the pending write or from the store.
func (p *parallelLog) GetLog(index uint64, l *raft.Log) error {
	if w := p.pending.Load(); w != nil && w.first() <= index && index <= w.last() {
		*l = *w.logs[index-w.first()]
		return nil
	}
	return p.store.GetLog(index, l)
}

// flushed waits for the pending write and returns the underlying store. Ignoring the write's error
// is safe: a failed write stops the store permanently, and the store's methods then report the
// failure in a way that Raft can handle.
func (p *parallelLog) flushed() *failStop {
	_ = p.flush()
	return p.store
}

func (p *parallelLog) FirstIndex() (uint64, error)            { return p.flushed().FirstIndex() }
func (p *parallelLog) LastIndex() (uint64, error)             { return p.flushed().LastIndex() }
func (p *parallelLog) DeleteRange(lo, hi uint64) error        { return p.flushed().DeleteRange(lo, hi) }
func (p *parallelLog) Set(key, val []byte) error              { return p.flushed().Set(key, val) }
func (p *parallelLog) SetUint64(key []byte, val uint64) error { return p.flushed().SetUint64(key, val) }

func (p *parallelLog) Get(key []byte) ([]byte, error)       { return p.store.Get(key) }
func (p *parallelLog) GetUint64(key []byte) (uint64, error) { return p.store.GetUint64(key) }
func (p *parallelLog) IsMonotonic() bool                    { return p.store.IsMonotonic() }

// Close closes the underlying store. Raft must have stopped.
func (p *parallelLog) Close() error {
	defer p.writers.Wait()
	return p.store.Close()
}

// Transport wraps t, so that Raft learns that a follower has stored an entry only when the entry is
// durable on this server too.
func (p *parallelLog) Transport(t raftTransport) raftTransport { return &durableTransport{t, p} }

type durableTransport struct {
	raftTransport
	log *parallelLog
}

func (t *durableTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.raftTransport.AppendEntries(id, addr, req, resp); err != nil {
		return err
	}
	// There is no need to wait for our own write unless the follower stored entries, because Raft only
	// counts the entries carried by a successful request toward a commit.
	if !resp.Success || len(req.Entries) == 0 {
		return nil
	}
	if w := t.log.pending.Load(); w != nil && w.first() <= req.Entries[len(req.Entries)-1].Index {
		return w.wait()
	}
	return nil
}

// AppendEntriesPipeline always fails, because a pipeline would pass a follower's acknowledgement to
// Raft without waiting until the leader's own copy is durable.
func (t *durableTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

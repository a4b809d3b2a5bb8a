package store

import (
	"sync"

	"github.com/hashicorp/raft"
)

// CacheRecent wraps s with a cache of the most recent log entries. The cache holds at most size
// bytes, but always keeps the last entry. Raft reads each entry back soon after storing it, either
// to replicate it or to apply it. We can't use raft.LogCache, because its limit is a count of
// entries, and one entry can be as large as a MiB.
func CacheRecent(s raft.LogStore, size int) raft.LogStore { return &recent{LogStore: s, limit: size} }

const entryOverhead = 128 // size of a raft.Log without its data, in bytes

type recent struct {
	raft.LogStore
	limit int

	mu   sync.RWMutex // guards the fields below
	logs []*raft.Log  // the most recent entries, contiguous
	size int          // total size of logs, in bytes
}

var _ raft.MonotonicLogStore = (*recent)(nil)

// IsMonotonic reports whether the underlying store forbids gaps between its indexes.
func (r *recent) IsMonotonic() bool {
	m, ok := r.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (r *recent) GetLog(index uint64, l *raft.Log) error {
	r.mu.RLock()
	if n := len(r.logs); n > 0 && index >= r.logs[0].Index && index <= r.logs[n-1].Index {
		*l = *r.logs[index-r.logs[0].Index]
		r.mu.RUnlock()
		return nil
	}
	r.mu.RUnlock()
	return r.LogStore.GetLog(index, l)
}

func (r *recent) StoreLog(l *raft.Log) error { return r.StoreLogs([]*raft.Log{l}) }

func (r *recent) StoreLogs(logs []*raft.Log) error {
	if err := r.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range withoutFutures(logs) {
		if n := len(r.logs); n > 0 && l.Index != r.logs[n-1].Index+1 {
			r.logs, r.size = nil, 0
		}
		r.logs = append(r.logs, l)
		r.size += len(l.Data) + entryOverhead
	}
	for len(r.logs) > 1 && r.size > r.limit {
		r.size -= len(r.logs[0].Data) + entryOverhead
		r.logs[0] = nil // otherwise the backing array keeps the entry alive
		r.logs = r.logs[1:]
	}
	return nil
}

// DeleteRange simply clears the whole cache, since deletions are rare.
func (r *recent) DeleteRange(lo, hi uint64) error {
	r.mu.Lock()
	r.logs, r.size = nil, 0
	r.mu.Unlock()
	return r.LogStore.DeleteRange(lo, hi)
}

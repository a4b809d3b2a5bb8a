package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

const maxMemorySnapshot = 1 << 30 // maximum size of an in-memory snapshot, in bytes

// MemorySnapshots returns a store that keeps the latest complete snapshot in memory. A snapshot
// becomes visible when its sink is closed. Open readers of an older snapshot stay valid. The store
// is safe for concurrent use. (raft.InmemSnapshotStore exposes a snapshot while it is being
// written, and loses the previous one.)
func MemorySnapshots() raft.SnapshotStore { return &memorySnapshots{limit: maxMemorySnapshot} }

type memorySnapshots struct {
	limit int64 // maximum size of a snapshot, in bytes

	mu     sync.Mutex // guards the fields below
	next   uint64     // counter for unique IDs, since a (term, index) may be written twice
	latest *memorySnapshot
}

// memorySnapshot is a complete, immutable snapshot.
type memorySnapshot struct {
	meta raft.SnapshotMeta
	data net.Buffers // one buffer per write, because growing a single slice would copy everything
}

var _ raft.SnapshotStore = (*memorySnapshots)(nil)

func (m *memorySnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	if version != 1 {
		return nil, fmt.Errorf("snapshot of version %d: only 1 is known", version)
	}
	m.mu.Lock()
	m.next++
	number := m.next
	m.mu.Unlock()
	id := fmt.Sprintf("%d-%d-%d", term, index, number)
	return &memorySink{store: m, meta: raft.SnapshotMeta{
		Version: version, ID: id, Index: index, Term: term, Configuration: conf.Clone(), ConfigurationIndex: confIndex,
	}}, nil
}

func (m *memorySnapshots) List() ([]*raft.SnapshotMeta, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil {
		return nil, nil
	}
	meta := m.latest.meta
	return []*raft.SnapshotMeta{&meta}, nil
}

func (m *memorySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil || m.latest.meta.ID != id {
		return nil, nil, fmt.Errorf("snapshot %s does not exist or was replaced", id)
	}
	meta := m.latest.meta
	data := slices.Clone(m.latest.data) // reading consumes a net.Buffers
	return &meta, io.NopCloser(&data), nil
}

// memorySink buffers a snapshot while it is being written. It is not safe for concurrent use, but
// Raft only uses a sink from one goroutine.
type memorySink struct {
	store *memorySnapshots
	meta  raft.SnapshotMeta
	data  net.Buffers
	done  bool // Close or Cancel has been called
}

func (s *memorySink) ID() string { return s.meta.ID }

func (s *memorySink) Write(p []byte) (int, error) {
	if s.done {
		return 0, errors.New("snapshot: write after Close or Cancel")
	}
	if int64(len(p)) > s.store.limit-s.meta.Size {
		return 0, fmt.Errorf("snapshot: more than %d bytes: a state of this size needs a DataDir", s.store.limit)
	}
	s.data = append(s.data, bytes.Clone(p))
	s.meta.Size += int64(len(p))
	return len(p), nil
}

// Close publishes the snapshot, unless the store already has a newer one.
func (s *memorySink) Close() error {
	if s.done {
		return nil
	}
	s.done = true
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if old := s.store.latest; old == nil || !older(s.meta, old.meta) {
		s.store.latest = &memorySnapshot{meta: s.meta, data: s.data}
	}
	s.data = nil
	return nil
}

func (s *memorySink) Cancel() error {
	s.done = true
	s.data = nil
	return nil
}

// older reports whether a is older than b. Like raft.FileSnapshotStore, it compares the terms and
// then the indexes.
func older(a, b raft.SnapshotMeta) bool {
	if a.Term != b.Term {
		return a.Term < b.Term
	}
	return a.Index < b.Index
}

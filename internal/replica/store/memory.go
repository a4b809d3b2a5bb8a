package store

import (
	"encoding/binary"
	"sync"

	"github.com/hashicorp/raft"
)

// Memory returns an in-memory Store, which is lost when the process exits. It retains the data of
// the entries passed to it without copying.
func Memory() Store { return &memory{stable: map[string][]byte{}} }

// IsMemory reports whether s was created by Memory, in which case no operation can hang.
func IsMemory(s Store) bool {
	_, ok := s.(*memory)
	return ok
}

type memory struct {
	mu     sync.RWMutex // guards the fields below
	span   span
	logs   []*raft.Log // logs[0] is entry span.first
	stable map[string][]byte
}

var _ Store = (*memory)(nil)

func (m *memory) IsMonotonic() bool { return true }
func (m *memory) Close() error      { return nil }

func (m *memory) FirstIndex() (uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.span.first, nil
}

func (m *memory) LastIndex() (uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.span.last, nil
}

func (m *memory) GetLog(index uint64, l *raft.Log) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !m.span.contains(index) {
		return raft.ErrLogNotFound
	}
	*l = *m.logs[index-m.span.first]
	return nil
}

func (m *memory) StoreLog(l *raft.Log) error { return m.StoreLogs([]*raft.Log{l}) }

func (m *memory) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	logs = withoutFutures(logs)
	m.mu.Lock()
	defer m.mu.Unlock()
	after, reset, err := m.span.appended(logs)
	if err != nil {
		return err
	}
	first := logs[0].Index
	switch {
	case reset || m.span.empty():
		m.logs = append([]*raft.Log(nil), logs...)
	case first < m.span.first: // the new entries start before the current log
		var tail []*raft.Log
		if n := after.first + uint64(len(logs)); n <= m.span.last {
			tail = m.logs[n-m.span.first:]
		}
		m.logs = append(append([]*raft.Log(nil), logs...), tail...)
	default:
		at := int(first - m.span.first)
		n := copy(m.logs[at:], logs)
		m.logs = append(m.logs, logs[n:]...)
	}
	m.span = after
	return nil
}

// withoutFutures returns shallow copies of logs for a store to retain. On a leader, each raft.Log
// is a field of the future that Raft.Apply returned, so keeping a pointer to it would also keep the
// future and its much larger result in memory.
func withoutFutures(logs []*raft.Log) []*raft.Log {
	copies := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l
		copies[i] = &c
	}
	return copies
}

func (m *memory) DeleteRange(lo, hi uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	after, gone, err := m.span.deleted(lo, hi)
	if err != nil || gone.empty() {
		return err
	}
	switch {
	case after.empty():
		m.logs = nil
	case after.first > m.span.first: // copy, so that the deleted entries can be garbage collected
		m.logs = append([]*raft.Log(nil), m.logs[after.first-m.span.first:]...)
	default:
		keep := int(after.last - after.first + 1)
		clear(m.logs[keep:])
		m.logs = m.logs[:keep]
	}
	m.span = after
	return nil
}

func (m *memory) Set(key, val []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	setStable(m.stable, key, val)
	return nil
}

func (m *memory) Get(key []byte) ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return getStable(m.stable, key)
}

func (m *memory) SetUint64(key []byte, val uint64) error {
	return m.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

func (m *memory) GetUint64(key []byte) (uint64, error) { return getUint64(m, key) }

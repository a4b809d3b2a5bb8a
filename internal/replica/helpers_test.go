package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

var errDisk = errors.New("input/output error")

// faulty is a Store whose operations can fail, panic or hang. The hook before decides for each
// operation.
type faulty struct {
	store.Store

	mu     sync.Mutex            // guards before
	before func(op string) error // runs before op; may return op's error, block or panic
	after  bool                  // a failing write still takes effect, as with a failing fsync
}

func (f *faulty) fail(before func(op string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = before
}

func (f *faulty) do(op string, run func() error) error {
	f.mu.Lock()
	before := f.before
	f.mu.Unlock()
	if before != nil {
		if err := before(op); err != nil {
			if f.after {
				run()
			}
			return err
		}
	}
	return run()
}

func (f *faulty) StoreLogs(l []*raft.Log) error {
	return f.do("StoreLogs", func() error { return f.Store.StoreLogs(l) })
}
func (f *faulty) StoreLog(l *raft.Log) error { return f.StoreLogs([]*raft.Log{l}) }
func (f *faulty) GetLog(i uint64, l *raft.Log) error {
	return f.do("GetLog", func() error { return f.Store.GetLog(i, l) })
}
func (f *faulty) DeleteRange(lo, hi uint64) error {
	return f.do("DeleteRange", func() error { return f.Store.DeleteRange(lo, hi) })
}
func (f *faulty) Set(k, v []byte) error {
	return f.do("Set", func() error { return f.Store.Set(k, v) })
}
func (f *faulty) SetUint64(k []byte, v uint64) error {
	return f.do("SetUint64", func() error { return f.Store.SetUint64(k, v) })
}
func (f *faulty) Get(k []byte) (v []byte, err error) {
	err = f.do("Get", func() error { v, err = f.Store.Get(k); return err })
	return v, err
}
func (f *faulty) GetUint64(k []byte) (v uint64, err error) {
	err = f.do("GetUint64", func() error { v, err = f.Store.GetUint64(k); return err })
	return v, err
}

func entry(index, term uint64) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogCommand, Data: fmt.Appendf(nil, "entry %d of term %d", index, term),
		Extensions: []byte{7}, AppendedAt: time.Unix(0, int64(index)*1e9+5),
	}
}

func entries(first, last, term uint64) []*raft.Log {
	var out []*raft.Log
	for i := first; i <= last; i++ {
		out = append(out, entry(i, term))
	}
	return out
}

// openTest opens the log in dir and closes it when the test ends.
func openTest(t *testing.T, dir string) store.Store {
	t.Helper()
	s, err := store.OpenDisk(dir)
	mustDo(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantLog fails unless s holds exactly first to last (0, 0 for none), each as entry makes it.
func wantLog(t *testing.T, s raft.LogStore, first, last, term uint64) {
	t.Helper()
	gotFirst, err1 := s.FirstIndex()
	gotLast, err2 := s.LastIndex()
	if err := errors.Join(err1, err2); err != nil || gotFirst != first || gotLast != last {
		t.Fatalf("log from %d to %d (%v), want %d to %d", gotFirst, gotLast, err, first, last)
	}
	for i := max(first, 1) - 1; i <= last+1; i++ {
		var l raft.Log
		err := s.GetLog(i, &l)
		if first == 0 || i < first || i > last {
			if err != raft.ErrLogNotFound {
				t.Fatalf("entry %d: %v, want not found", i, err)
			}
			continue
		}
		want := entry(i, term)
		if err != nil || l.Index != i || l.Term != term || l.Type != want.Type || !bytes.Equal(l.Data, want.Data) ||
			!bytes.Equal(l.Extensions, want.Extensions) || !l.AppendedAt.Equal(want.AppendedAt) {
			t.Fatalf("entry %d: %+v, %v", i, l, err)
		}
	}
}

// stores runs test on both kinds of store. reopen closes the store and opens it again.
func stores(t *testing.T, test func(t *testing.T, s store.Store, reopen func() store.Store)) {
	t.Run("memory", func(t *testing.T) {
		s := store.Memory()
		test(t, s, func() store.Store { return s })
	})
	t.Run("disk", func(t *testing.T) {
		dir := t.TempDir()
		s := openTest(t, dir)
		test(t, s, func() store.Store {
			mustDo(t, s.Close())
			s = openTest(t, dir)
			return s
		})
	})
}

func newSink(t *testing.T, s raft.SnapshotStore, index, term uint64) raft.SnapshotSink {
	t.Helper()
	conf := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}
	_, trans := raft.NewInmemTransport("a")
	sink, err := s.Create(1, index, term, conf, 1, trans)
	mustDo(t, err)
	return sink
}

func write(t *testing.T, sink raft.SnapshotSink, text string) {
	t.Helper()
	if _, err := io.WriteString(sink, text); err != nil {
		t.Fatal(err)
	}
}

// latest returns the index and content of the newest snapshot, or "none".
func latest(t *testing.T, s raft.SnapshotStore) string {
	t.Helper()
	metas, err := s.List()
	mustDo(t, err)
	if len(metas) == 0 {
		return "none"
	}
	meta, r, err := s.Open(metas[0].ID)
	mustDo(t, err)
	defer r.Close()
	p, err := io.ReadAll(r)
	mustDo(t, err)
	if meta.Size != int64(len(p)) || len(meta.Configuration.Servers) != 1 {
		t.Fatalf("%+v for %d bytes", meta, len(p))
	}
	return fmt.Sprintf("%d %s", meta.Index, p)
}

// Raft's keys of stable values.
var (
	keyCurrentTerm = []byte("CurrentTerm")
	keyVoteTerm    = []byte("LastVoteTerm")
	keyVoteFor     = []byte("LastVoteCand")
)

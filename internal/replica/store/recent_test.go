package store

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The cache has the latest entries and never more than its size, whatever size they have. It does
// not return an entry that was deleted or replaced.
func TestRecentIsBoundedInBytes(t *testing.T) {
	const size = 100 << 10
	store := Memory()
	r := CacheRecent(store, size).(*recent)
	next := uint64(1)
	for _, data := range []int{0, 100, 30 << 10, size + 1, 7} {
		for range 2000 {
			mustDo(t, r.StoreLogs([]*raft.Log{{Index: next, Term: 1, Data: make([]byte, data)}}))
			next++
		}
		kept := 0
		for _, l := range r.logs {
			kept += entryOverhead + len(l.Data)
		}
		if kept != r.size || kept > size && len(r.logs) > 1 || len(r.logs) == 0 || r.logs[len(r.logs)-1].Index != next-1 {
			t.Errorf("%d entries with %d bytes, counted as %d", len(r.logs), kept, r.size)
		}
	}
	last := next - 1
	mustDo(t, r.DeleteRange(last-10, last))
	var l raft.Log
	if err := r.GetLog(last, &l); err != raft.ErrLogNotFound {
		t.Errorf("a deleted entry: %v, %v", l, err)
	}
	mustDo(t, r.StoreLogs(entries(last-10, last, 2)))
	mustDo(t, r.StoreLogs(entries(last-5, last-5, 3))) // replaces one entry, keeps the later ones
	for i := last - 10; i <= last; i++ {
		var want raft.Log
		mustDo(t, store.GetLog(i, &want))
		if err := r.GetLog(i, &l); err != nil || l.Term != want.Term {
			t.Errorf("entry %d of term %d: got %+v, %v", i, want.Term, l, err)
		}
	}
}

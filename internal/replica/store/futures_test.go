package store

import (
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
)

func TestStoredEntryDoesNotKeepItsFuture(t *testing.T) {
	s := CacheRecent(Memory(), 1<<20)
	entry := &raft.Log{Index: 1, Term: 1}
	original := weak.Make(entry)
	if err := s.StoreLog(entry); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if original.Value() != nil {
		t.Error("a store points to the entry that Raft has passed in")
	}
	runtime.KeepAlive(s)
}

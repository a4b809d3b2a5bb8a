package raftfsm

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func readerOf(key string, under uint64) wire.RequestOptions {
	return wire.RequestOptions{Keys: []string{key}, Mode: wire.Shared, Under: under}
}

// checkRestores fails if no process could start from a snapshot of the state.
func (w *costWorld) checkRestores(t *testing.T) {
	t.Helper()
	if _, err := restoreOf(snapshotOf(t, &View{w.m.freeze()})); err != nil {
		t.Error(err)
	}
}

// overtake makes readers of key overtake a multi-key request until that request is due.
func (w *costWorld) overtake(key string) {
	for range movesToDue {
		w.do(4, finish(w.ask(4, readerOf(key, 0))))
	}
}

// Key k is first reserved for the younger due request, and then for the older one. The older one
// waits for g, so the request under g may take k.
func TestOlderRequestBecomesDue(t *testing.T) {
	w := newCostWorld()
	g := w.ask(1, readerOf("g", 0))
	w.ask(2, readerOf("y", 0))
	w.ask(3, wire.RequestOptions{Keys: []string{"g", "k"}})
	w.ask(3, wire.RequestOptions{Keys: []string{"k", "y"}})
	w.overtake("y")
	r := w.ask(1, wire.RequestOptions{Keys: []string{"k"}, Under: g})
	if w.m.request(1, r).state != waiting {
		t.Fatal("k was not reserved for the younger request")
	}
	w.overtake("g")
	checkServed(t, w.m)
	if w.m.request(1, r).state != granted {
		t.Error("k is free for the request under g, which waits")
	}
}

// The leader ends a privilege after a timeout. A request that overtakes the due request must not
// make the privilege look new, because that would restart the timeout.
func TestOvertakingDoesNotRestartPrivilege(t *testing.T) {
	w := newCostWorld()
	job := w.ask(1, wire.RequestOptions{Keys: []string{"job"}})
	w.ask(2, readerOf("config", 0))
	w.ask(3, wire.RequestOptions{Keys: []string{"config", "job"}})
	w.overtake("config")
	before := (&View{w.m.freeze()}).Due()
	w.do(1, finish(w.ask(1, readerOf("config", job))))
	if after := (&View{w.m.freeze()}).Due(); len(before) != 1 || len(after) != 1 || before[0] != after[0] {
		t.Errorf("due before: %+v, and after: %+v", before, after)
	}
}

// The last waiter of a key in the backlog is cancelled in the same entry.
func TestCancelRemovesKeyFromBacklog(t *testing.T) {
	w := newCostWorld()
	both := wire.RequestOptions{Keys: []string{"a", "b"}}
	a := w.ask(2, wire.RequestOptions{Keys: []string{"a"}})
	w.ask(2, wire.RequestOptions{Keys: []string{"b"}})
	for range maxServed / 2 {
		w.ask(1, both)
	}
	last := w.ask(3, both)
	w.index++
	w.m.apply(w.index, 1, Entry{Version: Version, Commands: []Command{
		Ops{Session: 2, Ops: []wire.Op{finish(a)}}, Ops{Session: 3, Ops: []wire.Op{finish(last)}},
	}})
	if l := w.m.lock("a"); l != nil && l.waiters > 0 {
		t.Fatalf("%d requests wait for a", l.waiters)
	}
	w.checkRestores(t)
}

// Keys that return to the backlog do not keep later keys from their turn.
func TestKeysOfTheBacklogTakeTurns(t *testing.T) {
	m := newMachine()
	for _, key := range []string{"a", "b", "c"} {
		m.backlog.ReplaceOrInsert(key)
	}
	order := ""
	for range 5 {
		m.backlogCursor = m.nextInBacklog()
		order += m.backlogCursor
	}
	if order != "abcab" {
		t.Errorf("the keys are served in the order %s", order)
	}
}

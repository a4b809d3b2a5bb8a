//go:build long

package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// The tests that call a short test give it more seeds or larger sizes; see package testseed. The
// others need a size that is too large for the short tier.

func TestLongMachineMatchesModel(t *testing.T) { TestMachineMatchesModel(t) }

func TestLongCancelAgainstGrant(t *testing.T) { TestCancelAgainstGrant(t) }

func TestLongExactlyTheRealDeadlocksAreRejected(t *testing.T) {
	TestExactlyTheRealDeadlocksAreRejected(t)
}

func TestLongOrderedLockAllNeverDeadlocks(t *testing.T) { TestOrderedLockAllNeverDeadlocks(t) }

func TestLongNoRequestStarves(t *testing.T) { TestNoRequestStarves(t) }

func TestLongCostDoesNotGrow(t *testing.T) { TestCostDoesNotGrow(t) }

func TestLongEntriesAreBounded(t *testing.T) { TestEntriesAreBounded(t) }

func TestLongFreedKeysReturnTheirMemory(t *testing.T) { TestFreedKeysReturnTheirMemory(t) }

// A grant, a cancel and a new request cost about the same with fifty times as many waiters.
func TestLongManyWaitersDoNotSlowOperations(t *testing.T) {
	oneGoroutine(t)
	for _, c := range []struct {
		name   string
		holder wire.RequestOptions
		before []wire.RequestOptions // requests that wait ahead of all others
		ask    wire.RequestOptions
		next   bool // a release leads to one grant
	}{
		{"exclusive", wire.RequestOptions{Keys: []string{"a"}}, nil, wire.RequestOptions{Keys: []string{"a"}}, true},
		{"shared", wire.RequestOptions{Keys: []string{"a"}}, nil, wire.RequestOptions{Keys: []string{"a"}, Mode: wire.Shared}, false},
		{
			"units", wire.RequestOptions{Keys: []string{"a"}, Mode: wire.Units, Limit: 5, Weight: 5}, nil,
			wire.RequestOptions{Keys: []string{"a"}, Mode: wire.Units, Limit: 5, Weight: 5}, true,
		},
		{"several keys", wire.RequestOptions{Keys: []string{"a", "b"}}, nil, wire.RequestOptions{Keys: []string{"a", "b"}}, true},
		{"behind several", wire.RequestOptions{Keys: []string{"z"}}, []wire.RequestOptions{{Keys: []string{"a", "z"}}}, wire.RequestOptions{Keys: []string{"a"}}, false},
		{"beside several", wire.RequestOptions{Keys: []string{"a"}}, []wire.RequestOptions{{Keys: []string{"a", "z"}}}, wire.RequestOptions{Keys: []string{"a"}}, false},
	} {
		cost := func(waiters int) time.Duration {
			m := openMachine(3)
			index := uint64(1)
			seq := uint64(0)
			apply := func(session uint64, ops ...wire.Op) {
				index++
				m.apply(index, 1, Entry{Version: Version, Commands: []Command{Ops{Session: session, Ops: ops}}})
			}
			ask := func(session uint64, a wire.RequestOptions) {
				seq++
				apply(session, requestOp(seq, a))
			}
			ask(2, c.holder)
			for _, a := range c.before {
				ask(3, a)
			}
			first := seq + 1
			for range waiters {
				ask(2, c.ask)
			}
			if n := m.waiting; n < waiters {
				t.Fatalf("%s: %d wait, not %d", c.name, n, waiters)
			}
			holder := uint64(1)
			best := time.Hour
			for range 5 { // take the best run, because other processes share the computer
				began := time.Now()
				for range uint64(40) {
					if c.next {
						apply(2, finish(holder))
						holder, first = first, first+1
						ask(2, c.ask)
					}
					apply(2, finish((first+seq)/2)) // in rare cases already finished, which costs less
					ask(2, c.ask)
				}
				best = min(best, time.Since(began))
			}
			return best
		}
		for attempt := range 5 { // retry, because a busy computer distorts the times
			few, many := cost(400), cost(20_000)
			t.Logf("%s: %s with 400 waiters, %s with 20000", c.name, few, many)
			if many < 10*few {
				break
			}
			if attempt == 4 {
				t.Errorf("%s: %s with 400 waiters, %s with 20000", c.name, few, many)
			}
		}
	}
}

// Moves can bring more than MaxWaiters requests into one queue. The state must still be restorable.
func TestLongMovesMayExceedMaxWaiters(t *testing.T) {
	oneGoroutine(t)
	w := newCostWorld()
	a := w.ask(1, wire.RequestOptions{Keys: []string{"a"}})
	w.ask(1, wire.RequestOptions{Keys: []string{"b"}})
	for range MaxWaiters/2 + 1 {
		w.ask(2, wire.RequestOptions{Keys: []string{"a", "b"}})
		w.ask(3, wire.RequestOptions{Keys: []string{"b"}})
	}
	w.do(1, finish(a))
	if n := w.m.lock("b").waiters; n <= MaxWaiters {
		t.Fatalf("%d wait for b", n)
	}
	w.checkRestores(t)
}

func TestLongMaxSessions(t *testing.T) {
	oneGoroutine(t)
	f, index := opened(t, 0)
	var last *Result
	for from := 0; from <= MaxSessions; from += 10_000 {
		var cmds []Command
		for i := from; i < min(from+10_000, MaxSessions+1); i++ {
			word := fmt.Sprint(i)
			cmds = append(cmds, Create{wire.CreateSession{Nonce: id(word), Name: word, Server: id(word), Instance: id(word)}})
		}
		index++
		if last = submit(f, index, cmds...); last.Err != nil {
			t.Fatal(last.Err)
		}
	}
	reply := last.Replies[len(last.Replies)-1]
	if reply.Code != wire.CodeLimit || !strings.Contains(reply.Text, "MaxSessions") || f.View().Counters().Sessions != MaxSessions {
		t.Errorf("%+v with %d sessions", reply, f.View().Counters().Sessions)
	}
}

// Thousands of callers each lock two of 1,000 keys, and each entry frees more keys than it can
// serve. The remaining keys must be served fairly, regardless of their names.
func TestLongBacklogIsServedFairly(t *testing.T) {
	oneGoroutine(t)
	const callers, keys, entries = 10_000, 1000, 300
	rng := rand.New(rand.NewPCG(1, 1))
	m := openMachine(1)
	var ops []wire.Op // not in an entry yet
	asked := map[uint64]int{}
	granted, longest := 0, 0
	ask := func(entry int) {
		a, b := rng.IntN(keys), rng.IntN(keys-1)
		if b >= a {
			b++
		}
		seq := uint64(granted + len(asked) + 1)
		asked[seq] = entry
		ops = append(ops, wire.Op{Kind: wire.OpRequest, Seq: seq, Options: &wire.RequestOptions{Keys: []string{key(min(a, b)), key(max(a, b))}}})
	}
	for range callers {
		ask(0)
	}
	for i := range entries {
		n := min(len(ops), entryOps)
		e := Entry{Version: Version, Commands: []Command{Ops{Session: 1, Ops: ops[:n]}}}
		ops = ops[n:]
		for _, o := range m.apply(uint64(i+2), 1, e).Outcomes {
			if o.Kind == wire.OutGranted {
				longest = max(longest, i-asked[o.Seq])
				delete(asked, o.Seq)
				granted++
				ops = append(ops, finish(o.Seq))
				ask(i)
			}
		}
	}
	for _, i := range asked {
		longest = max(longest, entries-i)
	}
	t.Logf("%d grants; longest wait: %d entries", granted, longest)
	if usual := callers * entries / granted; longest > 4*usual {
		t.Errorf("a request waited for %d entries, where %d are usual", longest, usual)
	} else if entries <= 4*usual {
		t.Errorf("%d entries are too few to show a wait of more than %d", entries, 4*usual)
	}
}

// Thousands of callers each lock eight of 1,000 keys, which is more than the entries can serve. Two
// other processes must still be able to hand over unrelated locks: a single key with each entry,
// and a pair of keys a little more slowly.
func TestLongFloodLeavesRoomForOthers(t *testing.T) {
	oneGoroutine(t)
	floodBeside(t, 2, "v")
	floodBeside(t, 20, "v", "w")
}

// floodBeside floods other keys, and fails if a request for locks waits for more entries than most.
func floodBeside(t *testing.T, most int, locks ...string) {
	const callers, keys, each, entries = 10_000, 1000, 8, 200
	rng := rand.New(rand.NewPCG(1, 1))
	m := openMachine(3)
	var flood []wire.Op // not in an entry yet
	last := uint64(0)
	ask := func() {
		a := &wire.RequestOptions{}
		for _, i := range rng.Perm(keys)[:each] {
			a.Keys = append(a.Keys, key(i))
		}
		slices.Sort(a.Keys)
		last++
		flood = append(flood, wire.Op{Kind: wire.OpRequest, Seq: last, Options: a})
	}
	for range callers {
		ask()
	}
	acquire := func(seq uint64) wire.Op {
		return wire.Op{Kind: wire.OpRequest, Seq: seq, Options: &wire.RequestOptions{Keys: locks}}
	}
	m.apply(2, 1, Entry{Version: Version, Commands: []Command{
		Ops{Session: 2, Ops: []wire.Op{acquire(1)}}, Ops{Session: 3, Ops: []wire.Op{acquire(1)}},
	}})
	holder := Routed{Session: 2, Outcome: wire.Outcome{Seq: 1}}
	handed, since, longest := 0, 0, 0
	for i := range entries {
		n := min(len(flood), entryOps/each)
		e := Entry{Version: Version, Commands: []Command{Ops{Session: 1, Ops: flood[:n]}}}
		flood = flood[n:]
		if holder.Session != 0 {
			e.Commands = append(e.Commands, Ops{Session: holder.Session, Ops: []wire.Op{finish(holder.Seq), acquire(holder.Seq + 1)}})
			holder = Routed{}
			since = i
		}
		for _, o := range m.apply(uint64(i+3), 1, e).Outcomes {
			switch {
			case o.Kind != wire.OutGranted:
			case o.Session == 1:
				flood = append(flood, finish(o.Seq))
				ask()
			default:
				holder = o
				handed++
			}
		}
		longest = max(longest, i-since)
	}
	t.Logf("%d grants, %d of them of %q; the longest wait for that: %d entries", m.grants, handed, locks, longest)
	if longest > most {
		t.Errorf("a request for %q waited for %d entries", locks, longest)
	}
}

package raftfsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// inGracePeriod returns a new cluster with one session, and a function that applies commands to it.
func inGracePeriod() (*FSM, func(...Command) *Result) { return inGracePeriodOf(Version, 1) }

// inGracePeriodOf is like inGracePeriod, with the given log format and number of sessions.
func inGracePeriodOf(format uint64, sessions int) (*FSM, func(...Command) *Result) {
	f := New()
	apply := func(commands ...Command) *Result { return submitIn(format, f, commands...) }
	commands := openMachineEntry(sessions).Commands
	// The clock is above the reports' tokens.
	commands[1] = ConfirmFounder{Cluster: id("C"), Server: id("s"), Clock: 1000}
	commands[0] = InitCluster{Cluster: id("C"), Expect: 1, Voters: 1, TTL: 10_000, GracePeriod: true}
	apply(commands...)
	return f, apply
}

// submitIn applies the next entry, in the given log format.
func submitIn(format uint64, f *FSM, commands ...Command) *Result {
	l := logOf(f.m.index + 1)
	l.Data = Entry{Version: format, Term: 1, Wall: int64(l.Index) * 1000, Commands: commands}.Encode()
	return f.Apply(l).(*Result)
}

func adoptOp(seq, fence uint64) wire.Op {
	return wire.Op{Kind: wire.OpAdopt, Seq: seq, Options: &wire.RequestOptions{Handle: oldHandle(fence)}}
}

func oldHandle(fence uint64) wire.Handle {
	return wire.NewHandle(id("old"), wire.Origin{Session: 1, Seq: 1}, fence)
}

// report returns a lock of the earlier cluster. keys has one letter for each key.
func report(keys string, mode wire.Mode, fence uint64, left int64) wire.Restored {
	l := wire.Restored{Keys: strings.Split(keys, ""), Mode: mode, Fence: fence, Check: oldHandle(fence).Check(), Left: left}
	if mode == wire.Units {
		l.Limit, l.Weight = 1, 1
	}
	return l
}

// persistentLocks returns f's persistent locks, longest first.
func persistentLocks(f *FSM) []PersistentLock {
	return slices.SortedStableFunc(f.View().PersistentLocks, func(a, b PersistentLock) int { return cmp.Compare(b.Lasts(), a.Lasts()) })
}

func TestConflictingReportsResolveTheSameInAnyOrder(t *testing.T) {
	const exclusive, shared, units = wire.Exclusive, wire.Shared, wire.Units
	for name, c := range map[string]struct {
		a, b wire.Restored
		want []wire.Restored // longest first
	}{
		"the higher token wins":    {report("k", exclusive, 1, 90), report("k", exclusive, 2, 10), []wire.Restored{report("k", exclusive, 2, 10)}},
		"the later expiry wins":    {report("k", exclusive, 1, 10), report("k", exclusive, 1, 90), []wire.Restored{report("k", exclusive, 1, 90)}},
		"one key of several":       {report("jk", exclusive, 1, 90), report("k", exclusive, 2, 10), []wire.Restored{report("k", exclusive, 2, 10)}},
		"a writer follows readers": {report("k", shared, 1, 90), report("k", exclusive, 2, 10), []wire.Restored{report("k", exclusive, 2, 10)}},
		"a downgrade": {
			report("k", exclusive, 1, 90), report("k", shared, 2, 10), []wire.Restored{report("k", shared, 1, 90), report("k", shared, 2, 10)},
		},
		"a semaphore keeps every holder": {
			report("k", units, 1, 90), report("k", units, 2, 10), []wire.Restored{report("k", units, 1, 90), report("k", units, 2, 10)},
		},
	} {
		for _, reports := range [][]wire.Restored{{c.a, c.b}, {c.b, c.a}} {
			f, apply := inGracePeriod()
			apply(Restore{Locks: reports})
			var got []wire.Restored
			for _, l := range persistentLocks(f) {
				l.Limit = min(l.Limit, 1) // the second holder's is raised
				l.Since = 0               // the reports have none, so it is the entry's time
				got = append(got, l.Restored)
			}
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s, with token %d first: got %v, want %v", name, reports[0].Fence, got, c.want)
			}
		}
	}
}

func TestNothingIsRestoredAfterTheGracePeriod(t *testing.T) {
	f, apply := inGracePeriod()
	result := apply(EndGracePeriod{Term: 1}, Restore{Locks: []wire.Restored{report("k", wire.Exclusive, 1, 90)}})
	if code, locks := result.Replies[1].Code, persistentLocks(f); code != wire.CodeStale || len(locks) > 0 {
		t.Errorf("got code %d and the locks %v, want CodeStale and none", code, locks)
	}
}

func TestOnlyTheOriginalHandleFindsAStandIn(t *testing.T) {
	_, apply := inGracePeriod()
	apply(Restore{Locks: []wire.Restored{report("k", wire.Exclusive, 7, 90)}})
	forged := wire.NewHandle(id("other"), oldHandle(7).Origin, 7)
	for h, want := range map[wire.Handle]wire.Code{oldHandle(7): wire.CodeOK, oldHandle(8): wire.CodeNotHeld, forged: wire.CodeNotHeld} {
		if got := apply(Extend{Handle: h, Time: 5}).Replies[0].Code; got != want {
			t.Errorf("Extend(%v) = code %d, want %d", h, got, want)
		}
	}
}

func TestAStandInOnlyCountsAsAGrantOnceItIsExtended(t *testing.T) {
	for extensions, want := range []uint64{0, 1, 1} {
		f, apply := inGracePeriod()
		apply(Restore{Locks: []wire.Restored{report("k", wire.Exclusive, 7, 10), report("k", wire.Exclusive, 7, 90)}})
		for range extensions {
			apply(Extend{Handle: oldHandle(7), Time: 5})
		}
		apply(Ops{Session: 1, Ops: []wire.Op{{Kind: wire.OpForce, Seq: 1, Key: "k"}}})
		if c := f.View().Counters(); c.Holders != 0 || c.Grants != want || c.Releases != want {
			t.Errorf("after %d extensions: got %+v, want no holder, %d grants and as many releases", extensions, c, want)
		}
	}
}

func TestPreviewLeavesTheStateAlone(t *testing.T) {
	f, _ := inGracePeriod()
	before := snapshotOf(t, f.View())
	entry := logOf(f.View().Index()+1, Restore{Locks: []wire.Restored{report("k", wire.Exclusive, 7, 90)}})
	if !f.Preview([]*raft.Log{entry}).HasStandIn(7) {
		t.Error("the preview lacks the entry's lock")
	}
	if !bytes.Equal(snapshotOf(t, f.View()), before) {
		t.Error("the preview has changed the state")
	}
}

// An persistentCopy follows the persistent locks as a leader does: it only reads those again that a
// Result lists.
type persistentCopy map[uint64]PersistentLock

// check updates c, and compares it with the requests in the state.
func (c persistentCopy) check(t rapid.TB, res *Result, after *View) {
	t.Helper()
	for _, id := range res.Persistent {
		delete(c, id)
		if l, exists := after.PersistentLock(id); exists {
			c[id] = l
		}
	}
	var want, copied []PersistentLock
	concrete(after.s.requests).Ascend(func(r *request) bool {
		if r.state == cooling || r.state == granted && (r.isDetached() || r.extras != nil && r.extras.cooldown > 0) {
			want = append(want, after.s.persistentOf(r))
		}
		return true
	})
	slices.SortFunc(want, func(a, b PersistentLock) int { return cmp.Compare(a.Fence, b.Fence) })
	if got := slices.Collect(after.PersistentLocks); !reflect.DeepEqual(got, want) {
		t.Fatalf("entry %d: PersistentLocks yields %+v, want %+v", res.Index, got, want)
	}
	for _, id := range slices.Sorted(maps.Keys(c)) {
		copied = append(copied, c[id])
	}
	isCurrent := func(old, l PersistentLock) bool {
		if l.Armed != 0 && l.Left <= old.Left { // PassTime lists no locks
			old.Left = l.Left
		}
		return reflect.DeepEqual(old, l)
	}
	if !slices.EqualFunc(copied, want, isCurrent) {
		t.Fatalf("entry %d lists %v, which leads to %+v, want %+v", res.Index, res.Persistent, copied, want)
	}
}

// Whatever is reported, in any order and among other requests, the state stays valid, since the
// snapshot's loader rejects two holders of a key. A replica that starts from a snapshot also
// continues in the same way.
func TestRandomRestoresLeaveAValidState(t *testing.T) {
	for seed := range uint64(200) {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { restoreAtRandom(t, seed) }) {
			return
		}
	}
}

func restoreAtRandom(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	graceEnds, formatRises := 1+rng.Uint64N(40), rng.Uint64N(2)*rng.Uint64N(80)
	f, _ := inGracePeriodOf(RestoreVersion, 2)
	loaded, persistent := mustRestore(t, snapshotOf(t, f.View())), persistentCopy{}
	for seq := uint64(1); seq <= 80; seq++ {
		format, commands := uint64(RestoreVersion), randomRestoreStep(rng, seq, f.View())
		if seq > formatRises {
			format = StandInVersion
		}
		if seq == graceEnds {
			commands = append(commands, EndGracePeriod{Term: 1})
		}
		res := submitIn(format, f, commands...)
		if again := submitIn(format, loaded, commands...); res.Err != nil || showResult(again) != showResult(res) {
			t.Fatalf("step %d: got %v and\n%safter a snapshot, want\n%s", seq, res.Err, showResult(again), showResult(res))
		}
		checkServed(t, f.m)
		persistent.check(t, res, f.View())
		saved := snapshotOf(t, f.View())
		loaded = mustRestore(t, saved)
		if got, want := fmt.Sprint(f.m.tally, f.m.holders, persistentLocks(f)), fmt.Sprint(loaded.m.tally, loaded.m.holders, persistentLocks(loaded)); got != want {
			t.Fatalf("step %d: the totals and the index are %s, want %s", seq, got, want)
		}
		if got, want := indexesOf(f), indexesOf(loaded); got != want {
			t.Fatalf("step %d: the indexes are\n%s\nwant\n%s", seq, got, want)
		}
		if c := f.View().Counters(); c.Releases+c.Expirations > c.Grants {
			t.Fatalf("step %d: more grants have ended than were made: %+v", seq, c)
		}
	}
	checkEmpty(t, f, f.View().Index()+1, 1)
}

var semaphoreLimit = regexp.MustCompile(`limit:[1-9]\d*`)

// indexesOf is derivedState without the semaphores' limits. If a key's requests have different
// ones, its lock has any of them, which only marks it as a semaphore.
func indexesOf(f *FSM) string { return semaphoreLimit.ReplaceAllString(derivedState(f), "semaphore") }

func randomRestoreStep(rng *rand.Rand, seq uint64, v *View) []Command {
	l := report([]string{"a", "b", "c", "ab", "bc"}[rng.IntN(5)], wire.Mode(rng.IntN(3)), 1+rng.Uint64N(12), 1+rng.Int64N(9))
	l.Cooldown = rng.Int64N(2)
	h, earlier, session := oldHandle(l.Fence), seq-rng.Uint64N(min(seq, 8)), 1+rng.Uint64N(4)/3
	ops := func(all ...wire.Op) Command { return Ops{Session: session, Ops: all} }
	request := requestOp(seq, wire.RequestOptions{Keys: slices.Clone(l.Keys), Mode: l.Mode, Limit: l.Limit, Weight: l.Weight, Cooldown: l.Cooldown})
	switch timers := v.Timers(); rng.IntN(18) {
	case 0:
		return []Command{ops(wire.Op{Kind: wire.OpForce, Seq: seq, Key: l.Keys[0]})}
	case 1, 2, 3, 4:
		kind := []wire.OpKind{wire.OpRelease, wire.OpAdopt, wire.OpAdopt, wire.OpReturn}[rng.IntN(4)]
		return []Command{ops(wire.Op{Kind: kind, Seq: seq, Options: &wire.RequestOptions{Handle: h}})}
	case 5, 6:
		request.Try = rng.IntN(2) == 0
		return []Command{ops(request)}
	case 7:
		return []Command{ops(request, wire.Op{Kind: wire.OpSetTimeLimit, Seq: earlier, Options: &wire.RequestOptions{Time: l.Left, Revision: seq}})}
	case 8:
		kind := []wire.OpKind{wire.OpExpire, wire.OpConfirm, wire.OpDowngrade}[rng.IntN(3)]
		return []Command{ops(request, wire.Op{Kind: kind, Seq: earlier})}
	case 9:
		return []Command{Extend{Handle: h, Time: 5}, ops(finish(seq), finish(earlier))}
	case 10:
		if len(timers) > 0 {
			due := timers[rng.IntN(len(timers))]
			due.Left = 0
			return []Command{UpdateTimers{Term: 1, Timers: []Timer{due}}, PassTime{Term: 1, Elapsed: 1}}
		}
	case 11:
		if seq > 60 {
			return []Command{Close{Session: session}}
		}
		l.Check = wire.NoHandle
	case 12, 13:
		l.Holder, l.Since = "web-1", 1234
	}
	return []Command{Restore{Locks: []wire.Restored{l}}, Merge{Locks: []wire.Restored{l}}, ops(finish(seq))}
}

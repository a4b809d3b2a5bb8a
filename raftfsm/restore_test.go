package raftfsm

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// inGracePeriod returns a new cluster with one session, and a function that applies commands to it.
func inGracePeriod() (*FSM, func(...Command) *Result) {
	f := New()
	apply := func(commands ...Command) *Result { return submit(f, f.View().Index()+1, commands...) }
	commands := openMachineEntry(1).Commands
	commands[0] = InitCluster{Cluster: id("C"), Expect: 1, Voters: 1, TTL: 10_000, GracePeriod: true}
	apply(commands...)
	return f, apply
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

func allOutlasting(f *FSM) []Outlasting {
	return f.View().Outlasting(math.MaxInt, func(string) bool { return false })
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
			for _, l := range allOutlasting(f) {
				l.Limit = min(l.Limit, 1) // the second holder's is raised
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
	if code, locks := result.Replies[1].Code, allOutlasting(f); code != wire.CodeStale || len(locks) > 0 {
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

// Whatever is reported, in any order and among other requests, the state stays valid, since the
// snapshot's loader rejects two holders of a key. The index also stays equal to a rebuilt one.
func TestRandomRestoresLeaveAValidState(t *testing.T) {
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 0))
		f, apply := inGracePeriod()
		for seq := uint64(1); seq <= 60; seq++ {
			apply(randomRestoreStep(rng, seq)...)
			if seq == 30 {
				apply(EndGracePeriod{Term: 1})
			}
			saved := snapshotOf(t, f.View())
			loaded, err := restoreOf(saved)
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, seq, err)
			}
			got, want := fmt.Sprint(f.m.outlasting.Len(), allOutlasting(f)), fmt.Sprint(loaded.m.outlasting.Len(), allOutlasting(loaded))
			if got != want {
				t.Fatalf("seed %d, step %d: the index has %s, want %s", seed, seq, got, want)
			}
			if c := f.View().Counters(); c.Releases+c.Expirations > c.Grants {
				t.Fatalf("seed %d, step %d: more grants have ended than were made: %+v", seed, seq, c)
			}
		}
	}
}

func randomRestoreStep(rng *rand.Rand, seq uint64) []Command {
	l := report([]string{"a", "b", "c", "ab", "bc"}[rng.IntN(5)], wire.Mode(rng.IntN(3)), 1+rng.Uint64N(12), 1+rng.Int64N(9))
	l.Cooldown = rng.Int64N(2)
	h, earlier := oldHandle(l.Fence), 1+rng.Uint64N(seq)
	ops := func(all ...wire.Op) Command { return Ops{Session: 1, Ops: all} }
	request := requestOp(seq, wire.RequestOptions{Keys: slices.Clone(l.Keys), Mode: l.Mode, Limit: l.Limit, Weight: l.Weight, Cooldown: l.Cooldown})
	switch rng.IntN(12) {
	case 0:
		return []Command{ops(wire.Op{Kind: wire.OpForce, Seq: seq, Key: l.Keys[0]})}
	case 1, 2:
		kind := []wire.OpKind{wire.OpRelease, wire.OpAdopt, wire.OpReturn}[rng.IntN(3)]
		return []Command{ops(wire.Op{Kind: kind, Seq: seq, Options: &wire.RequestOptions{Handle: h}})}
	case 3, 4:
		request.Try = rng.IntN(2) == 0
		return []Command{ops(request)}
	case 5:
		return []Command{ops(request, wire.Op{Kind: wire.OpSetTimeLimit, Seq: earlier, Options: &wire.RequestOptions{Time: l.Left, Revision: seq}})}
	case 6:
		return []Command{ops(request, wire.Op{Kind: wire.OpExpire, Seq: earlier})}
	case 7:
		return []Command{Extend{Handle: h, Time: 5}, ops(finish(seq), finish(earlier))}
	}
	return []Command{Restore{Locks: []wire.Restored{l}}, ops(finish(seq))}
}

package raftfsm

import (
	"slices"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func byHandleOp(kind wire.OpKind, seq uint64, h wire.Handle) wire.Op {
	return wire.Op{Kind: kind, Seq: seq, Options: &wire.RequestOptions{Handle: h}}
}

func confirmOp(seq uint64) wire.Op { return wire.Op{Kind: wire.OpConfirm, Seq: seq} }

// withGrant returns a cluster of three sessions in the given format. Request 1 of session 1 holds
// the keys j and k with a cooldown, and h is its handle.
func withGrant(format uint64, mode wire.Mode) (_ *FSM, apply func(...Command) *Result, h wire.Handle) {
	f, apply := inGracePeriodOf(format, 3)
	l := report("jk", mode, 1, 1)
	apply(EndGracePeriod{Term: 1}, opsOf(1, requestOp(1, wire.RequestOptions{Keys: l.Keys, Mode: mode, Limit: l.Limit, Weight: l.Weight, Cooldown: 50})))
	return f, apply, handleOf(f, 1, 1)
}

func TestEachAdopterGetsANewTokenAndTheSameHandle(t *testing.T) {
	for _, mode := range []wire.Mode{wire.Exclusive, wire.Shared, wire.Units} {
		f, apply, h := withGrant(Version, mode)
		res := apply(opsOf(2, byHandleOp(wire.OpAdopt, 2, h)), opsOf(3, byHandleOp(wire.OpAdopt, 3, h)), opsOf(1, confirmOp(1)))
		if first := outcomeOf(res, 2); first.Kind != wire.OutRevoked || first.Fence != h.Fence+1 {
			t.Errorf("mode %d: the first adopter got %+v, want the token %d and its revocation", mode, first, h.Fence+1)
		}
		f = mustRestore(t, snapshotOf(t, f.View()))
		if second := outcomeOf(submitIn(Version, f, opsOf(2, confirmOp(2))), 3); second.Kind != wire.OutAdopted || second.Fence != h.Fence+2 {
			t.Errorf("mode %d: the second adopter got %+v, want an adoption with the token %d", mode, second, h.Fence+2)
		}
		for _, key := range []string{"j", "k"} {
			if g, _ := f.View().Grant(key, 0); g.Fence != h.Fence+2 || f.View().CountHolders(key) != 1 {
				t.Errorf("mode %d: %q is held by %+v, want only the token %d", mode, key, g, h.Fence+2)
			}
		}

		forged := h
		forged.Proof[0]++
		res = submitIn(Version, f, Extend{Handle: h, Time: 5}, Extend{Handle: forged, Time: 5}, opsOf(1, byHandleOp(wire.OpRelease, 4, h)), opsOf(3, confirmOp(3)))
		if res.Replies[0].Code != wire.CodeInvalid || res.Replies[1].Code != wire.CodeNotHeld || outcomeOf(res, 4).Kind != wire.OutSettled {
			t.Errorf("mode %d: got %+v for Extend and %+v for the release, want CodeInvalid, CodeNotHeld and OutSettled", mode, res.Replies, outcomeOf(res, 4))
		}
	}
}

// The witness knows a lock by its ID, and must not drop it before it has stored the cooldown.
func TestAnAdoptedLockAndItsCooldownKeepTheirID(t *testing.T) {
	f, apply, h := withGrant(Version, wire.Exclusive)
	for _, commands := range [][]Command{{opsOf(2, byHandleOp(wire.OpAdopt, 2, h)), opsOf(1, confirmOp(1))}, {Close{Session: 2}}} {
		res := apply(commands...)
		if locks := persistentLocks(mustRestore(t, snapshotOf(t, f.View()))); len(locks) != 1 || locks[0].Fence != h.Fence || !slices.Equal(res.Persistent, []uint64{h.Fence}) {
			t.Errorf("after %+v, got %+v and the IDs %v, want only the ID %d", commands, locks, res.Persistent, h.Fence)
		}
	}
	if o := outcomeOf(apply(opsOf(3, byHandleOp(wire.OpAdopt, 3, h))), 3); o.Code != wire.CodeNotHeld {
		t.Errorf("adopting the cooldown: got %+v, want CodeNotHeld", o)
	}
}

// A stored log of format 4 must replay to the state that it had.
func TestAnAdopterKeepsTheTokenInFormat4(t *testing.T) {
	f, apply, h := withGrant(RestoreVersion, wire.Exclusive)
	if o := outcomeOf(apply(opsOf(2, byHandleOp(wire.OpAdopt, 2, h)), opsOf(1, confirmOp(1))), 2); o.Kind != wire.OutAdopted || o.Fence != h.Fence {
		t.Errorf("got %+v, want an adoption with the token %d", o, h.Fence)
	}
	if o := outcomeOf(submitIn(Version, f, opsOf(3, byHandleOp(wire.OpAdopt, 3, h)), opsOf(2, confirmOp(2))), 3); o.Kind != wire.OutAdopted || o.Fence != h.Fence+1 {
		t.Errorf("in the next format, got %+v, want an adoption with the token %d", o, h.Fence+1)
	}
}

func TestWatchersSeeTheTokenOfAnAdoptedStandInEnd(t *testing.T) {
	f, apply := inGracePeriod()
	l := report("k", wire.Exclusive, 7, 90)
	l.Holder = "web-1"
	apply(restoring(l), EndGracePeriod{Term: 1})
	old, _ := f.View().Grant("k", 0)
	f.Watch(true)
	events := apply(opsOf(1, adoptOp(1, 7))).Events
	g, _ := f.View().Grant("k", 0)
	if want := []Event{{evReleased, "k", "", old.Fence}, {evGranted, "k", g.Member, g.Fence}, {evMoved, "k", g.Member, g.Fence}}; !slices.Equal(events, want) {
		t.Errorf("got the events %+v, want %+v", events, want)
	}
	if d := f.View().Describe(g); g.Where != "" || d.Process != g.Member || d.IsRestored {
		t.Errorf("got %+v, want no mention of the earlier cluster", g)
	}
}

// An entry only revokes so many grants, and a new token would let a grant escape the rest.
func TestAWaitingAdoptionDoesNotOvertakeAForceUnlock(t *testing.T) {
	f, apply := inGracePeriodOf(Version, 3)
	apply(EndGracePeriod{Term: 1})
	const last = maxCleanup + 1
	for seq := uint64(1); seq <= last; seq++ {
		apply(opsOf(1, requestOp(seq, wire.RequestOptions{Keys: []string{"k"}, Mode: wire.Shared})))
	}
	apply(opsOf(2, byHandleOp(wire.OpAdopt, last+1, handleOf(f, 1, last))))
	adopt := outcomeOf(apply(opsOf(3, forceOp(last+2, "k")), opsOf(1, confirmOp(last))), last+1)
	mustRestore(t, snapshotOf(t, f.View()))
	apply(Close{Session: 1}) // leaves some of its cleanup to the next entry
	force := outcomeOf(apply(Noop{}), last+2)
	if holders := f.View().CountHolders("k"); adopt.Code != wire.CodeNotHeld || force.Kind != wire.OutSettled || holders > 0 {
		t.Errorf("got %+v for the adoption, %+v for the force-unlock and %d holders, want CodeNotHeld, OutSettled and none", adopt, force, holders)
	}
}

func TestAnAdoptionFailsIfNoTokenIsLeftForIt(t *testing.T) {
	f, apply, h := withGrant(Version, wire.Exclusive)
	apply(opsOf(1, wire.Op{Kind: wire.OpSetTimeLimit, Seq: 1, Options: &wire.RequestOptions{Time: 70, Revision: 1}}), opsOf(2, byHandleOp(wire.OpAdopt, 2, h)))
	f.m.fence = MaxFence
	adopt := outcomeOf(apply(opsOf(1, confirmOp(1))), 2)
	if g, _ := mustRestore(t, snapshotOf(t, f.View())).View().Grant("k", 0); adopt.Code != wire.CodeNotHeld || g.Fence != h.Fence || !g.Detached {
		t.Errorf("got %+v and the holder %+v, want CodeNotHeld and the detached lock", adopt, g)
	}
}

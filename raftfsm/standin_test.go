package raftfsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

// This file tests what StandInVersion has added.

func opsOf(session uint64, all ...wire.Op) Command { return Ops{Session: session, Ops: all} }
func restoring(locks ...wire.Restored) Command     { return Restore{Locks: locks} }
func merging(locks ...wire.Restored) Command       { return Merge{Locks: locks} }
func forceOp(seq uint64, key string) wire.Op       { return wire.Op{Kind: wire.OpForce, Seq: seq, Key: key} }

func reportCooldown(keys string, mode wire.Mode, fence uint64, left int64) wire.Restored {
	l := report(keys, mode, fence, left)
	l.Check = wire.NoHandle
	return l
}

// outcomeOf returns the last outcome that res has for the request seq, or zero.
func outcomeOf(res *Result, seq uint64) (last wire.Outcome) {
	for _, o := range res.Outcomes {
		if o.Seq == seq {
			last = o.Outcome
		}
	}
	return last
}

func TestARestoredCooldownIsACooldown(t *testing.T) {
	for _, mode := range []wire.Mode{wire.Exclusive, wire.Shared, wire.Units} {
		f, apply := inGracePeriod()
		l := reportCooldown("jk", mode, 7, 50)
		apply(restoring(l, reportCooldown("jk", mode, 7, 90), l), EndGracePeriod{Term: 1})
		waiter := requestOp(2, wire.RequestOptions{Keys: []string{"k"}})
		if mode == wire.Units {
			waiter.Options.Mode, waiter.Options.Limit, waiter.Options.Weight = mode, 1, 1
		}
		res := apply(opsOf(1, forceOp(1, "k"), waiter))
		if force, lock := outcomeOf(res, 1), outcomeOf(res, 2); force.Code != wire.CodeNotHeld || lock.Kind == wire.OutGranted {
			t.Errorf("mode %d: a force-unlock got %+v and a request %+v, want CodeNotHeld and no grant", mode, force, lock)
		}

		f = mustRestore(t, snapshotOf(t, f.View()))
		if left, c := f.View().CooldownLeft("k"), f.View().Counters(); left != 90 || c.Holders != 0 || c.Grants != 0 {
			t.Errorf("mode %d: got a cooldown of %d ms and %+v, want the longest report's 90 ms and no grant", mode, left, c)
		}
		expireTimers(f, f.View().Index()+1, 1)
		if g, _ := f.View().Grant("k", 0); g.Seq != 2 || f.View().HasStandIn(7) || len(persistentLocks(f)) > 0 {
			t.Errorf("mode %d: after the expiry, got\n%swant only the waiter's grant", mode, dump(f.View()))
		}
	}
}

func TestAStandInKeepsItsHolderAndStart(t *testing.T) {
	f, apply := inGracePeriod()
	l := report("k", wire.Exclusive, 7, 10)
	l.Holder, l.Since = "web-1", 1234
	apply(restoring(l, report("k", wire.Exclusive, 7, 90))) // the longer report has no description
	l.Left = 90
	for name, v := range map[string]*View{"applied": f.View(), "loaded": mustRestore(t, snapshotOf(t, f.View())).View()} {
		if g, _ := v.Grant("k", 0); v.Describe(g).Process != "web-1" || g.Since != 1234 || g.Where != "an earlier cluster, by web-1" {
			t.Errorf("%s: Grant() = %+v, want web-1 since 1234", name, g)
		}
		if got, _ := v.PersistentLock(7); !reflect.DeepEqual(got.Restored, l) {
			t.Errorf("%s: PersistentLock() = %+v, want %+v", name, got, l)
		}
	}
}

// A stored log of format 4 must replay to the state that it had.
func TestFormat4HasNoneOfTheAdditions(t *testing.T) {
	f, apply := inGracePeriodOf(RestoreVersion, 1)
	l := report("k", wire.Exclusive, 7, 90)
	l.Holder, l.Since, l.Cooldown = "web-1", 1234, 50
	apply(restoring(l, reportCooldown("c", wire.Exclusive, 8, 90)), EndGracePeriod{Term: 1})
	if g, _ := f.View().Grant("k", 0); f.View().Describe(g).Process != "" || g.Since != 2000 {
		t.Errorf("got %+v, want no holder and the entry's time", g)
	}
	res := apply(merging(report("m", wire.Exclusive, 9, 90)), opsOf(1, adoptOp(1, 7), forceOp(2, "c"), forceOp(3, "k")))
	if merge, adopt := res.Replies[0].Code, outcomeOf(res, 1).Code; merge != wire.CodeInvalid || adopt != wire.CodeNotHeld {
		t.Errorf("got the codes %d for Merge and %d for an adoption, want CodeInvalid and CodeNotHeld", merge, adopt)
	}
	if locks := persistentLocks(f); len(locks) != 1 || locks[0].Left != 50 || f.View().HasStandIn(7) {
		t.Errorf("after force-unlocks, got %+v, want only a cooldown of 50 ms that is no stand-in", locks)
	}
}

func TestAnAdoptedStandInGetsNewTokensAndKeepsItsHandle(t *testing.T) {
	for _, mode := range []wire.Mode{wire.Exclusive, wire.Shared, wire.Units} {
		f, apply := inGracePeriodOf(Version, 2)
		if o := outcomeOf(apply(restoring(report("jk", mode, 7, 90)), opsOf(1, adoptOp(1, 7))), 1); o.Code != wire.CodeNotHeld {
			t.Errorf("mode %d: in the grace period, got %+v, want CodeNotHeld", mode, o)
		}
		other := outcomeOf(apply(EndGracePeriod{Term: 1}, opsOf(1, acquire(2, "other"))), 2)
		first := outcomeOf(apply(opsOf(1, adoptOp(3, 7))), 3)
		if first.Kind != wire.OutAdopted || first.Fence != other.Fence+1 {
			t.Errorf("mode %d: got %+v, want an adoption with the token %d", mode, first, other.Fence+1)
		}
		second := outcomeOf(apply(opsOf(2, adoptOp(4, 7)), opsOf(1, wire.Op{Kind: wire.OpConfirm, Seq: 3})), 4)
		if second.Kind != wire.OutAdopted || second.Fence != first.Fence+1 {
			t.Errorf("mode %d: the second adopter got %+v, want an adoption with the token %d", mode, second, first.Fence+1)
		}

		apply(opsOf(2, wire.Op{Kind: wire.OpSetTimeLimit, Seq: 4, Options: &wire.RequestOptions{Time: 70, Revision: 1}}), Close{Session: 2})
		f = mustRestore(t, snapshotOf(t, f.View()))
		if l, _ := f.View().PersistentLock(7); l.Check != oldHandle(7).Check() || l.Left != 70 {
			t.Errorf("mode %d: PersistentLock() = %+v, want the original handle and 70 ms", mode, l)
		}
		submitIn(Version, f, opsOf(1, wire.Op{Kind: wire.OpRelease, Seq: 5, Options: &wire.RequestOptions{Handle: oldHandle(7)}}))
		if c := f.View().Counters(); c.Holders != 1 || c.Grants != 2 || c.Releases != 1 {
			t.Errorf("mode %d: after a release by the handle, got %+v, want 1 holder, 2 grants and 1 release", mode, c)
		}
	}
}

// An entry only revokes so many grants, and a new token would let the stand-in escape the rest.
func TestAnAdoptionDoesNotOvertakeAForceUnlock(t *testing.T) {
	f, apply := inGracePeriod()
	for fence := uint64(1); fence <= maxCleanup+1; fence++ {
		apply(restoring(report("k", wire.Shared, fence, 90)))
	}
	res := apply(EndGracePeriod{Term: 1}, opsOf(1, forceOp(1, "k"), adoptOp(2, maxCleanup+1)))
	force := outcomeOf(apply(Noop{}), 1)
	if adopt, holders := outcomeOf(res, 2), f.View().CountHolders("k"); adopt.Code != wire.CodeNotHeld || force.Kind == 0 || holders > 0 {
		t.Errorf("got %+v for the adoption, %+v for the force-unlock and %d holders, want CodeNotHeld, an answer and none", adopt, force, holders)
	}
}

func TestTheCooldownOfAStandInKeepsItsID(t *testing.T) {
	for name, end := range map[string]Command{
		"force-unlocked": opsOf(1, forceOp(1, "k")),
		"expired":        UpdateTimers{Term: 1, Timers: []Timer{{Key: "k", Fence: 1001, Armed: 2}}},
		"adopted":        opsOf(1, adoptOp(1, 7), wire.Op{Kind: wire.OpExpire, Seq: 1}),
	} {
		f, apply := inGracePeriod()
		l := report("k", wire.Exclusive, 7, 90)
		l.Cooldown = 50
		apply(restoring(l), EndGracePeriod{Term: 1})
		res := apply(end, Extend{Handle: oldHandle(7), Time: 5})
		got, _ := mustRestore(t, snapshotOf(t, f.View())).View().PersistentLock(7)
		if !got.IsCooldown() || got.Lasts() != 50 || !slices.Equal(res.Persistent, []uint64{7}) || res.Replies[1].Code != wire.CodeNotHeld {
			t.Errorf("%s: got %+v, the IDs %v and %+v for Extend, want a cooldown of 50 ms with the ID 7, and CodeNotHeld", name, got, res.Persistent, res.Replies[1])
		}
	}
}

// No View is taken between these entries, so the requests change in place.
func TestAResultListsThePersistentLocksThatChange(t *testing.T) {
	f, apply := inGracePeriod()
	apply(EndGracePeriod{Term: 1})
	for _, c := range []struct {
		name    string
		command Command
		want    []uint64
	}{
		{"a plain lock", opsOf(1, acquire(1, "k")), nil},
		{"a waiter with a cooldown", opsOf(1, requestOp(2, wire.RequestOptions{Keys: []string{"k"}, Cooldown: 50})), nil},
		{"its grant", opsOf(1, finish(1)), []uint64{1002}},
		{"a downgrade", opsOf(1, wire.Op{Kind: wire.OpDowngrade, Seq: 2}), []uint64{1002}},
		{"an expiry", opsOf(1, wire.Op{Kind: wire.OpSetTimeLimit, Seq: 2, Options: &wire.RequestOptions{Time: 9, Revision: 1}}), []uint64{1002}},
		{"time", PassTime{Term: 1, Elapsed: 1}, nil},
		{"an unlock", opsOf(1, finish(2)), []uint64{1002}},
		{"a job's record", opsOf(1, requestOp(3, wire.RequestOptions{Keys: []string{wire.RecordPrefix + "k"}, Cooldown: 50})), nil},
	} {
		if got := apply(c.command).Persistent; !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
	if got := persistentLocks(f); len(got) > 0 {
		t.Errorf("got %+v, want no persistent lock", got)
	}
}

// holdersOf describes the holders of the keys j and k, by their mode and their ID or request.
func holdersOf(f *FSM) string {
	var all []string
	for _, key := range []string{"j", "k"} {
		if l := f.m.lock(key); l != nil {
			f.m.eachHolder(l, func(h *request) bool {
				who := fmt.Sprint("request ", h.seq)
				if h.isStandIn() {
					who = fmt.Sprint("lock ", h.id())
				}
				all = append(all, fmt.Sprint(key, ": ", []string{"", "shared ", "unit "}[h.mode], who))
				return true
			})
		}
	}
	return strings.Join(all, ", ")
}

func TestMerge(t *testing.T) {
	const exclusive, shared, units = wire.Exclusive, wire.Shared, wire.Units
	ask := func(seq uint64, keys string, mode wire.Mode) Command {
		l := report(keys, mode, 1, 1)
		return opsOf(1, requestOp(seq, wire.RequestOptions{Keys: l.Keys, Mode: mode, Limit: l.Limit, Weight: l.Weight}))
	}
	older, later := merging(report("k", exclusive, 7, 90)), report("k", exclusive, 8, 10)
	for name, c := range map[string]struct {
		before []Command
		lock   wire.Restored
		want   string
		then   string // once the stand-ins have expired
	}{
		"a free key":                  {nil, later, "k: lock 8", ""},
		"a holder stays":              {[]Command{ask(1, "k", exclusive)}, report("k", exclusive, 1<<52, 90), "k: request 1", "k: request 1"},
		"a holder of one of its keys": {[]Command{ask(1, "k", exclusive)}, report("jk", exclusive, 8, 90), "k: request 1", "k: request 1"},
		"a writer joins the readers":  {[]Command{ask(1, "k", shared)}, later, "k: shared request 1, k: shared lock 8", "k: shared request 1"},
		"a waiter goes on waiting": {
			[]Command{ask(1, "k", shared), ask(2, "k", exclusive), opsOf(1, finish(1))}, report("k", shared, 8, 90), "k: shared lock 8", "k: request 2",
		},
		"so does a waiter for several keys": {
			[]Command{ask(1, "j", exclusive), ask(2, "jk", exclusive), opsOf(1, finish(1))}, later, "k: lock 8", "j: request 2, k: request 2",
		},
		"a full semaphore takes it": {
			[]Command{ask(1, "k", units), ask(2, "k", units)}, report("k", units, 8, 90), "k: unit request 1, k: unit lock 8", "k: unit request 1",
		},
		"a semaphore takes no lock":   {[]Command{ask(1, "k", units)}, later, "k: unit request 1", "k: unit request 1"},
		"an older stand-in goes":      {[]Command{older}, later, "k: lock 8", ""},
		"a later one stays":           {[]Command{merging(later)}, report("k", exclusive, 7, 90), "k: lock 8", ""},
		"an extended one stays":       {[]Command{older, Extend{Handle: oldHandle(7), Time: 5}}, later, "k: lock 7", ""},
		"even if it's reported again": {[]Command{older, Extend{Handle: oldHandle(7), Time: 5}, older}, later, "k: lock 7", ""},
		"an adopted one stays":        {[]Command{older, opsOf(1, adoptOp(1, 7))}, later, "k: lock 7", "k: lock 7"},
		"and isn't replaced":          {[]Command{older, opsOf(1, adoptOp(1, 7))}, report("k", exclusive, 7, 1<<20), "k: lock 7", "k: lock 7"},
	} {
		f, apply := inGracePeriod()
		apply(EndGracePeriod{Term: 1})
		if res := apply(append(c.before, merging(c.lock))...); res.Replies[len(c.before)].Code != wire.CodeOK || holdersOf(f) != c.want {
			t.Errorf("%s: got %+v and the holders %q, want CodeOK and %q", name, res.Replies[len(c.before)], holdersOf(f), c.want)
		}
		f = mustRestore(t, snapshotOf(t, f.View()))
		if expireTimers(f, f.View().Index()+1, 1); holdersOf(f) != c.then {
			t.Errorf("%s: after the expiry, got the holders %q, want %q", name, holdersOf(f), c.then)
		}
	}
}

func TestMergeProlongsAnExtendedStandIn(t *testing.T) {
	f, apply := inGracePeriod()
	l := report("k", wire.Exclusive, 7, 10)
	l.Cooldown = 20
	apply(restoring(l), EndGracePeriod{Term: 1}, Extend{Handle: oldHandle(7), Time: 30})
	// The other cluster saw it expire.
	res := apply(merging(reportCooldown("k", wire.Exclusive, 7, 90)))
	if got, _ := f.View().PersistentLock(7); got.Check != l.Check || got.Lasts() != 90 || len(res.Armed) != 1 || res.Armed[0].Left != 70 {
		t.Errorf("got %+v and the timers %+v, want the same handle, and 70 ms before its cooldown", got, res.Armed)
	}
}

func TestMergeNeedsARunningCluster(t *testing.T) {
	ended, apply := inGracePeriod()
	apply(Retire{Term: 1})
	for name, f := range map[string]*FSM{"before its start": New(), "after its end": ended} {
		if got := submitIn(Version, f, merging(report("k", wire.Exclusive, 7, 90))).Replies[0].Code; got != wire.CodeStale {
			t.Errorf("%s: got code %d, want CodeStale", name, got)
		}
	}
}

func TestAStandInKeepsItsValueFromValueVersionOn(t *testing.T) {
	for version, want := range map[uint64]string{StandInVersion: "", ValueVersion: "export 7"} {
		f := fullState(t)
		f.m.format = version
		first, longer := report("V", wire.Exclusive, 2, 5000), report("V", wire.Exclusive, 2, 9000)
		first.Value = []byte("export 7")
		submitIn(version, f, Merge{Locks: []wire.Restored{first, longer}})
		if got, _ := f.View().PersistentLock(2); string(got.Value) != want || got.Left != longer.Left {
			t.Errorf("format %d: got %+v, want the longer report with the value %q", version, got, want)
		}
	}
}

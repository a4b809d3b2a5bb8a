package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

// These tests check the documented behavior of each kind of lock in a whole cluster. Concurrency,
// faults and ordering are tested in raftfsm, internal/session and internal/node.

// mustLockAs is mustLock with options. The test of Caller expects this file as the call site.
func mustLockAs(t testing.TB, ctx context.Context, l distlock.Locker, key string, opts ...distlock.LockOption) *distlock.Lock {
	t.Helper()
	lock, err := l.Lock(ctx, key, opts...)
	if err != nil {
		t.Fatalf("lock %q: %v", key, err)
	}
	return lock
}

// waiting calls lock in a goroutine and returns once the request is queued. The channel delivers
// the lock or the error.
func waiting(t testing.TB, ctx context.Context, c *distlock.Cluster, key string, lock func() (*distlock.Lock, error)) <-chan any {
	t.Helper()
	before := waiters(t, ctx, c, key)
	got := make(chan any, 1)
	go func() { // ends with ctx
		l, err := lock()
		if err != nil {
			got <- err
			return
		}
		got <- l
	}()
	eventually(t, ctx, "it waits for "+key, func() bool { return waiters(t, ctx, c, key) == before+1 })
	return got
}

func waiters(t testing.TB, ctx context.Context, c *distlock.Cluster, key string) int {
	t.Helper()
	info, _ := lockInfoOf(t, ctx, c, key)
	return len(info.Waiters)
}

func lockInfoOf(t testing.TB, ctx context.Context, c *distlock.Cluster, key string) (distlock.LockInfo, bool) {
	t.Helper()
	all, err := c.Locks(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range all {
		if info.Key == key {
			return info, true
		}
	}
	return distlock.LockInfo{}, false
}

func granted(t testing.TB, ctx context.Context, got <-chan any) *distlock.Lock {
	t.Helper()
	select {
	case v := <-got:
		l, ok := v.(*distlock.Lock)
		if !ok {
			t.Fatalf("got %v, want a lock", v)
		}
		return l
	case <-ctx.Done():
		t.Fatal("not granted in time")
	}
	return nil
}

func stillWaits(t testing.TB, got <-chan any) {
	t.Helper()
	select {
	case v := <-got:
		t.Errorf("the request should wait, but returned %v", v)
	default:
	}
}

func TestShared(t *testing.T) { virtual(t, testShared) }

func testShared(t *testing.T) {
	ctx, a, b := pair(t)
	one, two := mustLockAs(t, ctx, a, "k", distlock.Shared()), mustLockAs(t, ctx, b, "k", distlock.Shared())
	if one.Fence() >= two.Fence() {
		t.Errorf("fences %d, %d: each has its own, and they rise", one.Fence(), two.Fence())
	}
	info, _ := lockInfoOf(t, ctx, a, "k")
	if info.Mode != distlock.SharedMode || len(info.Holders) != 2 || info.Limit != 0 {
		t.Errorf("got %+v, want SharedMode with 2 holders and no limit", info)
	}
	wantHeld(t, ctx, b, one)
	wantHeld(t, ctx, a, two)
	writer := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return a.Lock(ctx, "k") })
	// A later reader must not starve the waiting writer.
	late := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return b.Lock(ctx, "k", distlock.Shared()) })
	if _, err := b.TryLock(ctx, "k", distlock.Shared()); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("TryLock while others wait: %v", err)
	}
	mustUnlock(t, ctx, one)
	stillWaits(t, writer)
	mustUnlock(t, ctx, two)
	w := granted(t, ctx, writer)
	stillWaits(t, late)
	mustUnlock(t, ctx, w)
	mustUnlock(t, ctx, granted(t, ctx, late))
}

func TestDowngrade(t *testing.T) { virtual(t, testDowngrade) }

func testDowngrade(t *testing.T) {
	ctx, a, b := pair(t)
	l := mustLock(t, ctx, a, "k")
	reader := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return b.Lock(ctx, "k", distlock.Shared()) })
	fence := l.Fence()
	for range 2 { // downgrading a shared lock succeeds too
		if err := l.Downgrade(ctx); err != nil {
			t.Fatal(err)
		}
	}
	r := granted(t, ctx, reader)
	if l.Fence() != fence {
		t.Errorf("fence %d before, %d after", fence, l.Fence())
	}
	wantHeld(t, ctx, b, l)
	if _, err := b.TryLock(ctx, "k"); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("got error %v, want ErrHeld", err)
	}
	mustUnlock(t, ctx, l)
	mustUnlock(t, ctx, r)
	err := l.Downgrade(ctx)
	fixture.WantError(t, "Downgrade", err, distlock.ErrNotHeld)
	fixture.WantError(t, "Downgrade", err, distlock.ErrUnlocked)
	s := mustLockAs(t, ctx, a, "s", distlock.Limit(2))
	fixture.WantError(t, "Downgrade of a semaphore", s.Downgrade(ctx), distlock.ErrInvalid)
}

func TestSemaphore(t *testing.T) { virtual(t, testSemaphore) }

func testSemaphore(t *testing.T) {
	ctx, a, b := pair(t)
	one, two := mustLockAs(t, ctx, a, "k", distlock.Limit(3)), mustLockAs(t, ctx, b, "k", distlock.Limit(3), distlock.Weight(2))
	info, _ := lockInfoOf(t, ctx, a, "k")
	if info.Mode != distlock.LimitMode || info.Limit != 3 || len(info.Holders) != 2 || info.Holders[0].Weight != 1 || info.Holders[1].Weight != 2 {
		t.Errorf("got %+v, want LimitMode with limit 3 and holders of weight 1 and 2", info)
	}
	if one.Fence() >= two.Fence() {
		t.Errorf("fences %d, %d", one.Fence(), two.Fence())
	}
	heavy := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return a.Lock(ctx, "k", distlock.Limit(3), distlock.Weight(3)) })
	light := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return b.Lock(ctx, "k", distlock.Limit(3)) })
	mustUnlock(t, ctx, one)
	stillWaits(t, light) // a unit is free, but the heavy request is ahead
	mustUnlock(t, ctx, two)
	h := granted(t, ctx, heavy)
	stillWaits(t, light)
	mustUnlock(t, ctx, h)
	mustUnlock(t, ctx, granted(t, ctx, light))
}

func TestKindsDoNotMix(t *testing.T) { virtual(t, testKindsDoNotMix) }

func testKindsDoNotMix(t *testing.T) {
	ctx, a, b := pair(t)
	s := mustLockAs(t, ctx, a, "k", distlock.Limit(2))
	for name, opts := range map[string][]distlock.LockOption{"exclusive": nil, "shared": {distlock.Shared()}} {
		_, err := b.Lock(ctx, "k", opts...)
		fixture.WantError(t, name, err, distlock.ErrInvalid, `"k"`, "in use as a semaphore")
		_, err = b.TryLock(ctx, "k", opts...)
		fixture.WantError(t, name, err, distlock.ErrInvalid)
	}
	_, err := b.LockAll(ctx, []string{"free", "k"})
	fixture.WantError(t, "LockAll", err, distlock.ErrInvalid, `"k"`)
	mustUnlock(t, ctx, s)
	l := mustLockAs(t, ctx, b, "k", distlock.Shared()) // a free key accepts any kind
	_, err = a.Lock(ctx, "k", distlock.Limit(2))
	fixture.WantError(t, "limit", err, distlock.ErrInvalid, `"k"`, "lock")
	mustUnlock(t, ctx, l)
	mustUnlock(t, ctx, mustLockAs(t, ctx, a, "k", distlock.Limit(5)))
}

func TestLockAll(t *testing.T) { virtual(t, testLockAll) }

func testLockAll(t *testing.T) {
	ctx, a, b := pair(t)
	l, err := a.LockAll(ctx, []string{"z", "x", "z", "y"})
	if err != nil {
		t.Fatal(err)
	}
	if l.Key() != "z" || !slices.Equal(l.Keys(), []string{"z", "x", "y"}) {
		t.Errorf("Key %q, Keys %q", l.Key(), l.Keys())
	}
	for _, key := range l.Keys() {
		info, _ := lockInfoOf(t, ctx, b, key)
		if len(info.Holders) != 1 || info.Holders[0].Fence != l.Fence() {
			t.Errorf("%q: %+v, want one fence for all, %d", key, info, l.Fence())
		}
		if err := b.CheckFence(ctx, key, l.Fence()); err != nil {
			t.Error(err)
		}
	}
	both := waiting(t, ctx, a, "y", func() (*distlock.Lock, error) { return b.LockAll(ctx, []string{"y", "w"}) })
	mustUnlock(t, ctx, mustLock(t, ctx, b, "w"))    // a waiting LockAll holds none of its keys
	if err := b.ForceUnlock(ctx, "x"); err != nil { // forcing one key ends the whole grant
		t.Fatal(err)
	}
	wantDone(t, l, distlock.ErrForced)
	second := granted(t, ctx, both)
	mustUnlock(t, ctx, second)
	for _, c := range []struct {
		keys []string
		is   error
	}{{nil, distlock.ErrInvalid}, {[]string{"a", ""}, distlock.ErrInvalid}, {make([]string, 65), distlock.ErrInvalid}, {manyKeys(65), distlock.ErrLimit}} {
		_, err := a.LockAll(ctx, c.keys)
		fixture.WantError(t, fmt.Sprintf("%d keys", len(c.keys)), err, c.is)
	}
	most, err := a.LockAll(ctx, append(manyKeys(64), manyKeys(64)...)) // duplicates count once
	if err != nil {
		t.Fatal(err)
	}
	mustUnlock(t, ctx, most)
}

func manyKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("many-", i))
	}
	return keys
}

// A waiting LockAll does not hold back other requests for its free keys.
func TestLockAllHoldsNothingWhileItWaits(t *testing.T) {
	virtual(t, testLockAllHoldsNothingWhileItWaits)
}

func testLockAllHoldsNothingWhileItWaits(t *testing.T) {
	ctx, a, b := pair(t)
	first := mustLock(t, ctx, a, "one")
	both := waiting(t, ctx, a, "one", func() (*distlock.Lock, error) { return b.LockAll(ctx, []string{"one", "two"}) })
	second := mustLock(t, ctx, a, "two")
	stillWaits(t, both)
	mustUnlock(t, ctx, first)
	mustUnlock(t, ctx, second)
	mustUnlock(t, ctx, granted(t, ctx, both))
}

// Another process can release a detached lock at once after the process that took it has crashed.
func TestDetachedReleasedElsewhere(t *testing.T) { virtual(t, testDetachedReleasedElsewhere) }

func testDetachedReleasedElsewhere(t *testing.T) {
	ms := newMembersIn(t, 4, withLongLocks, func(_ int, c *distlock.Config) { c.SessionTTL = 2 * fixture.MinSessionTTL })
	ctx := testContext(t, 60*time.Second)
	taker := (ms.leader(ctx) + 1) % 4
	a, b := ms.all[taker], ms.all[(taker+1)%4]
	l := mustLockAs(t, ctx, a, "k", distlock.Detached(time.Hour), distlock.Value([]byte("order 7")))
	h := l.Handle()
	info, _ := lockInfoOf(t, ctx, b, "k")
	if len(info.Holders) != 1 || !info.Holders[0].Detached || info.Holders[0].Member != "" || string(info.Holders[0].Value) != "order 7" {
		t.Errorf("got %+v, want one detached holder with no member and the value \"order 7\"", info)
	}
	ms.crash(taker)
	wantDone(t, l, distlock.ErrClosed)
	if err := b.CheckFence(ctx, "k", l.Fence()); err != nil {
		t.Errorf("CheckFence after the first holder has stopped: %v", err)
	}
	next := waiting(t, ctx, b, "k", func() (*distlock.Lock, error) { return b.Lock(ctx, "k") })
	if err := b.Release(ctx, h); err != nil {
		t.Fatal(err)
	}
	n := granted(t, ctx, next)
	if n.Fence() <= l.Fence() {
		t.Errorf("fence %d after %d", n.Fence(), l.Fence())
	}
	fixture.WantError(t, "a handle whose grant is gone", b.Release(ctx, h), distlock.ErrNotHeld)
	_, err := b.Adopt(ctx, h)
	fixture.WantError(t, "a handle whose grant is gone", err, distlock.ErrNotHeld)
	mustUnlock(t, ctx, n)
}

// Leave closes the Done of a detached lock without waiting for it. The handle stays valid.
func TestDetachedOutlivesLeave(t *testing.T) { virtual(t, testDetachedOutlivesLeave) }

func testDetachedOutlivesLeave(t *testing.T) {
	ms := newMembersIn(t, 4, withLongLocks)
	ctx := testContext(t, 60*time.Second)
	leaver := (ms.leader(ctx) + 1) % 4
	a, b := ms.all[leaver], ms.all[(leaver+1)%4]
	l := mustLockAs(t, ctx, a, "k", distlock.Detached(time.Hour))
	if err := a.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	wantDone(t, l, distlock.ErrClosed)
	got, err := b.Adopt(ctx, l.Handle())
	if err != nil {
		t.Fatal(err)
	}
	if got.Fence() <= l.Fence() || got.Key() != "k" || got.Handle() != l.Handle() {
		t.Errorf("adopted %q with fence %d, handle %q; it was %d, %q", got.Key(), got.Fence(), got.Handle(), l.Fence(), l.Handle())
	}
	info, _ := lockInfoOf(t, ctx, b, "k")
	if len(info.Holders) != 1 || info.Holders[0].Detached || info.Holders[0].Member != b.Status().Name {
		t.Errorf("%+v: a detached lock becomes an ordinary one", info)
	}
	mustUnlock(t, ctx, got)
}

func TestAdopt(t *testing.T) { virtual(t, testAdopt) }

func testAdopt(t *testing.T) {
	ctx, a, b := pair(t, oneVoter)
	events, err := b.Watch(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	l := mustLockAs(t, ctx, a, "k", distlock.TTL(time.Hour))
	got, err := b.Adopt(ctx, l.Handle())
	if err != nil {
		t.Fatal(err)
	}
	wantDone(t, l, distlock.ErrMoved)
	if got.Fence() <= l.Fence() {
		t.Errorf("fence %d, want one above %d", got.Fence(), l.Fence())
	}
	fixture.WantError(t, "CheckFence of the previous holder", a.CheckFence(ctx, "k", l.Fence()), distlock.ErrStaleFence)
	wantHeld(t, ctx, a, got)
	err = l.Unlock(ctx)
	fixture.WantError(t, "Unlock of what was moved", err, distlock.ErrNotHeld)
	fixture.WantError(t, "Unlock of what was moved", err, distlock.ErrMoved)
	wantHeld(t, ctx, a, got)
	again, err := b.Adopt(ctx, l.Handle()) // in the same process, with the first handle
	if err != nil {
		t.Fatal(err)
	}
	wantDone(t, got, distlock.ErrMoved)
	if err := a.Release(ctx, got.Handle()); err != nil {
		t.Fatal(err)
	}
	wantDone(t, again, distlock.ErrUnlocked)
	err = again.Unlock(ctx)
	fixture.WantError(t, "Unlock of what was released elsewhere", err, distlock.ErrNotHeld)
	fixture.WantError(t, "Unlock of what was released elsewhere", err, distlock.ErrUnlocked)
	adoption := []distlock.EventType{distlock.EventReleased, distlock.EventGranted, distlock.EventMoved}
	want := slices.Concat([]distlock.EventType{distlock.EventGranted}, adoption, adoption, []distlock.EventType{distlock.EventReleased})
	if got := types(t, ctx, events, len(want)); !slices.Equal(got, want) {
		t.Errorf("events %q", got)
	}
}

func TestHandlesCannotBeForged(t *testing.T) { virtual(t, testHandlesCannotBeForged) }

func testHandlesCannotBeForged(t *testing.T) {
	ctx, a, b := pair(t)
	l := mustLock(t, ctx, a, "k")
	h := []byte(l.Handle())
	// The last character has unused bits, so its neighbor is changed too.
	for i := len(h) - 1; i > 8; i -= 5 {
		forged := slices.Clone(h)
		if forged[i]++; i == len(h)-1 {
			forged[i-1]++
		}
		if err := b.Release(ctx, distlock.Handle(forged)); !errors.Is(err, distlock.ErrNotHeld) && !errors.Is(err, distlock.ErrInvalid) {
			t.Errorf("%s forged at %d: %v", h, i, err)
		}
	}
	for _, nonsense := range []distlock.Handle{"", "dl1-", "k", distlock.Handle(fmt.Sprint(l.Fence())), distlock.Handle(h[:len(h)-1])} {
		fixture.WantError(t, string(nonsense), b.Release(ctx, nonsense), distlock.ErrInvalid, "handle")
		_, err := b.Adopt(ctx, nonsense)
		fixture.WantError(t, string(nonsense), err, distlock.ErrInvalid)
	}
	wantHeld(t, ctx, b, l)
	mustUnlock(t, ctx, l)
}

func TestStats(t *testing.T) { virtual(t, testStats) }

func testStats(t *testing.T) {
	ctx, a, b := pair(t)
	before, err := a.Stats(ctx)
	if err != nil || before.Sessions != 3 {
		t.Fatalf("Stats() = %+v, %v, want 3 sessions", before, err)
	}
	l, all := mustLock(t, ctx, a, "k"), mustLockAs(t, ctx, b, "s", distlock.Shared())
	got := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return b.Lock(ctx, "k") })
	s, err := b.Stats(ctx)
	want := distlock.Stats{Keys: 2, Holders: 2, Waiters: 1, Sessions: 3, Grants: before.Grants + 2, Releases: before.Releases, LastFence: all.Fence()}
	if err != nil || s != want {
		t.Errorf("%+v, want %+v; %v", s, want, err)
	}
	mustUnlock(t, ctx, l)
	mustUnlock(t, ctx, granted(t, ctx, got))
	mustUnlock(t, ctx, all)
	s, err = a.Stats(ctx)
	if err != nil || s.Keys+s.Holders+s.Waiters != 0 || s.Releases != s.Grants {
		t.Errorf("Stats() = %+v, %v, want no keys, holders or waiters, and as many releases as grants", s, err)
	}
}

// types returns the types of the next n events.
func types(t testing.TB, ctx context.Context, events <-chan distlock.Event, n int) (got []distlock.EventType) {
	t.Helper()
	index := uint64(0)
	for range n {
		select {
		case e, ok := <-events:
			if !ok {
				t.Fatalf("the channel is closed after %q", got)
			}
			if e.Index < index {
				t.Errorf("index %d after %d", e.Index, index)
			}
			index = e.Index
			got = append(got, e.Type)
		case <-ctx.Done():
			t.Fatalf("not in time: only %q came", got)
		}
	}
	return got
}

func TestWatch(t *testing.T) { virtual(t, testWatch) }

func testWatch(t *testing.T) {
	ctx, a, b := pair(t, oneVoter)
	watch, cancel := context.WithCancel(ctx)
	defer cancel()
	events, err := a.Watch(watch, "order/")
	if err != nil {
		t.Fatal(err)
	}
	mustUnlock(t, ctx, mustLock(t, ctx, b, "other"))
	l := mustLock(t, ctx, b, "order/7")
	cancelled, stop := context.WithCancel(ctx)
	waits := waiting(t, ctx, a, "order/7", func() (*distlock.Lock, error) { return a.Lock(cancelled, "order/7") })
	stop()
	<-waits
	eventually(t, ctx, "its request is gone", func() bool { return waiters(t, ctx, a, "order/7") == 0 })
	if err := a.ForceUnlock(ctx, "order/7"); err != nil {
		t.Fatal(err)
	}
	want := []distlock.Event{
		{Type: distlock.EventGranted, Key: "order/7", Member: b.Status().Name, Fence: l.Fence()},
		{Type: distlock.EventQueued, Key: "order/7", Member: a.Status().Name},
		{Type: distlock.EventCancelled, Key: "order/7", Member: a.Status().Name},
		{Type: distlock.EventForced, Key: "order/7", Member: b.Status().Name, Fence: l.Fence()},
	}
	for _, w := range want {
		select {
		case e := <-events:
			if time.Since(e.Time).Abs() > time.Minute || e.Index == 0 {
				t.Errorf("got event %+v, want a nonzero index and a time within a minute of now", e)
			}
			e.Time, e.Index = time.Time{}, 0
			if e != w {
				t.Errorf("%+v, want %+v", e, w)
			}
		case <-ctx.Done():
			t.Fatalf("not in time: %+v", w)
		}
	}
	cancel()
	for range events {
	} // the channel closes when its context ends
	other, err := a.Watch(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	a.Close()
	for range other {
	} // the channel closes when the Cluster stops
	_, err = a.Watch(ctx, "")
	fixture.WantError(t, "Watch", err, distlock.ErrClosed)
}

func TestDeadlock(t *testing.T) { virtual(t, testDeadlock) }

func testDeadlock(t *testing.T) {
	ctx, a, b := pair(t)
	la, lb := mustLock(t, ctx, a, "one"), mustLock(t, ctx, b, "two")
	ca, cb := la.Context(ctx), lb.Context(ctx)
	waits := waiting(t, ctx, a, "two", func() (*distlock.Lock, error) { return a.Lock(ca, "two") })
	_, err := b.Lock(cb, "one")
	fixture.WantError(t, "the deadlock cycle", err, distlock.ErrDeadlock, `"one"`, `"two"`, a.Status().Name, b.Status().Name)
	stillWaits(t, waits)
	// A request of another owner forms no cycle.
	unrelated := waiting(t, ctx, a, "one", func() (*distlock.Lock, error) { return b.Lock(ctx, "one") })
	_, err = b.TryLock(cb, "one")
	fixture.WantError(t, "TryLock", err, distlock.ErrHeld)
	_, err = b.Lock(cb, "two")
	fixture.WantError(t, "what one holds", err, distlock.ErrDeadlock, `"two"`)
	_, err = b.TryLock(cb, "two")
	fixture.WantError(t, "TryLock of what one holds", err, distlock.ErrHeld)
	mustUnlock(t, ctx, lb)
	mustUnlock(t, ctx, granted(t, ctx, waits))
	mustUnlock(t, ctx, la)
	mustUnlock(t, ctx, granted(t, ctx, unrelated))

	shared := mustLockAs(t, ctx, a, "s", distlock.Shared())
	// Granted: the queue is empty.
	again := mustLockAs(t, shared.Context(ctx), a, "s", distlock.Shared())
	writer := waiting(t, ctx, a, "s", func() (*distlock.Lock, error) { return b.Lock(ctx, "s") })
	_, err = a.Lock(shared.Context(ctx), "s", distlock.Shared()) // forms a cycle with the writer
	fixture.WantError(t, "a shared one again", err, distlock.ErrDeadlock)
	mustUnlock(t, ctx, again)
	mustUnlock(t, ctx, shared)
	mustUnlock(t, ctx, granted(t, ctx, writer))
}

// The error of a failed wait names the holder, the time of its grant and the queue length. It
// includes the holder's call site if that was recorded.
func TestErrorsOfAWaitNameTheHolder(t *testing.T) { virtual(t, testErrorsOfAWaitNameTheHolder) }

func testErrorsOfAWaitNameTheHolder(t *testing.T) {
	ctx, a, b := pair(t)
	l := mustLockAs(t, ctx, a, "k", distlock.Caller())
	info, _ := lockInfoOf(t, ctx, b, "k")
	if len(info.Holders) != 1 || !strings.Contains(info.Holders[0].Caller, "kinds_test.go:") {
		t.Errorf("got %+v, want one holder whose Caller is in this file", info)
	}
	phrases := []string{`"k"`, `"` + a.Status().Name + `"`, fmt.Sprint(l.Fence()), "kinds_test.go:", "since 20"}
	_, err := b.TryLock(ctx, "k")
	fixture.WantError(t, "TryLock", err, distlock.ErrHeld, append(phrases, "0 waiting")...)
	// The waiter learns the holder shortly after it is queued, so retry.
	eventually(t, ctx, "the waiter knows the holder", func() bool {
		short, cancel := context.WithCancel(ctx)
		got := waiting(t, ctx, a, "k", func() (*distlock.Lock, error) { return b.Lock(short, "k") })
		cancel()
		err, _ = (<-got).(error)
		eventually(t, ctx, "its request is gone", func() bool { return waiters(t, ctx, a, "k") == 0 })
		return strings.Contains(err.Error(), "held by")
	})
	fixture.WantError(t, "Lock", err, context.Canceled, append(phrases, "0 ahead in the queue")...)
	mustUnlock(t, ctx, l)
}

// All members use all kinds of locks at once. No key stays in use afterwards.
func TestKindsTogether(t *testing.T) { virtual(t, testKindsTogether) }

func testKindsTogether(t *testing.T) {
	ms := newMembersIn(t, 3, withLongLocks)
	ctx := testContext(t, 90*time.Second)
	var all sync.WaitGroup
	for i, c := range ms.all {
		for g := range 6 {
			all.Go(func() {
				for round := range 15 {
					key := fmt.Sprint("k", (i+g+round)%3)
					var l *distlock.Lock
					var err error
					switch (g + round) % 6 {
					case 0:
						l, err = c.Lock(ctx, key)
					case 1:
						l, err = c.Lock(ctx, key, distlock.Shared(), distlock.Caller())
					case 2:
						l, err = c.Lock(ctx, "s"+key, distlock.Limit(3), distlock.Weight(1+round%3))
					case 3:
						l, err = c.LockAll(ctx, []string{"k2", "k0", key})
					case 4:
						l, err = c.Lock(ctx, key, distlock.Detached(time.Minute), distlock.Value([]byte("v")))
					case 5:
						l, err = c.Lock(ctx, key, distlock.TTL(time.Minute), distlock.Cooldown(time.Second))
					}
					if err == nil && (g+round)%6 == 0 {
						err = l.Downgrade(ctx)
					}
					if err == nil {
						err = l.Unlock(ctx)
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
	}
	all.Wait()
	s, err := ms.all[0].Stats(ctx)
	if err != nil || s.Keys+s.Holders+s.Waiters != 0 || s.Grants != s.Releases {
		t.Errorf("Stats() = %+v, %v, want no keys, holders or waiters, and as many releases as grants", s, err)
	}
}

package compat

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// The only voter crashes in the middle of an update or a rollback, while a client holds a detached
// lock. Whichever build takes over must restore it.
func TestDetachedLockThroughATakeoverDuringUpdate(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		for _, c := range []struct{ before, after, holder *tree }{
			{working, working, release},
			{release, working, working},
			{working, release, working},
		} {
			t.Run(c.before.name+" to "+c.after.name+", held by "+c.holder.name, func(t *testing.T) {
				t.Parallel()
				w := serveWitness(t)
				members := newMembers(t, "member-", 2, setup{ttl: updateTTL, witness: w})
				voter, holder := members[0], members[1]
				voter.args = append(voter.args, "-expect=1")
				holder.args = append(holder.args, "-novote", "-expect=1")
				start(t, c.before, voter)
				start(t, c.holder, holder)
				holder.lock("key=k&detached=1h")

				voter.kill()
				start(t, c.after, voter)
				voter.lock("key=next")
				holder.lock("key=other&detached=1s")
				voter.wantHeld("k")
			})
		}
	})
}

func TestLocksOfAStoredRecordAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.put(storedRecords()["running-with-detached-locks"])
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	launch(t, working, m)
	m.endWaitForBound()
	m.lock("key=free")
	for _, key := range []string{"migrations", "sku-42", "sku-43"} {
		if a := m.try("trylock", "key="+key); a.status == http.StatusOK {
			t.Errorf("a rival got %q, want it to stay locked", key)
		}
	}
}

// endWaitForBound checks that m's new cluster waits for the bound in a stored record, and then
// calls Reform.
func (m *member) endWaitForBound() {
	m.t.Helper()
	m.awaitJoin()
	m.await("the wait for the bound", func() bool {
		a := m.try("trylock", "key=free&timeout=1s")
		if a.status == http.StatusOK {
			m.t.Fatal("a key was granted, although the record's bound may cover it")
		}
		return strings.Contains(a.body, "that it didn't store")
	})
	m.call("reform", "", nil)
}

func TestLocksOfAStoredPageAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.putStored("running-with-pages")
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	start(t, working, m)
	m.lock("key=free&detached=1h")
	for _, key := range []string{"migrations", "sku-42", "sku-43", "pool&limit=3&weight=2"} {
		m.wantHeld(key)
	}
	m.lock("key=pool&limit=3&weight=1")
	m.lock("key=expired&timeout=10s")
}

func TestValuesOfAStoredRecordAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.putStored("running-with-values")
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0", "-secret", storedSecret)
	start(t, working, m)
	m.lock("key=free")
	m.wantValue("migrations", "version 42")
	m.wantValue("export", "half done")
}

// A lockSet is a number of detached locks with the same duration.
type lockSet struct {
	count    int
	duration time.Duration
}

// each calls f concurrently with the query for each of the locks' keys.
func (s lockSet) each(f func(key string)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for i := range s.count {
		calls.Go(func() { f(fmt.Sprint("key=k", i)) })
	}
}

func (s lockSet) option() string { return "&detached=" + s.duration.String() }

// acquire makes m acquire the locks, each with a value.
func (s lockSet) acquire(m *member) {
	s.each(func(key string) {
		if a := m.try("lock", key+s.option()+"&value="+strings.Repeat("v", 200)); a.status != http.StatusOK {
			m.t.Errorf("locking %s: got %s, want a grant", key, a.body)
		}
	})
}

func (s lockSet) wantHeld(m *member) {
	s.each(func(key string) { m.wantHeld(strings.TrimPrefix(key, "key=")) })
}

// All processes crash during an update or a rollback, so only the witness knows the locks. They
// must also outlast a second takeover, by the other build.
func TestTakeoverDuringUpdateLosesNoLock(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		builds := []*tree{release, working}
		for _, set := range []lockSet{{3, time.Hour}, {150, time.Hour}} {
			var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
			for _, leader := range builds {
				for _, holder := range builds {
					for _, heirs := range [][]*tree{{release, working}, {working, release}} {
						name := fmt.Sprintf("%d of %v, led by %s, held by %s, to %s", set.count, set.duration, leader.name, holder.name, heirs[0].name)
						cases.Go(func() { t.Run(name, func(t *testing.T) { crashWithLocks(t, set, leader, holder, heirs) }) })
					}
				}
			}
			cases.Wait()
		}
	})
}

func crashWithLocks(t *testing.T, set lockSet, ofLeader, ofHolder *tree, heirs []*tree) {
	members := newMembers(t, "member-", 2, setup{ttl: updateTTL, witness: serveWitness(t)})
	voter, holder := members[0], members[1]
	voter.args = append(voter.args, "-expect=1")
	holder.args = append(holder.args, "-novote", "-expect=1")
	start(t, ofLeader, voter)
	start(t, ofHolder, holder)
	set.acquire(holder)
	holder.kill()
	for _, heir := range heirs {
		voter.kill()
		start(t, heir, voter)
		voter.lock("key=free" + set.option() + "&shared=1")
		set.wantHeld(voter)
	}
}

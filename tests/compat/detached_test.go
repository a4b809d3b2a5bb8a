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
	start(t, working, m)
	m.lock("key=free")
	for _, key := range []string{"migrations", "sku-42", "sku-43"} {
		if a := m.try("trylock", "key="+key); a.status == http.StatusOK {
			t.Errorf("a rival got %q, want it to stay locked", key)
		}
	}
}

func TestLocksOfAStoredPageAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.put(storedRecords()["running-with-pages"])
	w.putAs("distlock.locks-1", storedPage())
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

// namedByRC8 is how many locks with such keys a record of v1.0.0-rc.8 names at least.
const namedByRC8 = 30

// All processes crash during an update or a rollback, so only the witness knows the locks.
// v1.0.0-rc.8 keeps the ones that it names from every caller, and the others from callers that ask
// for the same duration. A second takeover, by the other build, must still do so.
func TestTakeoverLosesNoLockThatTheReleaseKeeps(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		builds := []*tree{release, working}
		for _, set := range []lockSet{{3, time.Hour}, {150, time.Hour}, {1, 45 * time.Second}, {50, 45 * time.Second}} {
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
	holder.lock("key=first") // waits out the grace period
	expiry := time.Now().Add(set.duration)
	set.each(func(key string) {
		if a := holder.try("lock", key+set.option()); a.status != http.StatusOK {
			t.Errorf("locking %s: got %s, want a grant", key, a.body)
		}
	})
	holder.kill()

	var named int // how many of the locks must be held against every caller
	switch isMixed := ofLeader != working || ofHolder != working; {
	case isMixed && set.duration > time.Minute: // the release's callers don't wait for shorter locks
		named = min(set.count, namedByRC8)
	case !isMixed && set.count <= 3: // without an old member, only rare locks go into the record
		named = set.count
	}
	for i, heir := range heirs {
		voter.kill()
		start(t, heir, voter)
		voter.lock("key=free")
		want := named
		if isStored := ofHolder == working || set.duration > time.Minute; i == 0 && heir == working && ofLeader == working && isStored {
			want = set.count
		}
		var mu sync.Mutex
		var held, granted int
		set.each(func(key string) {
			rival, plain := voter.rival(key+set.option()), voter.try("trylock", key)
			mu.Lock()
			defer mu.Unlock()
			if rival.status == http.StatusOK {
				granted++
			}
			if plain.status == http.StatusConflict {
				held++
			}
		})
		if time.Now().After(expiry) {
			t.Fatal("the machine has stalled until the locks expired")
		}
		if granted > 0 || held < want {
			t.Fatalf("takeover %d, by %s: rivals got %d of the locks and %d are held, want none and at least %d", i+1, heir.name, granted, held, want)
		}
	}
}

// rival calls TryLock until it gets a grant, ErrHeld, or an error about the wait for a bound.
func (m *member) rival(query string) (a answer) {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if a = m.try("trylock", query+"&timeout=1s"); a.status == http.StatusOK || a.status == http.StatusConflict || a.awaitsBound() {
			return a
		}
	}
	m.t.Errorf("%s of %s: trylock %s: got %s, want a grant or a refusal", m.name, m.cmd.Path, query, a.body)
	return a
}

func (a answer) awaitsBound() bool { return strings.Contains(a.body, "it waits until") }

func TestReformEndsTheWaitForTheBoundOfTheRelease(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		m := startCluster(t, release, 1, setup{ttl: updateTTL, witness: serveWitness(t)})[0]
		takeOver := func() {
			m.kill()
			start(t, working, m)
			m.lock("key=plain")
			m.wantHeld("k0")
		}
		m.lock("key=k0&detached=2h")
		for i := range namedByRC8 + 5 { // the last ones are only covered by the bound
			m.lock(fmt.Sprint("key=other", i, "&detached=1h"))
		}

		for range 2 { // the second cluster inherits the bound from the first
			takeOver()
			for _, options := range []string{"detached=1h", "cooldown=1h"} {
				if a := m.rival("key=free&" + options); !a.awaitsBound() || !strings.Contains(a.body, "Reform") {
					t.Fatalf("a free key with %s: got %s, want an error that names the wait and Reform", options, a.body)
				}
			}
		}

		waited := make(chan answer, 1)
		// The call ends with the process at the latest.
		go func() { waited <- m.try("lock", "key=waiting&detached=1h") }()
		m.rival("key=free&detached=1h") // gives the waiter a second
		m.call("reform", "", nil)
		if a := <-waited; a.status != http.StatusOK {
			t.Errorf("after Reform, the waiter got %s, want a grant", a.body)
		}
		m.wantHeld("k0")
		takeOver()
		m.lock("key=free&detached=1h&timeout=30s")
	})
}

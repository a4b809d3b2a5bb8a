//go:build long && unix

package process

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var kindsLoad = load{Kinds: true, Workers: 3, Keys: 4, Hold: 3 * time.Millisecond, Rest: 2 * time.Millisecond}

// TestKindsUnderKills lets all members take locks of every kind, and adopt and release each other's
// locks by handle. It kills the leader and sometimes a follower, then pauses leaders. No lock of
// the load may remain at the end.
func TestKindsUnderKills(t *testing.T) {
	parallelIfShort(t)
	f := startFleet(t, 3, true, sessionTTL)
	f.voters(3)
	f.load(kindsLoad)
	var waiters []func()
	for round := range rounds(2, 20) {
		f.progress(50)
		victim := f.leader()
		if round%5 == 4 {
			victim = f.others(victim)[round/5%2]
		}
		keys := f.leaveBehind(victim, round)
		victim.kill()
		waiters = append(waiters, f.inherit(keys, victim))
		f.nextGrant(f.others(victim), round)
		f.start(victim)
		f.load(kindsLoad, victim)
	}
	for round := range rounds(1, 10) {
		f.progress(50)
		leader := f.leader()
		others := f.others(leader)
		leader.stop()
		f.nextGrant(others, 1000+round)
		if chaos { // until its session is lost
			f.inherit([]string{"session of " + leader.id}, leader)()
			f.progress(50)
		}
		leader.cont()
		f.leader()
	}
	for _, done := range waiters {
		done()
	}
	f.progress(50)
	f.stopLoad()
	f.nothingLeft()
	f.verify()
}

// leaveBehind lets m take locks that must block their keys for a while after m dies.
func (f *fleet) leaveBehind(m *member, round int) (keys []string) {
	f.t.Helper()
	for _, a := range []lockOptions{{Cooldown: longCooldown}, {Detached: longTime}, {Shared: true, Cooldown: longCooldown}} {
		key := fmt.Sprintf("left-%d-%d", round, len(keys))
		m.must(command{Do: "keep", Key: key, Options: &a})
		keys = append(keys, key)
	}
	return keys
}

// inherit lets members other than m lock the keys as soon as they are free. The returned function
// waits for that.
func (f *fleet) inherit(keys []string, m *member) (done func()) {
	waiters := f.others(m)
	answers := make([]answer, len(keys))
	var takes sync.WaitGroup
	for i, key := range keys {
		waiter := waiters[i%len(waiters)].instance
		takes.Go(func() { answers[i] = waiter.call(command{Do: "take", Key: key, Timeout: waitTimeout}) })
	}
	return func() {
		f.t.Helper()
		takes.Wait()
		for i, a := range answers {
			if a.Error != "" && !slices.Contains(a.Is, dead) { // the waiter may have been killed too
				f.t.Errorf("lock of %s after its holder died: %s", keys[i], a.Error)
			}
		}
	}
}

// nothingLeft waits until all TTLs and cooldowns have expired, and only the locks of watchSession
// remain.
func (f *fleet) nothingLeft() {
	f.t.Helper()
	n := len(f.members)
	var seen []string
	f.until("nothing but the locks for the sessions", func() bool {
		st := f.members[0].must(command{Do: "stats"}).Stats
		seen = []string{fmt.Sprintf("%+v", *st)}
		locks := f.members[1].must(command{Do: "locks"}).Locks
		for _, l := range locks {
			seen = append(seen, fmt.Sprintf("%+v", l))
			if !strings.HasPrefix(l.Key, "session of ") {
				return false
			}
		}
		return len(locks) == n && st.Keys == n && st.Holders == n && st.Waiters == 0 && st.Sessions == n &&
			st.Grants == st.Releases+st.Expirations+uint64(n)
	}, &seen)
}

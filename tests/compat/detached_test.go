package compat

import (
	"net/http"
	"testing"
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

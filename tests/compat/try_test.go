package compat

import (
	"net/http"
	"testing"
	"time"
)

// A try of a free key begins when the majority is lost, and so meets the grace period of the next
// cluster.
func TestTryInAGracePeriod(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		t.Run("today's caller waits under a leader of the release", func(t *testing.T) {
			t.Parallel()
			if _, a := tryDuringRecovery(t, working, release); a.status != http.StatusOK {
				t.Errorf("TryLock of a free key: %d %s", a.status, a.body)
			}
		})
		t.Run("a caller of the release understands today's leader", func(t *testing.T) {
			t.Parallel()
			caller, a := tryDuringRecovery(t, release, working)
			t.Logf("TryLock: %d %s", a.status, a.body)
			if a.status != http.StatusOK && a.status != http.StatusConflict {
				t.Error("that is neither a grant nor ErrHeld")
			}
			caller.lock("key=later&detached=4s")
			if list := caller.locks("later"); len(list) != 1 {
				t.Errorf("got the locks %+v", list)
			}
		})
	})
}

// tryDuringRecovery restarts two of three voters, while the third calls TryLock. That one has the
// highest name, so it does not bootstrap the next cluster.
func tryDuringRecovery(t *testing.T, ofCaller, ofOthers *tree) (*member, answer) {
	const ttl = 5 * time.Second // 0dc3aab creates sessions only after 3 s
	members := newMembers(t, "member-", 3, setup{ttl: ttl})
	others, caller := members[:2], members[2]
	launch(t, ofCaller, caller)
	start(t, ofOthers, others...)
	awaitReady(caller)
	leaderFirst(members)
	for _, m := range others {
		m.kill()
	}
	launch(t, ofOthers, others...)
	return caller, caller.try("trylock", "key=free")
}

package compat

import (
	"net/http"
	"testing"
)

// The old voters crash in the middle of an update, and return with the same build. The survivor's
// report must not have raised the log format meanwhile.
func TestOldVotersReturnAfterASurvivorHasTakenOver(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 3, setup{ttl: updateTTL, witness: serveWitness(t)})
		survivor, old := members[0], members[1:]
		launch(t, working, survivor)
		launch(t, release, old...)
		awaitReady(members...)
		leaderFirst(members)
		survivor.lock("key=k&detached=1h&value=long")
		survivor.lock("key=short&detached=15s&value=reported")
		for _, m := range old {
			m.kill()
		}
		survivor.await("a grant", func() bool { return survivor.try("lock", "key=free&timeout=1s").status == http.StatusOK })
		start(t, release, old...)
		leaderFirst(members)
		old[0].wantHeld("k")
	})
}

package compat

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// A second limit needs a format of the log at which a server of the release would stop.
func TestSecondLimitWaitsForTheLastServer(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		u := &update{t: t, members: startCluster(t, working, 3, setup{}), history: newHistory(t)}
		u.load(u.members...)
		order := leaderFirst(u.members)
		leader, follower := order[0], order[1]
		leader.lock("key=pool&limit=1")
		for i, to := range []*tree{release, working} {
			u.replace(follower, to, fmt.Sprint(i, "/"))
			a := leader.try("trylock", "key=pool&limit=2")
			if refused := strings.Contains(a.body, "the same Limit"); refused != (to == release) {
				t.Errorf("with a voter of %s: %s", to.name, a.body)
			}
		}
		spares := newMembers(t, "spare-", 2, setup{}) // without them, the release would not get ready
		for _, m := range spares {
			m.args = append(m.args, "-peers", leader.bind+","+order[2].bind+","+m.bind, "-expect", "3")
		}
		start(t, working, spares...)
		u.staysClient = true
		u.replace(follower, release, "client/")
		follower.wantHeld("pool&limit=2")
		follower.lock("key=pool&limit=3")
		for _, fault := range checkHistory(read(u.history)) {
			t.Error(fault)
		}
	}, not((*tree).hasExtend))
}

// The release could not take the vote of the process that a rollback stops next.
func TestRollbackStallsAfterASecondLimit(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 6, setup{})
		voters, old, worker, spare := members[:3], members[3], members[4], members[5]
		start(t, working, voters...)
		voters[0].lock("key=pool&limit=1")
		voters[1].lock("key=pool&limit=2")

		launch(t, release, old)
		old.await("the reason", func() bool {
			a := request(http.MethodGet, old.web, "/readyz")
			if a.status == http.StatusOK {
				t.Fatal("the release is ready, although it cannot replace a voter")
			}
			return strings.Contains(a.body, "cannot read the log")
		})
		old.lock("key=k")

		worker.args = append(worker.args, "-novote")
		start(t, release, worker)
		start(t, working, spare)
		awaitReady(old)
	}, not((*tree).hasExtend))
}

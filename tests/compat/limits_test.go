package compat

import (
	"fmt"
	"strings"
	"testing"
)

// A second limit needs a format of the log at which a server of the release would stop.
func TestSecondLimitWaitsForTheLastServer(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		if release.hasExtend() {
			t.Skip("the release reads that format")
		}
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
		u.staysClient = true
		u.replace(follower, release, "client/")
		follower.wantHeld("pool&limit=2")
		follower.lock("key=pool&limit=3")
		for _, fault := range checkHistory(read(u.history)) {
			t.Error(fault)
		}
	})
}

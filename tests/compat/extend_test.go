package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Extend needs a format of the log at which a server of the release would stop.
func TestExtendWaitsForTheLastServer(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 5, setup{})
		voters, caller, holder := members[:3], members[3], members[4]
		caller.args = append(caller.args, "-novote")
		holder.args = append(holder.args, "-novote")
		start(t, release, voters...)
		start(t, release, holder)
		start(t, working, caller)
		held := holder.lock("key=k&detached=1h")

		u := &update{t: t, members: voters, history: newHistory(t)}
		u.load(voters...)
		for i, voter := range leaderFirst(voters) {
			if a := caller.try("extend", held.query()); !strings.Contains(a.body, "update all processes") {
				t.Fatalf("with %d updated voters: %d %s", i, a.status, a.body)
			}
			u.replace(voter, working, fmt.Sprint(i, "/"))
		}
		caller.call("extend", held.query(), nil) // by a millisecond
		caller.lock("key=k")
		if a := holder.try("unlock", held.query()); !strings.Contains(a.body, "not held") {
			t.Errorf("the holder has not learned that its lock has ended: %d %s", a.status, a.body)
		}
	}, not((*tree).hasExtend))
}

// The leader has never met the voter, so it cannot know that its release reads the format.
func TestExtendNamesAMissingServer(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		members := startCluster(t, release, 3, setup{durable: true})
		held := members[0].lock("key=k&detached=1h")
		for _, m := range members[:2] { // either may lead next, and a process stores names with a delay
			m.await("the name of the third voter in the DataDir", func() bool {
				return strings.Contains(read(m.data, "identity"), members[2].name)
			})
		}
		for _, m := range members {
			m.kill()
		}
		launch(t, working, members[:2]...)
		for i, m := range members[:2] { // a voter counts as missing until gossip lists it
			m.awaitJoin()
			m.await("the other voter", func() bool {
				type listed struct{ Name, Role, State string }
				var status struct{ Members []listed }
				m.call("status", "", &status)
				return slices.Contains(status.Members, listed{members[1-i].name, "voter", "alive"})
			})
		}
		if a := members[0].try("extend", held.query()); !strings.Contains(a.body, members[2].name+`" is missing`) {
			t.Errorf("Extend gives %d %s", a.status, a.body)
		}
		start(t, working, members[2])
		members[0].call("extend", held.query(), nil)
	}, not((*tree).hasExtend))
}

package simulation_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
)

// Two of five voters stall: the leader, and the voter that clients ask first. UDP is blocked, so no
// news ends a client's wait in that voter's queue. The client must ask another voter in time.
func TestVirtualFleetPassesAStalledVoter(t *testing.T) {
	virtual(t, 6, func(w *world) {
		const voters = 5
		w.add(20, func(m *member) {
			m.cfg.SessionTTL, m.cfg.Expect, m.cfg.Voters, m.cfg.NoVote = fixture.DefaultSessionTTL, 3, voters, m.i >= voters
		})
		w.startVoters(voters)
		w.net.SetLosses(1)
		time.Sleep(2 * fixture.DefaultSessionTTL)
		leader, newest := w.leader(), w.members[len(w.members)-1]
		w.succeeds(newest.cluster().Leave(w.until(10 * time.Second)))
		w.joinAll(newest) // its session has had no renewal yet
		held, _ := lockEach(w.members[voters:], "held by ")
		first := slices.MinFunc(w.others(leader)[:voters-1], func(a, b *member) int {
			x, y := a.ownNode().Identity.ServerID(), b.ownNode().Identity.ServerID()
			return bytes.Compare(x[:], y[:])
		})
		first.pause()
		leader.pause()
		defer first.thaw()
		defer leader.thaw()
		time.Sleep(2 * fixture.DefaultSessionTTL)
		for _, l := range held {
			if err := l.Err(); err != nil {
				w.errorf("the lock %q is lost: %v", l.Key(), err)
			}
		}
	})
}

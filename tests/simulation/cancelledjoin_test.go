package simulation_test

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// cancelJoin ends the Join of m, as SIGTERM does. If that comes too late, m leaves.
func (m *member) cancelJoin() {
	m.joining.cancel()
	<-m.joining.done
	if c := m.cluster(); c != nil {
		_ = c.Leave(m.w.until(stopTimeout))
	}
}

// A durable voter restarts, and is stopped for good before it has a session. A listed machine that
// is off delays the opening of its log.
func TestVirtualACancelledJoinGivesUpItsStoredVote(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.net.SetDelays(2*time.Millisecond, 0)
		w.add(4, func(m *member) { m.cfg.DataDir = w.t.TempDir() })
		w.start()
		w.awaitRoles(time.Minute, 3, 1, 0)
		voter, standby := w.withRole(distlock.Voter)[0], w.withRole(distlock.Standby)[0]
		voter.crash()
		time.Sleep(time.Second)
		off := w.newMember()
		w.net.Isolate(off.ip)
		voter.cfg.Peers = append(slices.Clone(w.peers), off.cfg.Bind)
		voter.begin()
		time.Sleep(time.Millisecond + randomDuration(w.rng, 20*time.Millisecond))
		voter.cancelJoin()
		w.within(time.Second, "the standby has the vote", func() bool { return standby.cluster().Status().Role == distlock.Voter })
	})
}

// The only voter is stopped in the grace period, and its handover takes more than a second.
func TestVirtualACancelledJoinWaitsForItsSuccessor(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Voters, m.cfg.Expect, m.cfg.SessionTTL = 1, 2, fixture.DefaultSessionTTL })
		voter, other := w.members[0], w.members[1]
		voter.begin()
		other.callStart()
		time.Sleep(5 * time.Second)
		first := clusterOf(other.cluster())
		w.net.SetDelays(80*time.Millisecond, 0)
		voter.cancelJoin()
		other.lock("key")
		if clusterOf(other.cluster()) != first {
			w.errorf("the cluster has ended with its first voter")
		}
	})
}

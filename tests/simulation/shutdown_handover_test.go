package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// joinUnannounced adds a process whose gossip is lost for a second. So the others know it only by
// its session when its Join returns.
func joinUnannounced(w *world.World) *world.Member {
	newcomer := w.NewMember()
	newcomer.Config.Peers = w.Peers
	w.Net.SetLosses(1)
	time.AfterFunc(time.Second, func() { w.Net.SetLosses(0) })
	<-newcomer.Begin().Done
	return newcomer
}

func TestVirtualTheOnlyVoterHandsOverToANewcomer(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		w.Add(1, world.AcceptsLongLocks, func(m *world.Member) { m.Config.Expect = 1 })
		w.Start()
		first := w.Members[0]
		detached, err := first.Cluster().Lock(w.Until(time.Minute), "k", distlock.Detached(time.Hour))
		w.Succeeds(err)
		newcomer := joinUnannounced(w)
		w.LeaveInTurn(first)
		w.Succeeds(newcomer.Cluster().CheckFence(w.Until(time.Second), "k", detached.Fence()))
	})
}

func TestVirtualANewcomerThatDiesDelaysLeaveByItsSessionAtMost(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		w.Add(1, func(m *world.Member) { m.Config.Expect = 1 })
		w.Start()
		first := w.Members[0]
		w.Unlock(first.Lock("k"))
		joinUnannounced(w).Crash()
		w.Succeeds(first.Leave(w.Until(first.Config.SessionTTL + time.Second)))
	})
}

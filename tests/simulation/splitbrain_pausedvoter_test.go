package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const twoClustersRun = "two clusters of one group: a lock can have two holders"

// A voter is paused while the others are replaced, and their successors take over. When it resumes,
// it joins the new cluster, but still gossips that the dead are alive in the old one.
//
// Member.Pause can't show this, because a paused member's timers keep running, so it notices the
// deaths. Instead, the old cluster is partitioned and the others only die when the pause would end.
// That leaves the survivor with the same member list as a real pause.
func TestLongAResumedVoterCausesNoSplitBrainAlarm(t *testing.T) {
	world.OnlyInLongTier(t)
	world.Run(t, 3, func(w *world.World) {
		store := distlocktest.NewWitness()
		hasWitness := func(m *world.Member) { m.Config.Witness = &world.WitnessLine{Witness: store} }
		w.Add(6, world.DefaultSessionTTL, hasWitness) // the more die, the longer gossip takes to notice
		w.StartVoters(3)
		w.Recovers(time.Minute)
		leader := w.Leader()
		paused := slices.DeleteFunc(w.WithRole(distlock.Voter), func(m *world.Member) bool { return m == leader })[0]
		dead := w.Others(paused)
		var hosts []string
		for _, m := range w.Members {
			m.WitnessLine().Cut.Store(true)
			hosts = append(hosts, m.IP)
		}
		w.Add(2, world.DefaultSessionTTL, hasWitness)
		successors := w.Members[len(hosts):]
		w.Net.Partition(hosts)
		w.JoinAll(successors...)
		time.Sleep(20*time.Second + world.RandomDuration(w.Rand, 10*time.Second))

		for _, m := range dead {
			m.Crash()
		}
		w.Net.HealAll()
		paused.WitnessLine().Cut.Store(false)
		w.Within(time.Minute, "the resumed voter joins the new cluster", func() bool { return paused.ClusterID() == successors[0].ClusterID() })
		time.Sleep(time.Minute)
		if strings.Contains(w.Logs.String(), twoClustersRun) {
			w.Errorf("the log reports two clusters, but the old cluster's voters are dead")
		}
	})
}

// The old cluster has no leader that could resolve the conflict, so only this error reports it.
func TestVirtualASecondClusterThatKeepsRunningIsLogged(t *testing.T) {
	world.Run(t, 5, func(w *world.World) {
		w.Add(3, world.OnDisk)
		w.StartVoters(3)
		old := w.LeaderFirst()
		old[0].Crash()
		old[1].Crash()
		w.Net.Isolate(old[2].IP)
		w.Add(1, func(m *world.Member) { m.Config.Expect = 1 })
		joinApart(w, w.Members[3])
		w.Members[3].Lock("k")
		old[2].Config.Peers = w.Peers
		old[2].Crash()
		w.Net.HealAll()
		old[2].Start()
		w.Within(time.Minute, "the log reports both clusters", func() bool { return strings.Contains(w.Logs.String(), twoClustersRun) })
	})
}

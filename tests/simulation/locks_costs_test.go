package simulation_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// "make bench PART=costs" prints the figures of these tests. In virtual time computing costs
// nothing, so they are those of the network alone.

// bytesInASecond returns what all processes write to their streams in a second. It watches them for
// longer than the time between two renewals.
func bytesInASecond(w *world.World) int64 {
	var sum atomic.Int64
	w.Net.Tap(func(write simnet.Write) (int, simnet.Action) {
		sum.Add(int64(len(write.Data)))
		return len(write.Data), simnet.Deliver
	})
	defer w.Net.Tap(nil)
	const seconds = 4
	time.Sleep(seconds * time.Second)
	return sum.Load() / seconds
}

func TestVirtualCostOfWaitingRevokes(t *testing.T) {
	for _, revokes := range []int{500, 5000} {
		t.Run(fmt.Sprint(revokes), func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Add(4, func(m *world.Member) { m.Config.SessionTTL = 0 })
				w.Members[3].Config.NoVote = true
				w.Start()
				w.AwaitRoles(time.Minute, 3, 0, 1)
				dead, leader := w.Members[3], w.Leader()
				callers := []*world.Member{leader, w.Others(leader)[0]}
				held := dead.Lock("k")
				dead.Crash()
				ctx := w.Until(time.Minute)
				var calls sync.WaitGroup
				for i := range revokes {
					calls.Go(func() { w.Succeeds(callers[i%2].Cluster().Revoke(ctx, "k", held.Fence())) })
				}
				time.Sleep(3 * time.Second)
				waiting := bytesInASecond(w)
				calls.Wait()
				time.Sleep(5 * time.Second)
				idle := bytesInASecond(w)
				t.Logf("cost: %d bytes in a second while %d Revokes wait, and %d without them", waiting, revokes, idle)
				if waiting > 2*idle {
					w.Errorf("the waiting calls are not silent")
				}
			})
		})
	}
}

func TestVirtualCostOfDoInRoundTrips(t *testing.T) {
	const rtt = 2 * time.Millisecond
	world.Run(t, 1, func(w *world.World) {
		w.Add(6, func(m *world.Member) {
			m.Config.SessionTTL = 0
			m.Config.Defaults = []distlock.LockOption{distlock.Wait(2 * time.Second), distlock.Caller(), distlock.AsyncUnlock()}
		})
		w.StartVoters(3)
		w.AwaitRoles(time.Minute, 3, 2, 1)
		w.Net.SetDelays(rtt/2, rtt/100)
		for _, role := range []distlock.Role{distlock.Voter, distlock.Client} {
			caller := w.WithRole(role)[0]
			if caller == w.Leader() {
				caller = w.WithRole(role)[1]
			}
			// Under load a request waits for Raft's previous one, and at last for room in the batcher.
			for _, load := range []struct {
				rate int
				most float64
			}{{10, 2.1}, {2000, 2.6}, {20_000, 4}} {
				trips := float64(meanDo(w, caller, load.rate)) / float64(rtt)
				t.Logf("cost: %.2f round trips for a Do in a %v, at %d calls a second", trips, role, load.rate)
				if trips > load.most {
					w.Errorf("want at most %v", load.most)
				}
			}
		}
	})
}

// meanDo returns what Do adds to the time of its function, if rate calls a second arrive at random.
func meanDo(w *world.World, caller *world.Member, rate int) time.Duration {
	const work = 5 * time.Millisecond
	calls := max(200, min(rate/2, 1000))
	ctx := w.Until(time.Minute)
	var sum atomic.Int64
	var handlers sync.WaitGroup
	for i := range calls {
		time.Sleep(time.Duration(w.Rand.ExpFloat64() * float64(time.Second) / float64(rate)))
		handlers.Go(func() {
			began := time.Now()
			w.Succeeds(caller.Cluster().Do(ctx, fmt.Sprint("key", i), func(context.Context, distlock.Fence) error {
				time.Sleep(work)
				return nil
			}))
			sum.Add(int64(time.Since(began) - work))
		})
	}
	handlers.Wait()
	return time.Duration(sum.Load()) / time.Duration(calls)
}

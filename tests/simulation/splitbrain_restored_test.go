package simulation_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// wrongReform is a voter that was reformed behind a partition, while the majority kept running.
type wrongReform struct {
	*world.Member
	detached *distlock.Lock // the voter's own lock, which its new cluster has restored
	held     *distlock.Lock // a lock of the majority
}

func reformWrongly(w *world.World) wrongReform {
	w.Add(3, world.AcceptsLongLocks, func(m *world.Member) { m.Config.SessionTTL = 30 * time.Second })
	w.StartVoters(3)
	order := w.LeaderFirst()
	wrong := order[2]
	detached, err := wrong.Cluster().Lock(w.Until(time.Minute), "detached", distlock.Detached(time.Hour))
	w.Succeeds(err)
	held := order[1].Lock("held")

	w.Net.Isolate(wrong.IP)
	time.Sleep(10 * time.Second)
	w.Succeeds(wrong.Cluster().Reform(w.Until(10 * time.Second)))
	w.Within(20*time.Second, "the new cluster restores the lock", func() bool {
		term := wrong.Node().Term()
		return term != nil && term.View().HasStandIn(uint64(detached.Fence()))
	})
	return wrongReform{wrong, detached, held}
}

// wantToYield heals the partition, and checks that the majority's cluster keeps its locks.
func (r wrongReform) wantToYield() {
	w := r.World
	w.Net.HealAll()
	time.Sleep(time.Minute)
	if err := r.held.Err(); err != nil {
		w.Errorf("a lock is lost, and no fault explains that, because the new cluster had granted none: %v", err)
	}
	w.Succeeds(r.Cluster().CheckFence(w.Until(time.Minute), "detached", r.detached.Fence()))
}

// The new cluster has restored a detached lock, but it has granted nothing. So it must yield to the
// majority's cluster, whose locks are in use.
func TestVirtualAWrongReformCostsNoLockBeforeItsFirstGrant(t *testing.T) {
	world.Run(t, 3, func(w *world.World) { reformWrongly(w).wantToYield() })
}

func TestVirtualAWrongReformCostsNoLockWhileItsClusterIsIdle(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		r := reformWrongly(w)
		w.Succeeds(r.Cluster().WaitReady(w.Until(2 * time.Minute)))
		r.wantToYield()
	})
}

// The majority's cluster would free the key at the old expiry, and the holder couldn't notice.
func TestVirtualAnExtensionOutlastsAWrongReform(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		r := reformWrongly(w)
		w.Succeeds(r.Cluster().Extend(w.Until(10*time.Second), r.detached.Handle(), 2*time.Hour))
		w.Net.HealAll()
		time.Sleep(time.Minute)
		holders, err := r.Cluster().Holders(w.Until(time.Minute), "detached")
		w.Succeeds(err)
		if len(holders) != 1 || holders[0].ExpiresIn < 2*time.Hour-2*time.Minute {
			w.Errorf("an acknowledged grant is lost: got the holders %+v, want one that is extended to 2h", holders)
		}
	})
}

// The extension makes the new cluster win, after its grace period. It has never seen these locks.
func TestVirtualTheLosersLocksOutlastAWrongReform(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		r := reformWrongly(w)
		o, majority := persistent{World: w}, w.Others(r.Member)
		o.lock(majority[0], "payment", distlock.Detached(time.Hour))
		o.lock(majority[1], "report", distlock.Cooldown(time.Hour))
		w.Succeeds(r.Cluster().Extend(w.Until(10*time.Second), r.detached.Handle(), 2*time.Hour))
		w.Succeeds(r.Cluster().WaitReady(w.Until(2 * time.Minute)))
		w.Net.HealAll()
		w.Within(time.Minute, "one cluster", func() bool { return majority[0].ClusterID() == r.ClusterID() })
		time.Sleep(time.Second)
		for _, key := range []string{"payment", "report", "detached"} {
			o.wantBusy(r.Member, key)
		}
	})
}

// The new cluster's stand-in is out of date, so it must not come back with the loser's processes.
func TestVirtualAWrongReformRevivesNoLock(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		r := reformWrongly(w)
		rival := w.Others(r.Member)[0]
		w.Succeeds(rival.Cluster().Release(w.Until(time.Minute), r.detached.Handle()))
		w.Net.HealAll()
		time.Sleep(time.Minute)
		persistent{World: w}.wantFree(rival, "detached")
	})
}

// A stray process has never granted a lock, and its cluster is the older one.
func TestVirtualRestoredLocksOutrankAnEmptyCluster(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks, world.Restarts)
		w.StartVoters(3)
		order := w.LeaderFirst()
		restarted, holder := order[:2], order[2]
		stray := w.NewMember()
		var listsAll atomic.Bool
		stray.Config.Expect, stray.Config.Peers = 1, nil
		stray.Config.Discover = func(context.Context) ([]string, error) {
			if listsAll.Load() {
				return w.Peers, nil
			}
			return []string{stray.Config.Bind}, nil
		}
		stray.Start()
		w.Succeeds(stray.Cluster().WaitReady(w.Until(time.Minute)))
		_, err := holder.Cluster().Lock(w.Until(time.Minute), "detached", distlock.Detached(time.Hour))
		w.Succeeds(err)

		for _, m := range restarted {
			m.Crash()
		}
		time.Sleep(time.Second)
		for _, m := range restarted {
			m.Start()
		}
		time.Sleep(30 * time.Second)
		w.Succeeds(holder.Cluster().WaitReady(w.Until(time.Minute)))

		restored := holder.ClusterID()
		listsAll.Store(true)
		time.Sleep(2 * time.Minute)
		if stray.ClusterID() != restored { // the stray could grant the key before it learns of the lock
			w.Errorf("the cluster with the lock has yielded, and no fault explains that")
		}
		if _, err := stray.Cluster().TryLock(w.Until(time.Minute), "detached"); !errors.Is(err, distlock.ErrHeld) {
			w.Errorf("a reserved key was granted early: TryLock() = %v, want ErrHeld", err)
		}
	})
}

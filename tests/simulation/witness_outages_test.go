package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file tests what a witness in trouble costs a healthy cluster, and how soon a cluster comes
// back whose processes have crashed.

// The new pod has its lease from the old one, and leads while the witness is down.
func TestVirtualAnUpdateEndsDuringAnOutageOfTheWitness(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				s := w.deploy(replicas, withStore(w.store), withTimeout(longTimeout))
				old, next := w.Leader(), s.startPod()
				if !s.becomesReady(next, time.Minute) {
					w.Fatalf("the new pod is not ready")
				}
				held := next.Lock("held")
				w.store.Fail()
				s.stopPods(old)
				s.keepsGranting(next, 2*time.Minute)
				w.wantHeld(held)
			})
		})
	}
}

// delayedWitness calls before ahead of each call. The call fails if that returns an error.
type delayedWitness struct {
	distlock.Witness
	before func(ctx context.Context, isSwap bool) error
}

func (d delayedWitness) Load(ctx context.Context, group string) ([]byte, string, error) {
	if err := d.before(ctx, false); err != nil {
		return nil, "", err
	}
	return d.Witness.Load(ctx, group)
}

func (d delayedWitness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	if err := d.before(ctx, true); err != nil {
		return "", false, err
	}
	return d.Witness.Swap(ctx, group, version, record)
}

// The store explains a call only when its context ends, long after the leader has stopped waiting.
func TestVirtualTheLogHasTheErrorOfACallThatHangs(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var hangs atomic.Bool
		s := w.deploy(1, withStore(delayedWitness{w.store, func(ctx context.Context, _ bool) error {
			if !hangs.Load() {
				return nil
			}
			<-ctx.Done()
			return errors.New("the pool is exhausted")
		}}))
		hangs.Store(true)
		time.Sleep(2 * world.DefaultTimeout)
		w.WantLogged("this process will retry; if this persists, fix the witness, because locks work only until the cluster's lease expires " +
			"distlock=distlock error=cannot use the witness: Swap failed: the pool is exhausted")
		explains(s.all()[0], "the pool is exhausted")
	})
}

// The pool has two dead connections, and a new one needs 4 s, because its first host is silent.
func TestVirtualTheLeaderOutlastsDeadConnections(t *testing.T) {
	withWitnessSeeds(t, 10, func(w witnessed) {
		var dead atomic.Int32
		var connected atomic.Bool
		connected.Store(true)
		s := w.deploy(1, withStore(delayedWitness{w.store, func(ctx context.Context, _ bool) error {
			switch {
			case connected.Load():
			case dead.Add(1) <= 2:
				<-ctx.Done()
			case world.SleepWithin(ctx, 4*time.Second):
				connected.Store(true)
			}
			return ctx.Err()
		}}))
		time.Sleep(world.RandomDuration(w.Rand, 10*time.Second))
		connected.Store(false)
		s.keepsGranting(s.all()[0], time.Minute)
	})
}

// Swaps queue for the table. A takeover among them would replace the cluster later.
func TestVirtualALockedTableCostsNoDetachedLock(t *testing.T) {
	withWitnessSeeds(t, 30, func(w witnessed) {
		var table sync.Map // has a channel while the table is locked
		s := w.deploy(5, withStore(delayedWitness{w.store, func(ctx context.Context, isSwap bool) error {
			if unlocked, isLocked := table.Load("lock"); isLocked && isSwap {
				select {
				case <-unlocked.(chan struct{}):
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		}}))
		lockWith(s.all()[0], "detached", distlock.Detached(time.Hour))
		time.Sleep(world.RandomDuration(w.Rand, 10*time.Second))
		unlocked := make(chan struct{})
		table.Store("lock", unlocked)
		time.Sleep(world.DefaultTimeout + world.RandomDuration(w.Rand, 2*world.DefaultTimeout))
		close(unlocked)
		w.run(10*time.Second, s.all()...)
		time.Sleep(world.DefaultTimeout)
		w.wantDetached(s.all()[1], "detached", true)
		w.wantTakeovers(0)
	})
}

// Two voters restart, but the third is only cut off, and may have the other two in another network.
func TestVirtualOneSilentServerPreventsTheProofOfDeath(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.deploy(3, func(_ *podSet, m *world.Member) { m.Config.Witness = &world.WitnessLine{Witness: w.store} }, withTimeout(time.Minute))
		all := w.LeaderFirst()
		w.Net.Isolate(all[0].IP)
		all[0].WitnessLine().Cut.Store(true) // otherwise it would read their marks, and give up
		for _, m := range all[1:] {
			m.Crash()
			m.Start()
		}
		time.Sleep(50 * time.Second)
		w.wantTakeovers(0)
		w.run(defaultTTL+15*time.Second, all[1:]...)
	})
}

// A client holds a lock, so the voters cannot record a clean end. They record that they have left.
func TestVirtualServersThatLeaveSaveTheWitnessTimeout(t *testing.T) {
	withWitnessSeeds(t, 10, func(w witnessed) {
		template := []func(*podSet, *world.Member){withStore(w.store), withTimeout(longTimeout)}
		s := w.deploy(3, template...)
		voters := s.all()
		s.change(append(template, func(_ *podSet, m *world.Member) { m.Config.NoVote = true })...)
		client := s.startPod()
		w.run(time.Second, client)
		held := client.Lock("probe")
		var wg sync.WaitGroup
		for _, m := range voters {
			wg.Go(func() { s.stopPods(m) })
		}
		wg.Wait()
		s.change(template...)
		if w.run(defaultTTL+2*time.Second, s.startPod()); held.Err() == nil {
			w.Errorf("two holders")
		}
	})
}

func TestVirtualARollingUpdateLowersTheWitnessTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withStore(w.store), withTimeout(time.Minute))
		s.change(withStore(w.store))
		s.update(s.all()...)
		if got := w.record().Timeout; got != time.Minute {
			w.Errorf("the record has %v while a longer lease lasts", got)
		}
		w.Within(time.Minute+5*time.Second, "the record has the new timeout", func() bool { return w.record().Timeout == world.DefaultTimeout })
	})
}

// The clocks are a day ahead for a while, also during an election. Then all processes restart.
func TestVirtualAStepOfTheClockLeavesNoTrace(t *testing.T) {
	for _, lasts := range []time.Duration{2 * time.Second, 9 * time.Minute} {
		t.Run(lasts.String(), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				var ahead atomic.Int64
				s := w.deploy(3, withPeers, func(_ *podSet, m *world.Member) {
					m.Hooks.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
				})
				ahead.Store(int64(24 * time.Hour))
				s.stopPods(w.Leader())
				time.Sleep(lasts)
				ahead.Store(0)
				_, old := w.run(time.Second, s.all()...)
				s.stopPods(s.all()...)
				if least, _ := w.run(time.Minute, s.startPod(), s.startPod(), s.startPod()); least <= old {
					w.Errorf("fence %d follows %d", least, old)
				}
			})
		})
	}
}

// Reads are fast, and each commit of the store takes 4 s.
func TestVirtualAWitnessWithSlowWritesIsTakenIntoUse(t *testing.T) {
	for _, reads := range []time.Duration{time.Millisecond, 4 * time.Second} {
		slow := func(w witnessed) func(*podSet, *world.Member) {
			return withStore(delayedWitness{w.store, func(ctx context.Context, isSwap bool) error {
				if isSwap {
					world.SleepWithin(ctx, 4*time.Second-reads)
				}
				world.SleepWithin(ctx, reads)
				return ctx.Err()
			}})
		}
		t.Run(fmt.Sprint("first start, reads of ", reads), func(t *testing.T) {
			withWitness(t, func(w witnessed) { w.run(time.Minute, w.deploy(0, withPeers, slow(w)).startPod()) })
		})
		t.Run(fmt.Sprint("adding, reads of ", reads), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				s := w.deploy(3, withPeers)
				s.change(withPeers, slow(w))
				s.update(s.all()...)
				s.keepsGranting(s.all()[0], 45*time.Second)
				if r := w.record(); r.Cluster.IsZero() {
					w.Errorf("the record is %+v", r)
				}
			})
		})
	}
}

// Neither a server that has just been removed nor a client that has died can lead.
func TestVirtualOnlyServersCountForAProofOfDeath(t *testing.T) {
	for name, before := range map[string]func(s *podSet){
		"a voter leaves": func(s *podSet) { s.stopPods(s.LeaderFirst()[0]) },
		"a client dies": func(s *podSet) {
			client := s.WithRole(distlock.Client)[0]
			s.Net.Isolate(client.IP)
			client.Crash()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				s := w.deploy(6, withStore(w.store), withTimeout(longTimeout))
				before(s)
				time.Sleep(time.Second / 2)
				voters := w.WithRole(distlock.Voter)[:2]
				for _, m := range voters {
					m.Unplug()
				}
				for _, m := range voters {
					m.Crash()
				}
				w.run(defaultTTL+3*time.Second, voters...) // the probe of the dead client takes its time
			})
		})
	}
}

// The leader wants to name a new standby when the witness fails.
func TestVirtualALeaderLeavesAtTheStartOfAnOutage(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(7, withStore(w.store), withTimeout(longTimeout))
		w.store.Fail()
		began := time.Now()
		s.stopPods(w.Leader())
		w.WantBetween("Leave", time.Since(began), 0, 3*time.Second)
	})
}

func TestVirtualLockNamesAWitnessThatIsDown(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprint("hangs ", hangs), func(t *testing.T) {
			withWitnessSeeds(t, 1, func(w witnessed) {
				w.deploy(7, withStore(w.store))
				time.Sleep(10 * time.Second)
				if hangs {
					w.store.Hang()
				} else {
					w.store.Fail()
				}
				var callers sync.WaitGroup
				for _, m := range w.Members {
					callers.Go(func() { wantErrorsNameWitness(m, 3*world.DefaultTimeout) })
				}
				callers.Wait()
			})
		})
	}
}

// wantErrorsNameWitness takes locks for so long. Some calls must fail, and each must say why.
func wantErrorsNameWitness(m *world.Member, lasts time.Duration) {
	failures := 0
	for began := time.Now(); time.Since(began) < lasts; time.Sleep(100 * time.Millisecond) {
		_, err := m.Cluster().Lock(m.World.Until(time.Second), fmt.Sprint(m.Config.Name, time.Since(began)))
		if err == nil {
			continue
		}
		failures++
		if !errors.Is(err, distlock.ErrNoQuorum) || !strings.Contains(err.Error(), "witness") {
			m.World.Errorf("%s: got error %v, want ErrNoQuorum that mentions the witness", m.Config.Name, err)
		}
	}
	if failures == 0 {
		m.World.Errorf("%s gets locks without the witness", m.Config.Name)
	}
}

// The leader has followed another one long before the outage. That time must not count.
func TestVirtualTheLogHasTheLengthOfAPauseForTheWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(1, withStore(w.store))
		old, next := w.Leader(), s.startPod()
		if !s.becomesReady(next, time.Minute) {
			w.Fatalf("the new pod is not ready")
		}
		s.stopPods(old)
		time.Sleep(2 * time.Minute)
		w.store.Fail()
		time.Sleep(time.Minute)
		w.store.Heal()
		w.Recovers(30 * time.Second)
		lines := regexp.MustCompile(`became leader.* took=(\S+)`).FindAllStringSubmatch(w.Logs.String(), -1)
		took, err := time.ParseDuration(lines[len(lines)-1][1])
		w.Succeeds(err)
		w.WantBetween("the logged pause", took, time.Minute-world.DefaultTimeout, time.Minute)
	})
}

// The lead goes to another voter, and back. That voter's last link has led to the first leader.
func TestVirtualALeaderThatHandsBackFindsItsSuccessorAtOnce(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three(func(m *world.Member) { m.Config.SessionTTL = defaultTTL })
		first, second := all[0], all[1]
		for _, next := range []*world.Member{second, first} {
			for _, m := range all {
				m.WitnessLine().Cut.Store(m != next)
			}
			w.Leader(next)
			w.run(500*time.Millisecond, all...)
			time.Sleep(world.DefaultTimeout)
		}
	})
}

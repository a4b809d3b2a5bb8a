package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file tests the steps of an operator that give a process the wrong record, or none.

// copyOfStore returns another witness with the present record.
func (w witnessed) copyOfStore() *distlocktest.Witness {
	record, _, err := w.store.Load(context.Background(), "distlock")
	w.Succeeds(err)
	next := distlocktest.NewWitness()
	_, _, err = next.Swap(context.Background(), "distlock", "", record)
	w.Succeeds(err)
	return next
}

// wantStopped checks that m soon stops because of its witness, and has never been ready.
func (s *podSet) wantStopped(m *world.Member, text string) {
	s.T.Helper()
	c := m.Cluster()
	for end := time.Now().Add(5 * time.Second); c.Err() == nil && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if code, _ := m.Ready(); code == 200 || c.Status().Role != distlock.Client {
			s.Fatalf("%s is ready, or runs Raft", m.Config.Name)
		}
	}
	s.WantFailure("Err", c.Err(), text, distlock.ErrInvalid)
}

func TestVirtualAnUpdateToAnotherWitnessStops(t *testing.T) {
	for text, store := range map[string]func(witnessed) distlock.Witness{
		"it is a copy or a replica": func(w witnessed) distlock.Witness { return w.copyOfStore() },
		"it has no record":          func(witnessed) distlock.Witness { return distlocktest.NewWitness() },
	} {
		t.Run(text, func(t *testing.T) {
			withWitnessSeeds(t, 10, func(w witnessed) {
				s := w.deploy(3, withPeers, withStore(w.store))
				held := s.all()[0].Lock("held")
				s.change(withPeers, withStore(store(w)))
				s.wantStopped(s.startPod(), text)
				w.wantHeld(held)
			})
		})
	}
}

// The copy has its own name for its pods. Only its record leads it to the original.
func TestVirtualACopyOfAServiceTakesNoLock(t *testing.T) {
	withWitnessSeeds(t, 10, func(w witnessed) {
		original := w.deploy(3, withPeers, withStore(w.store))
		clone := w.deploy(0, withPeers, withStore(w.copyOfStore()))
		results := make(chan error)
		for range 3 {
			c := clone.startPod().Cluster()
			go func() { // ends with the Cluster
				_, err := c.Lock(w.Until(time.Minute), "key")
				results <- err
			}()
		}
		for range 3 {
			if err := <-results; !errors.Is(err, distlock.ErrClosed) {
				w.Errorf("Lock in the copy: %v", err)
			}
		}
		for _, m := range clone.all() {
			clone.wantStopped(m, "it is a copy")
		}
		wantGrants(original.all()[0], 0)
	})
}

// The process with the copy is partitioned until its takeover is due. It has no time left to join
// the cluster, so only the responses to its probe can stop it.
func TestVirtualNobodyReplacesAClusterThatAnswers(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withStore(w.store))
		copied := witnessed{w.World, w.copyOfStore()}
		s.change(withStore(copied.store))
		next := s.startPod()
		w.Net.Isolate(next.IP)
		time.Sleep(world.DefaultTimeout + time.Second/10) // its probe is waiting for responses
		w.Net.HealAll()
		time.Sleep(world.DefaultTimeout)
		copied.wantTakeovers(0)
		w.WantFailure("Err", next.Cluster().Err(), "it is a copy", distlock.ErrInvalid)
	})
}

// withLongLocks lets a test use a long lock to recognize a cluster that has no witness yet.
func withLongLocks(_ *podSet, m *world.Member) { world.AcceptsLongLocks(m) }

func TestVirtualARollbackOfTheWitnessLosesNoLock(t *testing.T) {
	for _, replicas := range []int{1, 3, 4} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			withWitnessSeeds(t, 5, func(w witnessed) {
				expect := func(_ *podSet, m *world.Member) { m.Config.Expect = min(replicas, 3) }
				s := w.deploy(replicas, withPeers, expect, withLongLocks)
				lockWith(s.all()[0], "detached", distlock.Detached(time.Hour))
				cluster := w.ClusterID()
				for range 2 {
					s.change(withPeers, withStore(w.store))
					s.update(s.all()...)
					w.Within(15*time.Second, "the record names the cluster", func() bool { return w.record().Cluster == cluster })

					old := s.all()
					s.change(withPeers, expect)
					s.update(old[0])
					held := s.all()[replicas-1].Lock("held")
					s.update(old[1:]...)
					s.keepsGranting(s.all()[0], world.DefaultTimeout)
					w.wantHeld(held)
					w.Unlock(held)
					if r := w.record(); r.State != record.Released || w.VoterCount() != min(replicas, 3) {
						w.Fatalf("%d voters, and the record is %+v", w.VoterCount(), r)
					}
				}
				w.wantDetached(s.all()[0], "detached", true)

				s.locked(func() { s.hidden = true })
				s.change(withStore(w.store)) // it has no Peers, and the cluster does not find it either
				_, err := s.startPod().Cluster().Lock(w.Until(world.DefaultTimeout+2*defaultTTL), "detached")
				w.WantFailure("Lock", err, "has released the witness", distlock.ErrNoQuorum)
			})
		})
	}
}

// The record is released, but its cluster runs, and only finds the new pod late.
func TestVirtualAddingTheWitnessAgainAdvisesNoReform(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withPeers, withStore(w.store))
		s.change(withPeers)
		s.update(s.all()...)
		w.Within(time.Minute, "the record is released", func() bool { return w.record().State == record.Released })

		s.change(withStore(w.store))
		next := s.startPod()
		w.Net.Isolate(next.IP)
		time.Sleep(12 * time.Second)
		explains(next, "has released the witness")
		wantNoReformAdvised(w.World)
		time.Sleep(advice.GoneAfter)
		explains(next, "confirm that with Reform")
		w.Net.HealAll()
		w.run(time.Minute, next)
	})
}

func TestVirtualAddingAWitnessWithAnEmptyListStalls(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withPeers)
		s.locked(func() { s.hidden = true })
		s.change(withPeers, withStore(w.store))
		next := s.startPod()
		_, err := next.Cluster().Lock(w.Until(10*time.Second), "key")
		w.WantFailure("Lock", err, "Peers and Discover list no process", distlock.ErrNoQuorum)
		if strings.Contains(err.Error(), "Reform") {
			w.T.Errorf("DNS may only be late, and the advice is already: %v", err)
		}
		_, err = next.Cluster().Lock(w.Until(50*time.Second), "key")
		w.WantFailure("Lock", err, "confirm with Reform that none does", distlock.ErrNoQuorum)
		s.locked(func() { s.hidden = false })
		w.run(5*time.Second, next)
	})
}

// A cluster without the witness has started since the clean end, and a new pod reaches it late.
func TestVirtualAnEndedRecordNeedsARollCall(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withPeers, withStore(w.store))
		s.stopPods(s.all()...)
		w.run(defaultTTL+time.Second, s.startPod()) // only the grace period
		s.stopPods(s.all()...)

		s.change(withPeers)
		w.run(time.Minute, s.startPod(), s.startPod(), s.startPod())
		s.change(withPeers, withStore(w.store))
		next := s.startPod()
		w.Net.Isolate(next.IP)
		_, err := next.Cluster().Lock(w.Until(defaultTTL-3*time.Second), "key")
		w.WantFailure("Lock", err, "once the listed addresses respond", distlock.ErrNoQuorum)
		w.Net.HealAll()
		w.run(defaultTTL, next)
		time.Sleep(3 * world.DefaultTimeout)
		if r := w.record(); !r.HasEnded() {
			w.Errorf("the pod has replaced the record: %+v", r)
		}
	})
}

func TestVirtualAClusterGoesOnBesideAnotherServicesRecord(t *testing.T) {
	withWitness(t, func(w witnessed) {
		other := w.deploy(1, withStore(w.store), withOwnSecret("a"))
		s := w.deploy(3, withPeers, withOwnSecret("b"), withLongLocks)
		lockWith(s.all()[0], "detached", distlock.Detached(time.Hour))
		held := other.all()[0].Lock("held")
		s.change(withPeers, withStore(w.store), withOwnSecret("b"))
		s.update(s.all()...)
		time.Sleep(2 * world.DefaultTimeout)
		w.Leader(s.all()...).Crash()
		time.Sleep(2 * world.DefaultTimeout)
		w.wantDetached(w.Leader(w.Running()[1:]...), "detached", true)
		w.wantHeld(held)
		w.WantLogged("another cluster uses the record of the witness")
	})
}

func TestVirtualAnotherServiceLetsTheOwnerOfTheRecordRestart(t *testing.T) {
	for _, listed := range []bool{false, true} {
		t.Run(fmt.Sprint("Peers ", listed), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				deploy := func(n int, word string) *podSet {
					if listed {
						return w.deploy(n, withStore(w.store), withOwnSecret(word), withPeers)
					}
					return w.deploy(n, withStore(w.store), withOwnSecret(word))
				}
				s, foreign := deploy(3, "a"), deploy(0, "b").startPod()
				time.Sleep(time.Minute)
				s.stopPods(s.all()...)
				time.Sleep(3 * time.Second)
				explains(foreign, "may belong to another service")
				owner := s.startPod()
				if listed {
					time.Sleep(defaultTTL) // its grace period
				}
				s.keepsGranting(owner, 2*world.DefaultTimeout)
			})
		})
	}
}

func TestVirtualDataDirIsRemovedWithAWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(3, withStore(w.store), withDataDir)
		_, old := w.run(time.Second, s.all()...)
		s.stopPods(s.all()...)

		empty := s.startPod() // a volume that is missing is no reason to drop the locks
		_, err := empty.Cluster().Lock(w.Until(2*world.DefaultTimeout), "key")
		w.WantFailure("Lock", err, "Reform", distlock.ErrNoQuorum)
		empty.Crash()

		s.change(withStore(w.store))
		if least, _ := w.run(world.DefaultTimeout+defaultTTL+5*time.Second, s.startPod()); least <= old {
			w.Errorf("fence %d follows %d", least, old)
		}
	})
}

// Each cluster has a record of its own. When they reach each other, the younger one ends.
func TestVirtualTwoClustersWithWitnessesMeet(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(1, withPeers, withStore(w.store))
		held := s.all()[0].Lock("key")
		s.change(withStore(distlocktest.NewWitness()))
		younger := s.startPod() // it has no Peers, but the name of the other one lists it
		w.Net.Isolate(younger.IP)
		w.run(world.AfterLoss, younger)
		w.Net.HealAll()
		w.Within(15*time.Second, "the younger cluster ends", func() bool { return younger.Cluster().Err() != nil })
		w.WantLogged("two clusters of one group have met")
		w.wantHeld(held)
	})
}

// The witness cannot be released yet. The rollback must wait, and not stop all voters.
func TestVirtualARollbackWaitsForTheRelease(t *testing.T) {
	for reason, before := range map[string]func(s *podSet){
		"the fencing tokens are ahead of the clock": func(s *podSet) {
			for _, m := range s.all() {
				m.Crash()
			}
			s.run(defaultTTL+2*time.Second, s.all()...)
		},
		"cannot use the witness": func(s *podSet) {
			s.store.Fail()
			time.AfterFunc(30*time.Second, s.store.Heal)
			time.Sleep(5 * time.Second)
		},
	} {
		t.Run(reason, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				s := w.deploy(1, withPeers, withStore(w.store), withTimeout(time.Minute))
				lockWith(s.all()[0], "detached", distlock.Detached(time.Hour)) // needs the witness
				before(s)
				old := s.all()[0]
				s.change(withPeers)
				next := s.startPod()
				time.Sleep(5 * time.Second)
				if _, text := next.Ready(); !strings.Contains(text, reason) {
					w.Errorf("/readyz says %q", text)
				}
				if !s.becomesReady(next, time.Minute) {
					w.Fatalf("the rollback stalls")
				}
				s.stopPods(old)
				w.wantDetached(next, "detached", true)
			})
		})
	}
}

// One of two listed machines is off. After a clean end the other one is enough, whatever Expect is.
func TestVirtualOneProcessStartsAfterACleanEnd(t *testing.T) {
	for _, c := range []struct{ voters, expect int }{{1, 1}, {3, 2}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				pods := w.pods(2)
				for _, m := range pods {
					m.Config.Peers, m.Config.Voters, m.Config.Expect = []string{pods[0].Config.Bind, pods[1].Config.Bind}, c.voters, c.expect
				}
				w.run(time.Minute, pods...)
				time.Sleep(5 * time.Second)
				w.Succeeds(pods[1].Leave(w.Until(20 * time.Second)))
				w.Net.Isolate(pods[1].IP)
				w.Succeeds(pods[0].Leave(w.Until(20 * time.Second)))
				w.run(15*time.Second, pods[0])
			})
		})
	}
}

package simulation_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_restore_test.go with the locks that a cluster refuses or holds
// back.

func TestVirtualAClusterWithoutStorageRefusesLongLocks(t *testing.T) {
	const ttl = fixture.DefaultSessionTTL
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.DefaultSessionTTL)
		w.StartVoters(3)
		o := persistent{World: w}
		client := w.NewMember() // its own settings would accept any duration
		client.Config.NoVote, client.Config.Expect, client.Config.SessionTTL = true, 1, time.Minute
		client.Config.Peers = w.Peers
		client.Start()
		o.awaitGrants(client)
		c := client.Cluster()
		before, err := c.Stats(w.Until(time.Second))
		w.Succeeds(err)

		wantRefusal := func(what string, err error) {
			w.WantFailure(what, err, "a Witness or a DataDir", distlock.ErrInvalid)
		}
		for _, opts := range [][]distlock.LockOption{
			{distlock.Detached(ttl + time.Second)},
			{distlock.Cooldown(time.Hour)},
			{distlock.Detached(ttl), distlock.Cooldown(time.Second)},
		} {
			_, err := c.Lock(w.Until(time.Second), "k", opts...)
			if err == nil {
				w.Fatalf("an acknowledged grant is lost with its cluster, because nothing stores it")
			}
			wantRefusal("Lock", err)
		}
		if after, err := c.Stats(w.Until(time.Second)); err != nil || after.Grants != before.Grants {
			w.Errorf("Stats() = %+v, %v, want %d grants as before the refusals", after, err, before.Grants)
		}
		w.WantLogged("a long detached lock or cooldown is refused")
		o.wantFinding(w.Members[1], "long-lock-refused", diagnose.Bad)

		l := o.lock(client, "k", distlock.Detached(ttl))
		wantRefusal("Lock.Extend", l.Extend(w.Until(time.Second), time.Hour))
		wantRefusal("Cluster.Extend", c.Extend(w.Until(time.Second), l.Handle(), time.Hour))
		w.Succeeds(l.Extend(w.Until(time.Second), ttl))
		h := o.lock(client, "cools", distlock.Detached(ttl/2), distlock.Cooldown(ttl/2)).Handle()
		wantRefusal("Cluster.Extend with a cooldown", w.Members[0].Cluster().Extend(w.Until(time.Second), h, ttl))
		w.Succeeds(o.lock(client, "ttl", distlock.TTL(time.Hour), distlock.Cooldown(ttl)).Extend(w.Until(time.Second), 2*time.Hour))
	})
}

func TestVirtualALoneProcessRefusesLongLocks(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		m := w.NewMember()
		m.Config.Expect = 1
		_, err := m.Start().Lock(w.Until(time.Minute), "k", distlock.Detached(time.Hour))
		w.WantFailure("Lock", err, "a Witness or a DataDir (DISTLOCK_DATA_DIR)", distlock.ErrInvalid)
	})
}

// With Peers, as on Kubernetes, the first cluster only adds its witness as its grace period ends.
func TestVirtualALongLockAtTheFirstStartWaitsForTheGracePeriod(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		o := persistent{World: w, store: distlocktest.NewWitness()}
		w.Add(3, world.DefaultSessionTTL, world.Restarts, func(m *world.Member) { m.Config.Witness = o.store })
		var calls sync.WaitGroup
		for i, m := range w.Members {
			c := m.Start()
			calls.Go(func() {
				if _, err := c.Lock(w.Until(time.Minute), fmt.Sprint("migrate/", i), distlock.Detached(time.Hour)); err != nil {
					w.Errorf("no other request explains a refusal: %v", err)
				}
			})
		}
		calls.Wait()
		o.crashAndRestart(w.Members...)
		for i, m := range w.Members {
			o.wantBusy(m, fmt.Sprint("migrate/", i))
		}
	})
}

// The client has been refused before, and keeps its session throughout.
func TestVirtualLongLocksWorkOnceAWitnessIsAdded(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.DefaultSessionTTL)
		w.StartVoters(3)
		voters, client, store := w.LeaderFirst(), w.NewMember(), distlocktest.NewWitness()
		client.Config.NoVote, client.Config.Peers = true, w.Peers
		lock := func() error {
			_, err := client.Cluster().Lock(w.Until(world.AMoment), "k", distlock.Detached(time.Hour))
			return err
		}
		client.Start()
		persistent{World: w}.awaitGrants(client)
		for _, m := range voters {
			w.WantFailure("Lock", lock(), "", distlock.ErrInvalid)
			w.LeaveInTurn(m)
			m.Config.Witness = store
			m.Start()
			w.Within(time.Minute, "all votes", func() bool { return w.VoterCount() == 3 })
		}
		time.Sleep(world.AMoment)
		w.Succeeds(lock())
		if named := w.ReadRecord(store).Detached.Named; len(named) != 1 {
			w.Errorf("the record names the locks %+v, want one", named)
		}
	})
}

func startWithoutWitness(w *world.World, opts ...func(*world.Member)) persistent {
	w.Add(3, append(opts, world.DefaultSessionTTL, world.Restarts)...)
	w.StartVoters(3)
	return persistent{World: w, store: distlocktest.NewWitness(), all: w.LeaderFirst()}
}

// addWitness adds o.store in a rolling update. The leader stays when the last process without it
// leaves, so no link is renewed, and o.all[1] still has the policy of a cluster without a witness.
func (o persistent) addWitness() {
	for _, m := range o.all {
		o.LeaveInTurn(m)
		m.Config.Witness = o.store
		m.Start()
		o.Within(time.Minute, "all votes", func() bool { return o.VoterCount() == 3 })
		time.Sleep(world.AMoment)
		if m == o.all[0] {
			m.Campaign()
			o.Leader(m)
		}
	}
}

// Nobody has asked the record to cover this lock.
func TestVirtualAShortLockIsRecordedEvenIfItsCallerDidNotAsk(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		o := startWithoutWitness(w, world.AcceptsLongLocks)
		m := o.all[1]
		o.Unlock(m.Lock("warm-up")) // waits out the grace period
		end := time.Now().Add(shortExpiry)
		o.lock(m, "k", distlock.Detached(shortExpiry))
		o.addWitness()
		o.crashAndRestart(o.all...)
		o.wantLockedUntil(end, m, "k")
	})
}

func TestVirtualAnExtensionIsRecordedOnceAWitnessIsAdded(t *testing.T) {
	for name, extend := range map[string]func(context.Context, *distlock.Cluster, *distlock.Lock) error{
		"by its holder": func(ctx context.Context, _ *distlock.Cluster, l *distlock.Lock) error {
			return l.Extend(ctx, shortExpiry)
		},
		"by its handle": func(ctx context.Context, c *distlock.Cluster, l *distlock.Lock) error {
			return c.Extend(ctx, l.Handle(), shortExpiry)
		},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				o := startWithoutWitness(w)
				o.addWitness()
				m := o.all[1]
				l := o.lock(m, "k", distlock.Detached(5*time.Second))
				end := time.Now().Add(shortExpiry)
				w.Succeeds(extend(w.Until(world.AMoment), m.Cluster(), l))
				o.crashAndRestart(o.all...)
				o.wantLockedUntil(end, m, "k")
			})
		})
	}
}

// A follower's commit takes two round trips. With a witness, the first short lock has warmed up.
func TestVirtualADetachedLockTakesTwoCommitsAndNoCall(t *testing.T) {
	const rtt = 100 * time.Millisecond
	for name, c := range map[string]struct {
		setUp  func(*world.Member, distlock.Witness)
		expiry time.Duration
	}{
		"no storage": {func(*world.Member, distlock.Witness) {}, fixture.DefaultSessionTTL},
		"on disk":    {func(m *world.Member, _ distlock.Witness) { world.OnDisk(m) }, time.Hour},
		"on disk with a witness": {func(m *world.Member, store distlock.Witness) {
			world.OnDisk(m)
			m.Config.Witness, m.Config.Expect = store, 3
		}, time.Hour},
		"a witness": {func(m *world.Member, store distlock.Witness) { m.Config.Witness = store }, shortExpiry},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				store := distlocktest.NewWitness()
				w.Add(3, world.DefaultSessionTTL, func(m *world.Member) { c.setUp(m, store) })
				w.StartVoters(3)
				o := persistent{World: w}
				o.awaitGrants(w.Members...)
				m := w.LeaderFirst()[1]
				if c.expiry == shortExpiry {
					o.Unlock(o.lock(m, "k", distlock.Detached(c.expiry)))
				}
				w.Net.SetDelays(rtt/2, 0)
				var times []time.Duration
				for range 20 {
					began := time.Now()
					l := o.lock(m, "k", distlock.Detached(c.expiry))
					w.Succeeds(l.Extend(w.Until(time.Second), c.expiry))
					o.Unlock(l)
					times = append(times, time.Since(began))
					time.Sleep(time.Second)
				}
				// A commit in the background, as for a renewal, delays some rounds, but a further call would
				// delay all rounds.
				slices.Sort(times)
				w.WantBetween("the median of four commits", times[len(times)/2], 8*rtt, 9*rtt-time.Millisecond)
			})
		})
	}
}

// The calls wait while their keys are granted, but no work runs. The longer outage ends all
// sessions.
func TestVirtualAWitnessOutageStartsNoCooldown(t *testing.T) {
	for name, c := range map[string]struct {
		outage time.Duration
		opts   []distlock.LockOption
	}{
		"the grant expires":   {7 * time.Second, []distlock.LockOption{distlock.Detached(5 * time.Second), distlock.Cooldown(time.Hour)}},
		"the session is lost": {30 * time.Second, []distlock.LockOption{distlock.Cooldown(time.Hour)}},
	} {
		t.Run(name, func(t *testing.T) {
			withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
				o.cutWitness(true)
				time.AfterFunc(c.outage, func() { o.cutWitness(false) })
				var calls sync.WaitGroup
				for i := range 6 {
					calls.Go(func() {
						l, err := o.all[1].Cluster().Lock(o.Until(time.Minute), fmt.Sprint("k", i), c.opts...)
						if err != nil {
							o.Errorf("no other request explains a refusal: %v", err)
							return
						}
						o.Unlock(l)
					})
					time.Sleep(time.Second)
				}
				calls.Wait()
			})
		})
	}
}

func TestVirtualLocksThatPredateAFullWitnessBlockNoFreeKey(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		o, store := startWithoutWitness(w, world.AcceptsLongLocks), newPagedStore()
		store.allow(0)
		o.store = store
		locks := o.lockMany(o.all[1], moreThanNamed, 24*time.Hour)
		o.addWitness()
		o.crashAndRestart(o.all[:2]...)
		o.wantExactly(o.all[0], locks) // the survivor reports those that aren't stored

		o.crashAndRestart(o.all...)
		m := o.all[0]
		o.wantFree(m, "free")
		restored, err := m.Cluster().Locks(o.Until(time.Second), "order/")
		if err != nil || len(restored) < 15 {
			o.Errorf("Locks() = %d locks, %v, want the 15 or more that fit in the record", len(restored), err)
		}
	})
}

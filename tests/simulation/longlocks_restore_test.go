package simulation_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/webtest"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests check that detached locks and cooldowns outlast their cluster, and what that costs.

const (
	shortExpiry = wire.ShortLimit
	longExpiry  = wire.ShortLimit * 3
	// moreThanNamed is more locks than a witness record can name.
	moreThanNamed = wire.MaxRestored + 10
)

// persistent is a service with the default timeouts, whose processes restart in place.
type persistent struct {
	*world.World
	store distlock.Witness // nil if the service has no witness
	all   []*world.Member  // the first leader comes first
}

func withPersistent(t *testing.T, n int, store distlock.Witness, f func(o persistent)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) { f(startPersistent(w, n, store)) })
}

func startPersistent(w *world.World, n int, store distlock.Witness) persistent {
	w.Net.SetDelays(time.Millisecond, 0)
	o := persistent{World: w, store: store}
	if store == nil {
		w.Add(n, world.DefaultSessionTTL, world.Restarts, world.AcceptsLongLocks)
	}
	for len(w.Members) < n {
		o.newProcess()
	}
	for _, m := range w.Members {
		m.Start()
	}
	o.awaitGrants(w.Members...)
	w.Within(time.Minute, "all votes", func() bool { return w.VoterCount() == min(n, 3) || n == 2 })
	time.Sleep(world.AMoment)
	o.all = w.LeaderFirst()
	return o
}

func (o persistent) newProcess() *world.Member {
	m := o.NewMember()
	world.DefaultSessionTTL(m)
	world.Restarts(m)
	m.Config.Witness = &world.WitnessLine{Witness: o.store}
	return m
}

func (o persistent) lock(m *world.Member, key string, opts ...distlock.LockOption) *distlock.Lock {
	o.T.Helper()
	l, err := m.Cluster().Lock(o.Until(5*time.Minute), key, opts...)
	o.Succeeds(err)
	return l
}

func (o persistent) awaitGrants(members ...*world.Member) {
	o.T.Helper()
	for _, m := range members {
		o.Unlock(o.lock(m, "probe"))
	}
}

// fill makes m hold more long locks than the record can name.
func (o persistent) fill(m *world.Member) { o.lockMany(m, moreThanNamed, time.Hour) }

// lockMany acquires n detached locks, whose keys begin with "order/".
func (o persistent) lockMany(m *world.Member, n int, expiry time.Duration) []*distlock.Lock {
	const callers = 200
	locks := make([]*distlock.Lock, n)
	var calls sync.WaitGroup
	for first := range min(n, callers) {
		calls.Go(func() {
			for i := first; i < n; i += callers {
				locks[i] = o.lock(m, fmt.Sprint("order/", i), distlock.Detached(expiry))
			}
		})
	}
	calls.Wait()
	return locks
}

// wantExactly checks that, of the keys of lockMany, just those of the given locks are held.
func (o persistent) wantExactly(m *world.Member, locks []*distlock.Lock) {
	o.T.Helper()
	o.awaitGrants(m)
	all, err := m.Cluster().Locks(o.Until(time.Minute), "order/")
	o.Succeeds(err)
	held := map[string]bool{}
	for _, l := range all {
		held[l.Key] = true
	}
	for _, l := range locks {
		if !held[l.Key()] {
			o.Fatalf("an acknowledged grant is lost: %q is free, and %d keys are held, want %d", l.Key(), len(held), len(locks))
		}
	}
	if len(held) != len(locks) {
		o.Errorf("no other request explains a refusal: %d keys are held, want %d", len(held), len(locks))
	}
}

// wantFinding checks that m's dashboard has a finding with the given ID and level.
func (o persistent) wantFinding(m *world.Member, id string, level diagnose.Level) {
	o.T.Helper()
	var page diagnose.Overview
	o.Succeeds(json.Unmarshal(webtest.Send(m.Cluster().Handler(), "GET /overview").Body.Bytes(), &page))
	if !slices.ContainsFunc(page.Findings, func(f diagnose.Finding) bool { return f.ID == id && f.Level == level }) {
		o.Errorf("got the findings %+v, want %q with the level %q", page.Findings, id, level)
	}
}

func (o persistent) crashAndRestart(members ...*world.Member) {
	for _, m := range members {
		m.Crash()
	}
	time.Sleep(time.Second)
	for _, m := range members {
		m.Start()
	}
}

// wantLockedUntil checks that rival gets key after end, but not much later than a takeover and a
// grace period explain.
func (o persistent) wantLockedUntil(end time.Time, rival *world.Member, key string, opts ...distlock.LockOption) {
	o.T.Helper()
	o.Unlock(o.lock(rival, key, opts...))
	if early := time.Until(end); early > 0 {
		o.Fatalf("a reserved key was granted: %q, %v before its expiry", key, early)
	}
	o.WantBetween("the delay of the next grant after the expiry", time.Since(end), 0, world.AfterLoss+world.AMoment)
}

func (o persistent) wantFree(m *world.Member, key string) {
	o.T.Helper()
	l, err := m.Cluster().TryLock(o.Until(world.AfterLoss), key)
	if errors.Is(err, distlock.ErrHeld) {
		o.Fatalf("no other request explains a refusal: %v", err)
	}
	o.Succeeds(err)
	o.Unlock(l)
}

func (o persistent) wantBusy(m *world.Member, key string, opts ...distlock.LockOption) {
	o.T.Helper()
	switch _, err := m.Cluster().TryLock(o.Until(world.AfterLoss), key, opts...); {
	case err == nil:
		o.Errorf("a reserved key was granted: TryLock(%q) = nil, want ErrHeld", key)
	case !errors.Is(err, distlock.ErrHeld):
		o.Errorf("TryLock(%q) = %v, want ErrHeld", key, err)
	}
}

func (o persistent) cutWitness(isCut bool) {
	for _, m := range o.all {
		m.WitnessLine().Cut.Store(isCut)
	}
}

// Each case leaves only one source that knows of the lock.
func TestVirtualALockOutlastsItsCluster(t *testing.T) {
	for name, c := range map[string]struct {
		processes  int
		hasWitness bool
		// fail ends the cluster, whose last process is the holder. It returns the rival.
		fail func(o persistent) *world.Member
	}{
		"its holder survives": {6, false, func(o persistent) *world.Member {
			o.crashAndRestart(o.all[:5]...)
			return o.all[0]
		}},
		"a copy of the log survives": {3, false, func(o persistent) *world.Member {
			o.crashAndRestart(o.all[0], o.all[2])
			return o.all[0]
		}},
		"all processes crash": {2, true, func(o persistent) *world.Member {
			o.crashAndRestart(o.all...)
			return o.all[0]
		}},
		"the only process is partitioned": {1, true, func(o persistent) *world.Member {
			o.Net.Isolate(o.all[0].IP)
			o.cutWitness(true)
			rival := o.newProcess()
			rival.Start()
			return rival
		}},
		"the only process shuts down": {1, true, func(o persistent) *world.Member {
			_ = o.all[0].Leave(o.Until(time.Second)) // reports the lock with a cooldown
			o.all[0].Start()
			return o.all[0]
		}},
	} {
		for kind, option := range map[string]distlock.LockOption{"detached": distlock.Detached(longExpiry), "cooldown": distlock.Cooldown(longExpiry)} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				var store distlock.Witness
				if c.hasWitness {
					store = distlocktest.NewWitness()
				}
				withPersistent(t, c.processes, store, func(o persistent) {
					if clients := o.WithRole(distlock.Client); c.processes == 6 {
						o.all = append(slices.DeleteFunc(o.all, func(m *world.Member) bool { return m == clients[0] }), clients[0])
					}
					end := time.Now().Add(longExpiry)
					o.lock(o.all[len(o.all)-1], "k", option)
					if kind == "cooldown" {
						end = end.Add(o.all[0].Config.SessionTTL)
					}
					o.wantLockedUntil(end, c.fail(o), "k")
				})
			})
		}
	}
}

func TestVirtualAStandInAnswersToTheOldHandle(t *testing.T) {
	withPersistent(t, 2, distlocktest.NewWitness(), func(o persistent) {
		old := o.lock(o.all[1], "k", distlock.Detached(longExpiry))
		h := old.Handle()
		o.crashAndRestart(o.all...)
		c := o.all[0].Cluster()
		o.Succeeds(c.Extend(o.Until(world.AfterLoss), h, time.Hour))
		o.awaitGrants(o.all...)

		o.WantFailure("CheckFence", c.CheckFence(o.Until(time.Second), "k", old.Fence()), "", distlock.ErrStaleFence)

		time.Sleep(longExpiry)
		o.crashAndRestart(o.all...) // the stand-in is passed on like any other lock
		o.wantBusy(o.all[1], "k")
		o.Succeeds(o.all[0].Cluster().Release(o.Until(time.Second), h))
		o.wantFree(o.all[1], "k")
	})
}

// The record and the other survivors still report the lock, in any order.
func TestVirtualAnUnlockDuringTheOutageIsFinal(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 1100 * time.Millisecond, 3 * time.Second} {
		test := func(o persistent) {
			voters, standbys := o.WithRole(distlock.Voter), o.WithRole(distlock.Standby)
			l := o.lock(standbys[0], "k", distlock.Detached(time.Hour))
			time.Sleep(time.Second) // so that both standbys have the lock in their logs
			old, late := voters[0].ClusterID(), standbys[1]
			var unlock sync.WaitGroup
			unlock.Go(func() {
				time.Sleep(after + time.Microsecond)
				_ = l.Unlock(o.Until(time.Minute)) // may report the lost session
			})
			unlock.Go(func() { // makes one report come last
				for id := old; id == old || id.IsZero(); id = late.ClusterID() {
					time.Sleep(time.Millisecond)
				}
				late.Pause()
				time.Sleep(4 * time.Second)
				late.Thaw()
			})
			o.crashAndRestart(voters...)
			o.awaitGrants(o.all...)
			unlock.Wait()
			o.wantFree(voters[0], "k")
		}
		t.Run("a witness/"+after.String(), func(t *testing.T) { withPersistent(t, 5, distlocktest.NewWitness(), test) })
		t.Run("no witness/"+after.String(), func(t *testing.T) { withPersistent(t, 5, nil, test) })
	}
}

func TestVirtualAFreedLockLeavesTheRecord(t *testing.T) {
	for name, free := range map[string]func(o persistent, l *distlock.Lock){
		"Unlock": func(o persistent, l *distlock.Lock) { o.Unlock(l) },
		"ForceUnlock": func(o persistent, _ *distlock.Lock) {
			o.Succeeds(o.all[0].Cluster().ForceUnlock(o.Until(time.Second), "k"))
			time.Sleep(2 * record.MinRequestedInterval)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
				free(o, o.lock(o.all[0], "k", distlock.Detached(time.Hour)))
				o.crashAndRestart(o.all...)
				o.wantFree(o.all[0], "k")
			})
		})
	}
}

// Each case crashes right after its last call. The rival asks for an ordinary lock.
func TestVirtualTheWitnessCoversEveryExpiry(t *testing.T) {
	extend := func(o persistent, l *distlock.Lock, d time.Duration) (end time.Time) {
		end = time.Now().Add(d)
		o.Succeeds(l.Extend(o.Until(time.Second), d))
		return end
	}
	for name, last := range map[string]func(o persistent, m *world.Member) (end time.Time){
		"a short lock": func(o persistent, m *world.Member) time.Time {
			end := time.Now().Add(shortExpiry)
			o.lock(m, "k", distlock.Detached(shortExpiry))
			return end
		},
		"a short extension": func(o persistent, m *world.Member) time.Time {
			return extend(o, o.lock(m, "k", distlock.Detached(time.Second)), shortExpiry)
		},
		"a short cooldown that was held for long": func(o persistent, m *world.Member) time.Time {
			const cooldown = shortExpiry - fixture.DefaultSessionTTL
			o.lock(m, "k", distlock.Cooldown(cooldown))
			time.Sleep(5 * time.Minute)
			return time.Now().Add(fixture.DefaultSessionTTL + cooldown)
		},
		"a first long extension": func(o persistent, m *world.Member) time.Time {
			return extend(o, o.lock(m, "k", distlock.Detached(shortExpiry)), longExpiry)
		},
		"a longer extension": func(o persistent, m *world.Member) time.Time {
			l := o.lock(m, "k", distlock.Detached(longExpiry))
			extend(o, l, longExpiry)
			return extend(o, l, 2*longExpiry)
		},
		"a renewal without a write": func(o persistent, m *world.Member) time.Time {
			o.fill(m)
			l := o.lock(m, "k", distlock.Detached(longExpiry))
			extend(o, l, longExpiry)
			time.Sleep(longExpiry / 3)
			return extend(o, l, longExpiry)
		},
		"a key that looks like a job's": func(o persistent, m *world.Member) time.Time {
			end := time.Now().Add(longExpiry)
			_, err := m.Cluster().LockAll(o.Until(time.Second), []string{"a@gocron", "k"}, distlock.Detached(longExpiry))
			o.Succeeds(err)
			return end
		},
		"the first lock in a page": func(o persistent, m *world.Member) time.Time {
			for i := range moreThanNamed {
				o.Unlock(o.lock(m, fmt.Sprint("order/", i), distlock.Detached(longExpiry)))
			}
			time.Sleep(5 * time.Minute) // the record counts no page any more
			o.store.(*pagedStore).isRecordSlow.Store(true)
			end := time.Now().Add(longExpiry)
			_, err := m.Cluster().LockAll(o.Until(time.Second), tooLargeForTheRecord("k"), distlock.Detached(longExpiry))
			o.Succeeds(err)
			return end
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPersistent(t, 1, newPagedStore(), func(o persistent) {
				end := last(o, o.all[0])
				o.crashAndRestart(o.all...)
				o.wantLockedUntil(end, o.all[0], "k")
			})
		})
	}
}

// tooLargeForTheRecord returns key and some more, so that their lock must go into a page.
func tooLargeForTheRecord(key string) []string {
	keys := []string{key}
	for i := range record.MaxNamed/wire.MaxKey + 1 {
		keys = append(keys, fmt.Sprintf("%0*d", wire.MaxKey, i))
	}
	return keys
}

func TestVirtualShortLocksOnlyProlongTheGracePeriodWhileTheyAreInUse(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		takeover := func() time.Duration {
			began := time.Now()
			o.crashAndRestart(m)
			o.awaitGrants(m)
			return time.Since(began)
		}
		plain := takeover()
		o.Unlock(o.lock(m, "k", distlock.Detached(shortExpiry)))
		o.WantBetween("the extra wait for short locks", takeover()-plain, 0, 21*time.Second)

		o.Unlock(o.lock(m, "k", distlock.Detached(shortExpiry)))
		time.Sleep(4 * time.Minute)
		o.WantBetween("a takeover long after the last short lock", takeover(), 0, plain+time.Second/2)
	})
}

func TestVirtualNothingWaitsAfterACleanShutdown(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		o.lock(m, "expires", distlock.Detached(longExpiry))
		time.Sleep(longExpiry - 5*time.Second)
		short := o.lockMany(m, moreThanNamed, shortExpiry)
		o.Succeeds(m.Leave(o.Until(time.Minute)))
		time.Sleep(10 * time.Second)
		m.Start()
		for _, key := range []string{"free", "expires"} {
			_, err := m.Cluster().TryLock(o.Until(time.Second), key, distlock.Detached(shortExpiry))
			o.Succeeds(err)
		}
		o.wantExactly(m, short)
	})
}

func TestVirtualOnlyNewLongLocksWaitOutAWitnessOutage(t *testing.T) {
	withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[1]
		renewed := o.lock(m, "renewed", distlock.Detached(longExpiry))
		o.Succeeds(renewed.Extend(o.Until(time.Second), longExpiry))
		o.Unlock(o.lock(m, "short", distlock.Detached(shortExpiry))) // the first one waits for a write
		o.cutWitness(true)

		began := time.Now()
		short := o.lock(m, "short", distlock.Detached(shortExpiry))
		o.Succeeds(short.Extend(o.Until(time.Second), shortExpiry))
		o.Succeeds(renewed.Extend(o.Until(time.Second), longExpiry))
		o.Unlock(short)
		o.WantBetween("short locks and renewals", time.Since(began), 0, 50*time.Millisecond)

		_, err := m.Cluster().Lock(o.Until(time.Second), "long", distlock.Detached(longExpiry))
		o.WantFailure("a long lock", err, "the witness has not recorded it", context.DeadlineExceeded)
		o.wantFree(m, "long")
		time.AfterFunc(time.Second, func() { o.cutWitness(false) })
		o.Unlock(o.lock(m, "long", distlock.Detached(longExpiry)))
	})
}

func TestVirtualASurvivorKeepsJobsPaused(t *testing.T) {
	withPersistent(t, 3, nil, func(o persistent) {
		runs := make(chan struct{}, 10)
		register := func(m *world.Member) {
			c := m.Cluster()
			go func() { // returns when the process stops
				_ = c.RunSingleton(o.T.Context(), "mailer", func(ctx context.Context) error {
					runs <- struct{}{}
					<-ctx.Done()
					return nil
				})
			}()
		}
		register(o.all[0])
		<-runs
		o.Succeeds(o.all[0].Cluster().PauseJob(o.Until(time.Second), "mailer"))
		o.crashAndRestart(o.all[:2]...)
		register(o.all[0])
		o.awaitGrants(o.all...)
		time.Sleep(time.Minute)
		if len(runs) > 0 {
			o.Fatalf("the paused job has run in the new cluster")
		}
		o.Succeeds(o.all[1].Cluster().ResumeJob(o.Until(time.Second), "mailer"))
		o.Within(world.AMoment, "a run", func() bool { return len(runs) > 0 })
	})
}

// The call reaches the next leader before that leader's cluster has even formed.
func TestVirtualAnExtendWaitsThroughATakeover(t *testing.T) {
	for crashed := range 2 {
		t.Run(fmt.Sprint(crashed), func(t *testing.T) {
			withPersistent(t, 2, distlocktest.NewWitness(), func(o persistent) {
				holder := o.all[1-crashed]
				h := o.lock(holder, "k", distlock.Detached(time.Hour)).Handle()
				o.all[crashed].Crash()
				time.Sleep(world.AMoment)
				o.Succeeds(holder.Cluster().Extend(o.Until(2*time.Minute), h, time.Hour))
			})
		})
	}
}

// A read that blocks during the outage reaches the new cluster before the lock has been restored.
func TestVirtualAReadWaitsForALockThatMayBeRestored(t *testing.T) {
	for name, read := range map[string]func(context.Context, *distlock.Cluster) ([]distlock.Holder, error){
		"Holders": func(ctx context.Context, c *distlock.Cluster) ([]distlock.Holder, error) {
			return c.Holders(ctx, "freeze")
		},
		"Inspect": func(ctx context.Context, c *distlock.Cluster) ([]distlock.Holder, error) {
			info, err := c.Inspect(ctx, "freeze")
			return info.Holders, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 3, func(w *world.World) {
				w.Add(3, world.AcceptsLongLocks)
				w.StartVoters(3)
				order := w.LeaderFirst()
				survivor := order[2].Cluster()
				_, err := survivor.Lock(w.Until(time.Minute), "freeze", distlock.Detached(time.Hour))
				w.Succeeds(err)
				order[0].Crash()
				order[1].Crash()
				time.Sleep(10 * time.Second)
				w.Succeeds(survivor.Reform(w.Until(10 * time.Second)))
				if holders, err := read(w.Until(time.Minute), survivor); len(holders) != 1 || err != nil {
					w.Errorf("an acknowledged grant is lost: got the holders %v and the error %v, want one holder", holders, err)
				}
			})
		})
	}
}

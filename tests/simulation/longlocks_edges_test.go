package simulation_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_restore_test.go with extensions, and with several clusters in a
// row.

func (o persistent) newClient() *world.Member {
	m := o.newProcess()
	m.Config.NoVote = true
	m.Start()
	o.awaitGrants(m)
	return m
}

func TestVirtualARefusedTryLockWithACooldownIsHarmless(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		held := o.lock(m, "k")
		o.wantBusy(m, "k", distlock.Cooldown(time.Second))
		time.Sleep(time.Minute)
		o.Unlock(held)
	})
}

func TestVirtualAnExtensionInTheGracePeriodIsRecorded(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		h := o.lock(m, "k", distlock.Detached(longExpiry)).Handle()
		o.crashAndRestart(m)
		o.Succeeds(m.Cluster().Extend(o.Until(time.Minute), h, time.Hour))
		o.crashAndRestart(m)
		time.Sleep(2 * longExpiry)
		o.wantBusy(m, "k", distlock.Detached(longExpiry))
	})
}

func TestVirtualAnExtensionIsNotConfirmedByTheNextCluster(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m, client := o.all[0], o.newClient()
		h := o.lock(m, "k", distlock.Detached(longExpiry)).Handle()
		result := make(chan error)
		o.cutWitness(true)
		time.AfterFunc(time.Second/2, func() { o.cutWitness(false) })
		go func() { result <- client.Cluster().Extend(o.Until(time.Minute), h, time.Hour) }()
		time.Sleep(50 * time.Millisecond) // committed, but not recorded
		o.crashAndRestart(m)
		o.Succeeds(<-result)
		time.Sleep(2 * longExpiry)
		o.wantBusy(m, "k", distlock.Detached(longExpiry))
	})
}

func TestVirtualExtendReportsALockThatIsLostWhileItWaits(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		l := o.lock(o.all[0], "k", distlock.Detached(20*time.Second))
		o.cutWitness(true)
		time.AfterFunc(3*time.Minute, func() { o.cutWitness(false) })
		began := time.Now()
		err := l.Extend(o.Until(10*time.Minute), time.Hour)
		if err == nil || time.Since(began) > time.Minute {
			o.Errorf("Extend() = %v after %v, and Err() = %v", err, time.Since(began), l.Err())
		}
	})
}

func TestVirtualOneExtensionDoesNotRestartAtATakeover(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		end := time.Now().Add(time.Hour)
		o.Succeeds(o.lock(m, "k", distlock.Detached(20*time.Second)).Extend(o.Until(time.Second), time.Hour))
		time.Sleep(4 * time.Minute)
		o.crashAndRestart(m)
		o.awaitGrants(m)
		if late := o.lateBy(m, "k", end); late > time.Minute {
			o.Errorf("the key is free %v after its expiry", late)
		}
	})
}

func TestVirtualAShortenedExpiryStaysShort(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		l := o.lock(m, "k", distlock.Detached(longExpiry))
		o.Succeeds(l.Extend(o.Until(time.Second), 24*time.Hour))
		for range 6 {
			time.Sleep(longExpiry / 4)
			o.Succeeds(l.Extend(o.Until(time.Second), longExpiry))
		}
		end := time.Now().Add(longExpiry)
		o.crashAndRestart(m)
		o.awaitGrants(m)
		if late := o.lateBy(m, "k", end); late > time.Minute {
			o.Errorf("the key is free %v after its expiry", late)
		}
	})
}

func (o persistent) lateBy(m *world.Member, key string, end time.Time) time.Duration {
	holders, err := m.Cluster().Holders(o.Until(time.Minute), key)
	if len(holders) != 1 || err != nil {
		o.Fatalf("Holders(%q) = %v, %v, want one holder", key, holders, err)
	}
	return time.Now().Add(holders[0].ExpiresIn).Sub(end)
}

func TestVirtualALockExpiresAcrossShortLivedClusters(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		began := time.Now()
		o.lock(m, "k", distlock.Detached(shortExpiry))
		for time.Since(began) < 3*time.Minute {
			o.Succeeds(m.Leave(o.Until(time.Minute)))
			time.Sleep(time.Minute - time.Second)
			m.Start()
			if _, err := m.Cluster().TryLock(o.Until(time.Minute), "k", distlock.Detached(shortExpiry)); err == nil {
				return
			}
		}
		o.Errorf("a lock for %v is still held after %v, with %v to go", shortExpiry, time.Since(began), o.lateBy(m, "k", time.Now()))
	})
}

func TestVirtualShortLocksNeedNoWitnessAfterALeaderChange(t *testing.T) {
	for _, onDisk := range []bool{false, true} {
		t.Run(fmt.Sprint("disk=", onDisk), func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Net.SetDelays(time.Millisecond, 0)
				o := persistent{World: w, store: distlocktest.NewWitness()}
				for range 3 {
					m := o.newProcess()
					m.Config.WitnessTimeout = 3 * time.Minute
					if onDisk {
						world.OnDisk(m)
						m.Config.Expect = 3
					}
				}
				for _, m := range w.Members {
					m.Start()
				}
				o.awaitGrants(w.Members...)
				w.Within(time.Minute, "all votes", func() bool { return w.VoterCount() == 3 })
				time.Sleep(2 * time.Minute)
				o.all = w.LeaderFirst()
				// The first one waits for a write.
				o.Unlock(o.lock(o.all[1], "k", distlock.Detached(shortExpiry)))
				o.cutWitness(true)
				o.all[0].Crash()
				o.Unlock(o.lock(o.all[1], "ordinary"))
				_, err := o.all[1].Cluster().Lock(o.Until(20*time.Second), "k", distlock.Detached(shortExpiry))
				o.Succeeds(err)
			})
		})
	}
}

func TestVirtualAnExtensionWithALongCooldownIsRecorded(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		l := o.lock(m, "k", distlock.Detached(5*time.Second), distlock.Cooldown(longExpiry))
		// After this lock, a short extension needs no call.
		o.Unlock(o.lock(m, "other", distlock.Detached(shortExpiry)))
		end := time.Now().Add(shortExpiry + longExpiry)
		o.Succeeds(m.Cluster().Extend(o.Until(time.Second), l.Handle(), shortExpiry))
		o.crashAndRestart(m)
		o.wantLockedUntil(end, m, "k")
	})
}

// The holder learns of each renewal in time, although no other lock is granted for 30 s.
func TestVirtualAShortLockIsRenewedThroughATakeover(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		m, holder := o.all[0], o.newClient()
		h := o.lock(holder, "k", distlock.Detached(shortExpiry)).Handle()
		o.crashAndRestart(m)
		for range 6 {
			time.Sleep(shortExpiry / 3)
			o.Succeeds(holder.Cluster().Extend(o.Until(shortExpiry/3), h, shortExpiry))
		}
		o.wantBusy(m, "k")
	})
}

// After the first restart, the locks are stand-ins, which belong to no session.
func TestVirtualAClientKeepsItsLocksThroughGracefulRestarts(t *testing.T) {
	withPersistent(t, 1, distlocktest.NewWitness(), func(o persistent) {
		voter, holder := o.all[0], o.newClient()
		o.fill(holder)
		for range 2 {
			o.Succeeds(voter.Leave(o.Until(time.Minute)))
			voter.Start()
			o.awaitGrants(voter, holder)
			for i := range moreThanNamed {
				o.wantBusy(voter, fmt.Sprint("order/", i))
			}
		}
	})
}

func TestVirtualManyDetachedLocksAllowACleanShutdown(t *testing.T) {
	withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
		o.fill(o.all[1])
		var leaves sync.WaitGroup
		for _, m := range o.all {
			leaves.Go(func() { o.Succeeds(m.Leave(o.Until(time.Minute))) })
		}
		leaves.Wait()
		if r := o.ReadRecord(o.store); !r.HasEnded() {
			o.Errorf("the record's state is %v, want a clean shutdown", r.State)
		}
	})
}

func TestVirtualAShortLockCoversShorterOnesDuringAWitnessOutage(t *testing.T) {
	withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[1]
		o.Unlock(o.lock(m, "k", distlock.Detached(shortExpiry)))
		o.cutWitness(true)
		defer o.cutWitness(false)
		time.Sleep(world.AMoment)
		_, err := m.Cluster().Lock(o.Until(time.Second), "long", distlock.Cooldown(time.Hour))
		o.WantFailure("Lock", err, "the witness has not recorded it yet")
		_, err = m.Cluster().Lock(o.Until(time.Second), "k", distlock.Cooldown(5*time.Second))
		o.Succeeds(err)
	})
}

// The last leader's term is only milliseconds old when it leaves, so it hasn't read the record.
func TestVirtualAFullStopKeepsTheLocksWhileTheWitnessFalters(t *testing.T) {
	for name, c := range map[string]struct {
		outage, call time.Duration
		expiry       time.Duration
	}{
		"a long lock in a brief outage":  {outage: 300 * time.Millisecond, expiry: longExpiry},
		"a short lock in a brief outage": {outage: 300 * time.Millisecond, expiry: fixture.DefaultSessionTTL},
		"a long lock in a slow witness":  {call: 1200 * time.Millisecond, expiry: longExpiry},
		"a short lock in a slow witness": {call: 600 * time.Millisecond, expiry: fixture.DefaultSessionTTL},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				var call atomic.Int64 // a time.Duration
				o := startPersistent(w, 3, delayedWitness{world.NewTable(), func(ctx context.Context, _ bool) error {
					world.SleepWithin(ctx, time.Duration(call.Load()))
					return ctx.Err()
				}})
				m, end := o.all[1], time.Now().Add(c.expiry)
				o.lock(m, "k", distlock.Detached(c.expiry))
				call.Store(int64(c.call))
				if c.outage > 0 {
					o.cutWitness(true)
					time.AfterFunc(c.outage, func() { o.cutWitness(false) })
				}
				o.LeaveInTurn(o.all...)
				call.Store(0)
				m.Start()
				o.wantLockedUntil(end, m, "k")
			})
		})
	}
}

func TestVirtualTheAnnouncedRecoveryIncludesTheShortLocks(t *testing.T) {
	announcement := regexp.MustCompile(`(?:locks by about|the wait ends at) (\d\d:\d\d:\d\d)`)
	withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
		m := o.all[0]
		o.Unlock(o.lock(m, "k", distlock.Detached(shortExpiry)))
		o.all[1].Crash()
		o.all[2].Crash()
		var announced []string
		for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); {
			_, err := m.Cluster().Lock(o.Until(100*time.Millisecond), "free")
			if err == nil {
				break
			}
			if match := announcement.FindStringSubmatch(err.Error()); match != nil {
				announced = append(announced, match[1])
			}
		}
		// An election follows the takeover.
		earliest := time.Now().Add(-2 * time.Second).UTC().Format(time.TimeOnly)
		if announced = slices.Compact(announced); len(announced) == 0 || slices.Min(announced) < earliest {
			o.Errorf("the errors announce the times %v, want none before %s", announced, earliest)
		}
	})
}

func TestVirtualErrBusyGivesTheTimeLeftAndTheHolder(t *testing.T) {
	withPersistent(t, 3, distlocktest.NewWitness(), func(o persistent) {
		holder, rival := o.all[1], o.all[2]
		o.lock(holder, "detached", distlock.Detached(time.Hour))
		o.Succeeds(holder.Cluster().Release(o.Until(time.Second), o.lock(holder, "cooling", distlock.Cooldown(time.Hour)).Handle()))
		o.Succeeds(holder.Leave(o.Until(time.Minute)))
		for key, want := range map[string]string{"detached": fmt.Sprintf("; acquired by %q, it expires in ", holder.Config.Name), "cooling": "; it expires in "} {
			_, err := rival.Cluster().TryLock(o.Until(time.Second), key)
			o.WantFailure("TryLock", err, want, distlock.ErrBusy)
		}
		time.Sleep(30 * time.Second)
		_, err := rival.Cluster().Lock(o.Until(time.Minute), "detached")
		o.WantFailure("Lock", err, `", it expires in 58m`, distlock.ErrBusy)
		_, err = rival.Cluster().Lock(o.Until(time.Minute), "cooling")
		o.WantFailure("Lock", err, "; it expires in 57m", distlock.ErrBusy)
	})
}

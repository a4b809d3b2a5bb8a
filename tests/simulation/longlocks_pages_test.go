package simulation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/webtest"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_restore_test.go with the pages in which the witness stores long
// locks.

const (
	// severalPages is a number of locks that fills several pages.
	severalPages = 700
	// witnessCall is how long a call to a pagedStore takes.
	witnessCall = 20 * time.Millisecond
	// leaseOverhead is the most that etcd keeps beside the record, for each version of a Lease.
	leaseOverhead = 2800
)

// errLostReply makes a pagedStore apply a swap, and then fail it.
var errLostReply = errors.New("the reply was lost")

// pagedStore is a witness that counts its calls for pages, and can fail or delay them.
type pagedStore struct {
	*world.Table
	hidesClock    bool // like a user's own witness, it doesn't report its time
	fault         atomic.Pointer[func(page int, isSwap bool) error]
	loads, writes atomic.Int64
	bytes         atomic.Int64 // what all swaps cost, including those of the record
	callTime      atomic.Int64 // replaces witnessCall, unless it is 0
	isKubernetes  bool         // it asks for pacing, and keeps more than the record
	isRecordSlow  atomic.Bool  // a call for the record itself takes ten times as long
}

func newPagedStore() *pagedStore { return &pagedStore{Table: world.NewTable()} }

func (s *pagedStore) setFault(fault func(page int, isSwap bool) error) { s.fault.Store(&fault) }

// allow refuses all but the given number of pages, as a Role does.
func (s *pagedStore) allow(pages int) {
	s.setFault(func(page int, _ bool) error {
		if page > pages {
			return errors.New("forbidden by the Role")
		}
		return nil
	})
}

// reach returns the context with which a call arrives at the table, or its fault.
func (s *pagedStore) reach(ctx context.Context, name string, isSwap bool) (_ context.Context, fault error) {
	_, number, isPage := strings.Cut(name, ".locks-")
	delay := cmp.Or(time.Duration(s.callTime.Load()), witnessCall)
	if !isPage && s.isRecordSlow.Load() {
		delay *= 10
	}
	if !world.SleepWithin(ctx, delay) {
		return ctx, ctx.Err()
	}
	page, _ := strconv.Atoi(number)
	if isPage && isSwap {
		s.writes.Add(1)
	} else if isPage {
		s.loads.Add(1)
	}
	if f := s.fault.Load(); f != nil && isPage {
		fault = (*f)(page, isSwap)
	}
	if s.hidesClock {
		return context.Background(), fault
	}
	return context.WithoutCancel(ctx), fault // a call that has arrived takes effect
}

func (s *pagedStore) Load(ctx context.Context, name string) ([]byte, string, error) {
	if s.isKubernetes {
		base.ReportRestriction(ctx)
	}
	ctx, fault := s.reach(ctx, name, false)
	if fault != nil {
		return nil, "", fault
	}
	return s.Table.Load(ctx, name)
}

func (s *pagedStore) Swap(ctx context.Context, name, version string, record []byte) (next string, swapped bool, _ error) {
	ctx, fault := s.reach(ctx, name, true)
	if fault != nil && !errors.Is(fault, errLostReply) {
		return "", false, fault
	}
	next, swapped, err := s.Table.Swap(ctx, name, version, record)
	s.bytes.Add(int64(len(record)))
	if s.isKubernetes {
		s.bytes.Add(leaseOverhead)
	}
	return next, swapped, errors.Join(fault, err)
}

func withPages(t *testing.T, n int, f func(o persistent, store *pagedStore)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) {
		store := newPagedStore()
		f(startPersistent(w, n, store), store)
	})
}

func (o persistent) restartGracefully(m *world.Member) {
	o.Succeeds(m.Leave(o.Until(time.Minute)))
	m.Start()
}

// changeLeader hands the leadership to another voter, and puts that one first in o.all.
func (o persistent) changeLeader() {
	o.all[1].Campaign()
	o.Within(world.AMoment, "the next leader", func() bool { return o.all[1].Node().Term() != nil })
	o.all[0], o.all[1] = o.all[1], o.all[0]
}

func TestVirtualEveryLongLockIsStoredAndNoFreeKeyWaits(t *testing.T) {
	for name, c := range map[string]struct {
		restart func(o persistent, m *world.Member)
		limit   time.Duration
	}{
		"crash":    {func(o persistent, m *world.Member) { o.crashAndRestart(m) }, fixture.DefaultSessionTTL + 2*time.Second},
		"shutdown": {persistent.restartGracefully, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withPages(t, 1, func(o persistent, _ *pagedStore) {
				m := o.all[0]
				locks := o.lockMany(m, severalPages, 24*time.Hour)
				for _, l := range locks[:50] {
					o.Unlock(l)
				}
				c.restart(o, m)
				_, err := m.Cluster().TryLock(o.Until(c.limit), "free", distlock.Detached(24*time.Hour))
				o.Succeeds(err)
				o.wantExactly(m, locks[50:])
			})
		})
	}
}

func TestVirtualALongLockWaitsForAboutTwoWrites(t *testing.T) {
	withPages(t, 3, func(o persistent, _ *pagedStore) {
		m := o.all[1]
		o.lockMany(m, severalPages, 24*time.Hour)
		const commits = 15 * time.Millisecond
		use := func(key string) {
			began := time.Now()
			l := o.lock(m, key, distlock.Detached(10*time.Minute))
			o.WantBetween("Lock", time.Since(began), witnessCall, 3*witnessCall+commits)
			began = time.Now()
			o.Unlock(l)
			o.WantBetween("Unlock", time.Since(began), witnessCall, 3*witnessCall+commits)
		}
		use("first")
		var calls sync.WaitGroup
		for i := range 500 {
			calls.Go(func() { use(fmt.Sprint("stream/", i)) })
			time.Sleep(2 * time.Millisecond)
		}
		calls.Wait()
		time.Sleep(5 * time.Minute)
		use("occasional")
	})
}

func TestVirtualRenewalsNeedNoWrite(t *testing.T) {
	withPages(t, 3, func(o persistent, store *pagedStore) {
		locks := o.lockMany(o.all[2], 2*moreThanNamed, 5*time.Minute)
		renewAll := func() (writes int64) {
			before := store.writes.Load()
			for _, l := range locks {
				o.Succeeds(l.Extend(o.Until(time.Second), 5*time.Minute))
			}
			time.Sleep(time.Minute)
			return store.writes.Load() - before
		}
		time.Sleep(time.Minute)
		renewAll()
		for round := range 7 {
			if round == 5 {
				o.changeLeader()
				time.Sleep(world.AMoment)
			}
			if writes := renewAll(); writes > 0 {
				o.Errorf("round %d of renewals has written %d pages, want none", round, writes)
			}
		}
	})
}

func TestVirtualALockThatDoesNotFitIsRefused(t *testing.T) {
	for _, pages := range []int{0, 1} {
		t.Run(fmt.Sprint(pages, " pages"), func(t *testing.T) {
			withPages(t, 1, func(o persistent, store *pagedStore) {
				store.allow(pages)
				m := o.all[0]
				var locks []*distlock.Lock
				for len(locks) < severalPages {
					key := fmt.Sprint("order/", len(locks))
					l, err := m.Cluster().Lock(o.Until(time.Second), key, distlock.Detached(time.Hour), distlock.Cooldown(time.Hour))
					if err != nil {
						o.WantFailure("Lock", err, "DataDir", distlock.ErrLimit)
						o.WantFailure("Lock", err, "forbidden by the Role")
						o.wantFree(m, key)
						break
					}
					locks = append(locks, l)
				}
				if least := 15 + 100*pages; len(locks) < least || len(locks) == severalPages {
					o.Fatalf("%d locks fit, want a little over %d", len(locks), least)
				}
				o.wantFinding(m, "witness-full", diagnose.Bad)

				o.Unlock(locks[0])
				locks[0] = o.lock(m, "order/0", distlock.Detached(time.Hour))
				o.crashAndRestart(m)
				o.wantExactly(m, locks)
			})
		})
	}
}

// The lock only fits in an empty page, although the first page is still light.
func TestVirtualALargeLockIsGrantedOrRefusedQuickly(t *testing.T) {
	var keys []string
	for i := range wire.MaxKeys {
		keys = append(keys, fmt.Sprintf("%0180d", i))
	}
	for pages, want := range map[int]error{1: distlock.ErrLimit, 2: nil} {
		t.Run(fmt.Sprint(pages, " pages"), func(t *testing.T) {
			withPages(t, 1, func(o persistent, store *pagedStore) {
				store.allow(pages)
				m := o.all[0]
				for i := range 20 {
					o.lock(m, fmt.Sprint("order/", i), distlock.Detached(time.Hour))
				}
				if _, err := m.Cluster().LockAll(o.Until(time.Second), keys, distlock.Detached(time.Hour)); !errors.Is(err, want) {
					o.Errorf("LockAll() = %.200v, want %v", err, want)
				}
			})
		})
	}
}

func TestVirtualTheGracePeriodWaitsForThePages(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		locks := o.lockMany(m, severalPages, time.Hour)
		store.allow(2)
		for range 2 { // the first of these clusters fails in mid-restore
			o.crashAndRestart(m)
			_, err := m.Cluster().TryLock(o.Until(30*time.Second), "free")
			o.WantFailure("TryLock", err, "must be restored first", context.DeadlineExceeded)
		}
		store.allow(record.MaxPages)
		o.wantExactly(m, locks)
	})
}

func TestVirtualAMissingPageBlocksTheNextClusterUntilReform(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		first := o.lock(m, "order/first", distlock.Detached(time.Hour))
		_, err := m.Cluster().LockAll(o.Until(time.Second), tooLargeForTheRecord("paged"), distlock.Detached(time.Hour))
		o.Succeeds(err)
		store.Delete("distlock.locks-1")
		o.crashAndRestart(m)
		if _, err = m.Cluster().TryLock(o.Until(time.Minute), "paged"); err == nil {
			o.Fatalf("a reserved key was granted, although its page is missing")
		}
		o.WantFailure("TryLock", err, `"distlock.locks-1"`, context.DeadlineExceeded)
		o.WantLogged(`the witness has lost the page "distlock.locks-1"`)

		if probe := webtest.Send(m.Cluster().Handler(), "GET /startupz"); probe.Code != http.StatusOK {
			o.Errorf("/startupz fails with %s, want it to pass while locking is down", probe.Body)
		}
		shown := awaitOverview(m, time.Second, `missing-page: .*"distlock.locks-1"`)
		o.Succeeds(m.Node().Dashboard.ConfirmGone(o.Until(world.AMoment), "anna", shown.Gone))
		o.wantFree(m, "paged")
		time.Sleep(time.Second)
		o.crashAndRestart(m)
		o.wantExactly(m, []*distlock.Lock{first})
	})
}

func TestVirtualARunningClusterWritesLostPagesAgain(t *testing.T) {
	for name, lose := range map[string]func(o persistent, store *pagedStore){
		"the table is dropped": func(_ persistent, store *pagedStore) { store.Drop() },
		"a new leader misses a page": func(o persistent, store *pagedStore) {
			store.Delete("distlock.locks-2")
			o.changeLeader()
		},
		"a quiet page is deleted": func(_ persistent, store *pagedStore) {
			store.Delete("distlock.locks-2")
			time.Sleep(5 * time.Minute)
		},
		"all pages are deleted": func(o persistent, store *pagedStore) {
			for page := range o.ReadRecord(store).Detached.Pages {
				store.Delete(record.PageName(fixture.DefaultGroup, page+1))
			}
			time.Sleep(10 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPages(t, 3, func(o persistent, store *pagedStore) {
				locks := o.lockMany(o.all[2], severalPages, time.Hour)
				lose(o, store)
				time.Sleep(world.AMoment)
				if _, version, _ := store.Table.Load(o.T.Context(), "distlock.locks-2"); version == "" {
					o.Fatalf("an acknowledged grant is lost: the page is still missing")
				}
				o.crashAndRestart(o.all...)
				o.wantExactly(o.all[0], locks)
			})
		})
	}
}

func TestVirtualACleanShutdownWritesALostPageAgain(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		locks := o.lockMany(m, severalPages, time.Hour)
		time.Sleep(time.Second)
		store.Delete("distlock.locks-2")
		o.restartGracefully(m)
		o.wantExactly(m, locks)
	})
}

func TestVirtualVerifyingThePagesTakesSixReadsAMinute(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		o.lockMany(o.all[0], severalPages, time.Hour)
		time.Sleep(time.Second)
		loads, writes := store.loads.Load(), store.writes.Load()
		time.Sleep(time.Minute)
		if loads, writes = store.loads.Load()-loads, store.writes.Load()-writes; loads != 6 || writes != 0 {
			o.Errorf("got %d reads and %d writes of quiet pages, want 6 and 0", loads, writes)
		}
	})
}

func TestVirtualOnlySurvivorsKnowTheLocksOfADeletedRecord(t *testing.T) {
	withPages(t, 3, func(o persistent, store *pagedStore) {
		locks := o.lockMany(o.all[0], severalPages, time.Hour)
		store.Delete(fixture.DefaultGroup)
		o.crashAndRestart(o.all[:2]...)
		o.wantExactly(o.all[0], locks)
		time.Sleep(time.Second)
		o.crashAndRestart(o.all...)
		o.wantExactly(o.all[0], locks)
	})
}

// The survivor was partitioned when its own lock was force-unlocked, and another was unlocked.
func TestVirtualAnOldCopyRevivesNoLock(t *testing.T) {
	withPages(t, 3, func(o persistent, _ *pagedStore) {
		survivor := o.all[2]
		locks := o.lockMany(o.all[0], 2, time.Hour)
		o.lock(survivor, "order/own", distlock.Detached(time.Hour))
		time.Sleep(time.Second)
		o.Net.Isolate(survivor.IP)
		survivor.WitnessLine().Cut.Store(true)
		o.Unlock(locks[0])
		o.Succeeds(o.all[0].Cluster().ForceUnlock(o.Until(time.Minute), "order/own"))
		time.Sleep(time.Second)
		o.all[0].Crash()
		o.all[1].Crash()
		o.Net.HealAll()
		survivor.WitnessLine().Cut.Store(false)
		o.wantExactly(survivor, locks[1:])
	})
}

func TestVirtualEmptyPagesAreNotReadAgain(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		o.lockMany(m, severalPages, longExpiry)
		o.Succeeds(m.Leave(o.Until(time.Minute)))
		time.Sleep(2 * longExpiry)
		m.Start()
		o.wantExactly(m, nil)
		o.Succeeds(m.Leave(o.Until(time.Minute)))
		before := store.loads.Load()
		m.Start()
		o.awaitGrants(m)
		if loads := store.loads.Load() - before; loads > 0 {
			o.Errorf("the second start has loaded %d empty pages, want none", loads)
		}
	})
}

func TestVirtualANewLeaderStoresLocksBeforeItHasReadAllPages(t *testing.T) {
	withPages(t, 3, func(o persistent, store *pagedStore) {
		m := o.all[2]
		locks := o.lockMany(m, severalPages, time.Hour)
		store.setFault(func(page int, isSwap bool) error {
			if page == 2 && !isSwap {
				time.Sleep(1900 * time.Millisecond)
			}
			return nil
		})
		o.changeLeader()
		l, err := m.Cluster().LockAll(o.Until(time.Second), tooLargeForTheRecord("new"), distlock.Detached(time.Hour))
		o.Succeeds(err)
		o.crashAndRestart(o.all...)
		o.wantExactly(m, locks)
		o.wantBusy(m, "new")
		o.Succeeds(m.Cluster().Release(o.Until(time.Second), l.Handle()))
		store.setFault(func(int, bool) error { return nil })
		time.Sleep(world.AMoment) // lets the slow calls return
	})
}

// The old leader's write to a page arrives after the new leader has read that page.
func TestVirtualADeposedLeadersWriteLosesNoLock(t *testing.T) {
	withPages(t, 3, func(o persistent, store *pagedStore) {
		m := o.all[2]
		lockInAPage := func(key string) error {
			keys := tooLargeForTheRecord(key)
			for i := range keys[1:] {
				keys[1+i] = key + keys[1+i][len(key):]
			}
			_, err := m.Cluster().LockAll(o.Until(world.AMoment), keys, distlock.Detached(time.Hour))
			return err
		}
		o.Succeeds(lockInAPage("a"))
		var isLate atomic.Bool
		isLate.Store(true)
		store.setFault(func(_ int, isSwap bool) error {
			if isSwap && isLate.Swap(false) {
				time.Sleep(time.Second)
			}
			return nil
		})
		result := make(chan error)
		go func() { result <- lockInAPage("b") }()
		time.Sleep(10 * witnessCall)
		o.changeLeader()
		o.Succeeds(<-result)
		time.Sleep(2 * time.Second)
		o.crashAndRestart(o.all...)
		o.wantBusy(m, "a")
		o.wantBusy(m, "b")
	})
}

func TestVirtualNoSingleClockFreesALock(t *testing.T) {
	for name, c := range map[string]struct {
		hidesClock    bool
		before, after time.Duration // how far the host's clock is ahead
	}{
		"the next host is ahead":          {after: 24 * time.Hour},
		"the last host was behind":        {before: -time.Hour},
		"the witness doesn't report time": {hidesClock: true, after: 24 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				time.Sleep(2 * time.Hour) // virtual time begins at the epoch of gossip
				store := newPagedStore()
				store.hidesClock = c.hidesClock
				o := persistent{World: w, store: store}
				m, ahead := o.newProcess(), c.before
				start := func(ahead time.Duration) {
					m.Hooks.Wall = func() time.Time { return time.Now().Add(ahead) }
					m.Start()
				}
				start(ahead)
				o.awaitGrants(m)
				end := time.Now().Add(4 * time.Minute)
				locks := o.lockMany(m, moreThanNamed, 4*time.Minute)
				time.Sleep(2 * time.Minute) // this counts without any clock
				m.Crash()
				time.Sleep(time.Second)
				start(c.after)
				time.Sleep(time.Until(end) - time.Second)
				o.wantExactly(m, locks)
				time.Sleep(10 * time.Second)
				o.wantExactly(m, nil)
			})
		})
	}
}

func TestVirtualARestoredLockKeepsItsNature(t *testing.T) {
	withPages(t, 2, func(o persistent, _ *pagedStore) {
		m, holder := o.all[0], o.all[1]
		old := o.lock(holder, "orders/shards", distlock.Detached(time.Hour))
		was, err := m.Cluster().Holders(o.Until(time.Second), old.Key())
		o.Succeeds(err)
		released := o.lock(holder, "report", distlock.Cooldown(time.Hour))
		o.Succeeds(m.Cluster().Release(o.Until(time.Second), released.Handle()))
		for range 2 {
			o.crashAndRestart(o.all...)
			o.awaitGrants(o.all...)
		}

		c := m.Cluster()
		o.WantFailure("ForceUnlock", c.ForceUnlock(o.Until(time.Second), "report"), "", distlock.ErrNotHeld)
		_, err = c.TryLock(o.Until(time.Second), "report")
		o.WantFailure("TryLock", err, "cooldown", distlock.ErrHeld)
		got, err := c.Holders(o.Until(time.Second), old.Key())
		if err != nil || len(got) != 1 || !got[0].Since.Equal(was[0].Since) || !strings.HasSuffix(got[0].Caller, holder.Config.Name) {
			o.Errorf("Holders() = %+v, %v, want one of %q since %v", got, err, holder.Config.Name, was[0].Since)
		}

		o.crashAndRestart(o.all...)
		// Adopt waits for the grace period.
		adopted, err := m.Cluster().Adopt(o.Until(time.Minute), old.Handle())
		o.Succeeds(err)
		if adopted.Fence() <= old.Fence() {
			o.Errorf("the adopted lock has the token %v, want one above %v", adopted.Fence(), old.Fence())
		}
		o.Unlock(adopted)
		o.crashAndRestart(o.all...)
		o.wantFree(m, old.Key())
	})
}

func TestVirtualAnAdoptedLockKeepsItsCooldownThroughATakeover(t *testing.T) {
	withPages(t, 1, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		old := o.lock(m, "report", distlock.Detached(time.Minute), distlock.Cooldown(time.Hour))
		adopted, err := m.Cluster().Adopt(o.Until(time.Second), old.Handle())
		o.Succeeds(err)
		if adopted.Fence() <= old.Fence() {
			o.Errorf("fence not above the previous holder's: got %v after %v", adopted.Fence(), old.Fence())
		}
		time.Sleep(2 * time.Minute)
		o.crashAndRestart(o.all...)
		o.awaitGrants(o.all...)
		_, err = m.Cluster().TryLock(o.Until(time.Second), "report")
		o.WantFailure("TryLock", err, "cooldown", distlock.ErrHeld)
	})
}

// The cluster adopts a longer SessionTTL once its last process with the shorter one has left.
func TestVirtualAStoredCooldownGrowsWithTheSessionTTL(t *testing.T) {
	const ttl = 25 * time.Second
	withPages(t, 1, func(o persistent, _ *pagedStore) {
		old, next := o.all[0], o.newProcess()
		next.Config.SessionTTL = ttl
		next.Start()
		o.lock(next, "k", distlock.Cooldown(longExpiry))
		o.LeaveInTurn(old)
		time.Sleep(time.Minute)
		end := time.Now().Add(ttl + longExpiry)
		o.crashAndRestart(next)
		o.wantLockedUntil(end, next, "k")
	})
}

// A clean shutdown spares the next cluster its grace period, however long that would be.
func TestVirtualALockWithinALongSessionTTLOutlastsACleanShutdown(t *testing.T) {
	const expiry = 45 * time.Second
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		m.Config.SessionTTL = time.Minute
		o.restartGracefully(m)
		store.allow(0)
		var locks []*distlock.Lock
		for i := range moreThanNamed {
			l, err := m.Cluster().Lock(o.Until(time.Minute), fmt.Sprint("order/", i), distlock.Detached(expiry))
			if !errors.Is(err, distlock.ErrLimit) {
				o.Succeeds(err)
				locks = append(locks, l)
			}
		}
		o.restartGracefully(m)
		o.wantExactly(m, locks)
	})
}

// The first page only has locks that expire during the downtime, and a later one keeps it counted.
func TestVirtualExpiredLocksStayExpiredAtTheNextRestart(t *testing.T) {
	withPages(t, 1, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		for i := range severalPages / 2 {
			o.lock(m, fmt.Sprint("order/held/", i), distlock.Cooldown(time.Hour))
		}
		locks := o.lockMany(m, moreThanNamed, 24*time.Hour)
		m.Crash()
		time.Sleep(2 * time.Hour)
		m.Start()
		o.wantExactly(m, locks)
		o.restartGracefully(m)
		o.wantExactly(m, locks)
	})
}

func TestVirtualOnlyALockAsksForARefusedPageAgain(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		lock := func() error {
			_, err := o.all[0].Cluster().LockAll(o.Until(time.Second), tooLargeForTheRecord("k"), distlock.Detached(time.Hour))
			return err
		}
		store.allow(0)
		o.WantFailure("LockAll", lock(), "DataDir", distlock.ErrLimit)
		before := store.loads.Load()
		time.Sleep(5 * time.Minute)
		if n := store.loads.Load() - before; n > 0 {
			o.Errorf("an idle leader has asked for a refused page %d times", n)
		}
		store.allow(1)
		o.Succeeds(lock())
	})
}

// A row-level rule lets the leader read the missing page, and only rejects its creation.
func TestVirtualALockIsRefusedIfItsPageCannotBeCreated(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		store.setFault(func(_ int, isSwap bool) error {
			if isSwap {
				return errors.New("denied by a rule")
			}
			return nil
		})
		_, err := o.all[0].Cluster().LockAll(o.Until(time.Second), tooLargeForTheRecord("k"), distlock.Detached(time.Hour))
		o.WantFailure("LockAll", err, "denied by a rule", distlock.ErrLimit)
		o.wantFinding(o.all[0], "witness-full", diagnose.Bad)
	})
}

package simulation_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests cover a missing record, which is either a first start or a deletion.

// firstStartWait is how long a cluster with the default times waits after finding no record.
const firstStartWait = world.DefaultTimeout + defaultTTL

// database is a service with the default times and no Peers, whose witness is a table.
type database struct {
	*world.World
	table *world.Table
}

func withDatabase(t *testing.T, f func(database)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) { f(database{w, world.NewTable()}) })
}

// process adds a process without starting it.
func (d database) process(opts ...func(*world.Member)) *world.Member {
	m := d.NewMember()
	world.DefaultSessionTTL(m)
	m.Config.Witness, m.Config.JoinTimeout = &world.WitnessLine{Witness: d.table}, 0
	for _, o := range opts {
		o(m)
	}
	return m
}

// start adds a process and starts it.
func (d database) start(opts ...func(*world.Member)) *world.Member {
	m := d.process(opts...)
	m.Start()
	return m
}

// lock waits for the key "k" for longer than any first start takes.
func (d database) lock(m *world.Member) *distlock.Lock {
	d.T.Helper()
	l, err := m.Cluster().Lock(d.Until(4*time.Minute), "k")
	d.Succeeds(err)
	return l
}

// holder starts a cluster of one, and returns just after a heartbeat, with a lock on "k".
func (d database) holder(opts ...func(*world.Member)) (*world.Member, *distlock.Lock) {
	d.T.Helper()
	m := d.start(opts...)
	l := d.lock(m)
	d.awaitHeartbeat()
	return m, l
}

func (d database) awaitHeartbeat() {
	d.T.Helper()
	was := d.ReadRecord(d.table)
	d.Within(10*time.Second, "a heartbeat", func() bool { return !d.ReadRecord(d.table).SameHeartbeat(was) })
}

func (d database) awaitNotice() {
	d.T.Helper()
	d.Within(2*time.Second, "a notice", func() bool { return d.ReadRecord(d.table).IsNotice() })
}

// wantSuccessor checks that m gets held's key only once held is lost, and with a higher token.
func (d database) wantSuccessor(held *distlock.Lock, m *world.Member) {
	d.T.Helper()
	if next := d.lock(m); held.Err() == nil || next.Fence() <= held.Fence() {
		d.Errorf("the next holder is too early or stale: got token %d after %d, whose error is %v", next.Fence(), held.Fence(), held.Err())
	}
}

// wantJoined checks that each process finds the cluster in which held is still locked.
func (d database) wantJoined(held *distlock.Lock, members ...*world.Member) {
	d.T.Helper()
	for _, m := range members {
		d.Succeeds(m.Cluster().WaitReady(d.Until(10 * time.Second)))
		d.Succeeds(m.Cluster().CheckFence(d.Until(time.Second), held.Key(), held.Fence()))
	}
	d.Succeeds(held.Err())
}

func managedTimeout(m *world.Member) { m.Config.WitnessTimeout = longTimeout }

func healthOf(m *world.Member, path string) *httptest.ResponseRecorder {
	reply := httptest.NewRecorder()
	m.Cluster().Handler().ServeHTTP(reply, httptest.NewRequest(http.MethodGet, path, nil))
	return reply
}

func TestVirtualALeaderRestoresADeletedRecord(t *testing.T) {
	withDatabase(t, func(d database) {
		_, held := d.holder()
		was := d.ReadRecord(d.table)
		d.table.Drop()
		next := d.start()
		d.awaitNotice()
		d.wantJoined(held, next)
		if now := d.ReadRecord(d.table); now.Beat <= was.Beat || now.Ceiling < was.Ceiling {
			d.Errorf("got the record %+v, want it to continue from %+v", now, was)
		}
	})
}

func TestVirtualAFirstStartOutlastsTheLocksOfADeletedRecord(t *testing.T) {
	for name, c := range map[string]struct{ old, next func(*world.Member) }{
		"the default timeout":           {func(*world.Member) {}, func(*world.Member) {}},
		"a long timeout":                {managedTimeout, managedTimeout},
		"a timeout that a leader chose": {managedTimeout, onOwnMachine},
		"on loopback":                   {func(m *world.Member) { m.MoveTo("127.0.0.1") }, func(m *world.Member) { m.MoveTo("127.0.0.2") }},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, func(d database) {
				old, held := d.holder(c.old)
				old.WitnessLine().Cut.Store(true)
				d.table.Drop()
				d.wantSuccessor(held, d.start(c.next))
			})
		})
	}
}

// The unresponsive address may be that of the only voter.
func TestVirtualARollCallOverlooksNoAddressAfterADeletion(t *testing.T) {
	withDatabase(t, func(d database) {
		old, next := d.process(), d.process()
		old.Config.Peers = []string{old.Config.Bind, next.Config.Bind}
		next.Config.Peers = old.Config.Peers
		old.Start()
		held := d.lock(old)
		d.WantBetween("a first start with Peers", time.Since(d.Began), defaultTTL, defaultTTL+5*time.Second)
		time.Sleep(world.DefaultTimeout)
		d.awaitHeartbeat()
		old.WitnessLine().Cut.Store(true)
		d.Net.Isolate(old.IP)
		d.table.Drop()
		next.Start()
		_, err := next.Cluster().Lock(d.Until(time.Minute), "k")
		d.WantFailure("Lock", err, old.IP, context.DeadlineExceeded)
		d.Succeeds(next.Cluster().Reform(d.Until(world.AMoment)))
		d.wantSuccessor(held, next)
	})
}

func TestVirtualReformEndsAFirstStartBesideADeadMachine(t *testing.T) {
	withDatabase(t, func(d database) {
		m, dead := d.process(managedTimeout), d.process()
		m.Config.Peers = []string{m.Config.Bind, dead.Config.Bind}
		d.Net.Isolate(dead.IP)
		m.Start()
		time.Sleep(20 * time.Second)
		d.Succeeds(m.Cluster().Reform(d.Until(5 * time.Second)))
		began := time.Now()
		d.lock(m)
		d.WantBetween("the first grant", time.Since(began), 0, defaultTTL+time.Second)
	})
}

func TestVirtualAFastClockDoesNotOvertakeARunningLeader(t *testing.T) {
	withDatabase(t, func(d database) {
		_, held := d.holder()
		d.table.Drop()
		writer := d.start()
		d.awaitNotice()
		fast := d.start(func(m *world.Member) { m.Hooks.Wall = func() time.Time { return time.Now().Add(time.Hour) } })
		d.wantJoined(held, fast, writer)
	})
}

// The notice's writer dies, so only a survivor of the old cluster can start the next one.
func TestVirtualASurvivorTakesOverDespiteANotice(t *testing.T) {
	withDatabase(t, func(d database) {
		leader, held := d.holder(dayBehind)
		survivor := d.start(dayBehind)
		d.wantJoined(held, survivor)
		time.Sleep(5 * time.Second)
		leader.DieWithMachine()
		time.Sleep(3 * time.Second)
		d.table.Drop()
		writer := d.start()
		d.awaitNotice()
		writer.DieWithMachine()
		began := time.Now()
		d.Within(time.Minute, "a takeover", func() bool { return d.ReadRecord(d.table).Takeovers == 1 })
		d.Succeeds(survivor.Cluster().WaitReady(d.Until(time.Minute)))
		d.wantSuccessor(held, survivor)
		// It lets a leader go first, and then has a grace period.
		d.WantBetween("the takeover", time.Since(began), 0, firstStartWait+defaultTTL+10*time.Second)
	})
}

func TestVirtualARestartDoesNotBeginTheFirstStartAgain(t *testing.T) {
	withDatabase(t, func(d database) {
		for d.start().Cluster().WaitReady(d.Until(defaultTTL-time.Second)) != nil {
			d.Running()[0].Crash()
			if time.Since(d.Began) > 2*firstStartWait {
				d.Fatalf("no process has become ready")
			}
		}
		d.WantBetween("the first start", time.Since(d.Began), firstStartWait, firstStartWait+5*time.Second)
	})
}

func TestVirtualAFirstStartIsExplained(t *testing.T) {
	withDatabase(t, func(d database) {
		end := time.Now().Add(longTimeout + defaultTTL)
		voter := d.start(managedTimeout)
		time.Sleep(time.Second) // only a process that finds the notice at its first read uses its date
		worker := d.start(managedTimeout, func(m *world.Member) { m.Config.NoVote = true })
		time.Sleep(time.Minute)
		for _, m := range []*world.Member{voter, worker} {
			startup := healthOf(m, "/startupz")
			err := m.Cluster().WaitReady(d.Until(time.Second))
			for _, text := range []string{"happens only once", "starts at about " + end.UTC().Format("15:04:05"), "Cluster.Reform", "ends it early"} {
				d.WantLogged(text)
				d.WantFailure("WaitReady", err, text, distlock.ErrNoQuorum)
				if startup.Code == http.StatusOK || !strings.Contains(startup.Body.String(), text) {
					d.Errorf("/startupz = %d %q, want a failure that says %q", startup.Code, startup.Body, text)
				}
			}
			if live := healthOf(m, "/livez"); live.Code != http.StatusOK {
				d.Errorf("/livez = %d %q, want 200, or a supervisor would restart the process", live.Code, live.Body)
			}
		}
		time.Sleep(time.Until(end))
		for _, m := range []*world.Member{voter, worker} {
			d.Within(5*time.Second, "/startupz passes", func() bool { return healthOf(m, "/startupz").Code == http.StatusOK })
			d.Unlock(m.Lock("k"))
		}
		if n := d.ReadRecord(d.table).Takeovers; n != 0 {
			d.Errorf("got %d takeovers, want none", n)
		}
	})
}

func TestVirtualJoinSucceedsAtAFirstStart(t *testing.T) {
	t.Run("the default timeout covers the wait", func(t *testing.T) {
		withDatabase(t, func(d database) {
			m := d.process(onOwnMachine)
			d.Succeeds(m.Join(context.Background()))
			_, err := m.Cluster().TryLock(d.Until(time.Second), "k")
			d.Succeeds(err)
		})
	})
	t.Run("a short deadline", func(t *testing.T) {
		withDatabase(t, func(d database) {
			for _, m := range []*world.Member{d.process(), d.process(func(m *world.Member) { m.Config.NoVote = true })} {
				ctx := d.Until(startDeadline)
				d.Succeeds(m.Join(ctx))
				d.Succeeds(ctx.Err())
			}
			d.WantLogged("the first cluster won't start before the deadline")
			for _, m := range d.Members {
				d.Unlock(d.lock(m))
			}
		})
	})
}

func TestVirtualReformEndsTheFirstStartEarly(t *testing.T) {
	for _, after := range []time.Duration{0, 20 * time.Second} {
		t.Run("after "+after.String(), func(t *testing.T) {
			withDatabase(t, func(d database) {
				first, second := d.start(managedTimeout), d.start(managedTimeout)
				time.Sleep(after)
				d.Succeeds(first.Cluster().Reform(d.Until(5 * time.Second)))
				held := d.lock(first)
				d.WantBetween("the first grant", time.Since(d.Began), after, after+2*time.Second)
				d.wantJoined(held, second)
			})
		})
	}
}

func TestVirtualARestoredShutdownOutlastsTheLocks(t *testing.T) {
	withDatabase(t, func(d database) {
		earlier, l := d.holder()
		d.Unlock(l)
		d.LeaveInTurn(earlier)
		backup, _, err := d.table.Load(context.Background(), "distlock")
		d.Succeeds(err)
		old, held := d.holder()
		watcher := d.process()
		d.Net.Isolate(watcher.IP)
		watcher.Start()
		time.Sleep(time.Second)
		old.WitnessLine().Cut.Store(true)
		_, version, _ := d.table.Load(context.Background(), "distlock")
		_, _, err = d.table.Swap(context.Background(), "distlock", version, backup)
		d.Succeeds(err)
		d.wantSuccessor(held, watcher)
	})
}

// The old leader has never seen the takeover, and is the first to find the record missing.
func TestVirtualAReplacedLeaderDoesNotRecreateADeletedRecord(t *testing.T) {
	withDatabase(t, func(d database) {
		old, _ := d.holder()
		old.WitnessLine().Cut.Store(true)
		next := d.process()
		d.Net.Isolate(next.IP)
		next.Start()
		held := d.lock(next)
		d.awaitHeartbeat()
		d.table.Drop()
		old.WitnessLine().Cut.Store(false)
		if _, err := old.Cluster().Lock(d.Until(time.Minute), "k"); err == nil && held.Err() == nil {
			d.Fatalf("a key has two holders")
		}
		d.Succeeds(held.Err())
	})
}

func TestVirtualALeaderWithoutALeaseOutlastsTheLocksOfItsSuccessor(t *testing.T) {
	withDatabase(t, func(d database) {
		old, _ := d.holder()
		old.WitnessLine().Cut.Store(true)
		next := d.process()
		d.Net.Isolate(next.IP)
		next.Start()
		held := d.lock(next)
		d.awaitHeartbeat()
		next.WitnessLine().Cut.Store(true)
		d.table.Drop()
		began := time.Now()
		old.WitnessLine().Cut.Store(false)
		d.wantSuccessor(held, old)
		d.WantBetween("the wait", time.Since(began), firstStartWait, firstStartWait+world.AMoment)
		d.WantLogged("its witness record is missing and its lease has expired")
	})
}

// Only an operator can have replaced a durable cluster.
func TestVirtualADurableClusterRecreatesItsRecordImmediately(t *testing.T) {
	withDatabase(t, func(d database) {
		m, _ := d.holder(world.OnDisk, func(m *world.Member) { m.Config.Expect = 1 })
		m.Crash()
		d.table.Drop()
		m.Start()
		d.Succeeds(m.Cluster().WaitReady(d.Until(defaultTTL + world.AMoment)))
	})
}

func TestVirtualASurvivorsLockOutlastsADeletedRecord(t *testing.T) {
	for name, survive := range map[string]func(d database, old *world.Member) *world.Member{
		"a client": func(d database, old *world.Member) *world.Member {
			client := d.start(func(m *world.Member) { m.Config.NoVote = true })
			persistent{World: d.World}.lock(client, "kept", distlock.Detached(time.Hour))
			old.Crash()
			return client
		},
		"a leader without a lease": func(d database, old *world.Member) *world.Member {
			persistent{World: d.World}.lock(old, "kept", distlock.Detached(time.Hour))
			old.WitnessLine().Cut.Store(true)
			time.Sleep(time.Minute)
			time.AfterFunc(firstStartWait/2, func() { old.WitnessLine().Cut.Store(false) })
			return old
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, func(d database) {
				old, _ := d.holder()
				survivor := survive(d, old)
				d.table.Drop()
				next, o := d.start(), persistent{World: d.World}
				o.awaitGrants(next, survivor)
				o.wantBusy(next, "kept")
			})
		})
	}
}

func TestVirtualOnlyAnExplicitExpectSkipsTheFirstStartOnLoopback(t *testing.T) {
	for expect, wait := range map[int]time.Duration{0: firstStartWait, 1: 0} {
		t.Run(fmt.Sprint("Expect ", expect), func(t *testing.T) {
			withDatabase(t, func(d database) {
				d.lock(d.start(func(m *world.Member) { m.MoveTo("127.0.0.1"); m.Config.Expect = expect }))
				d.WantBetween("the first start", time.Since(d.Began), wait, wait+2*time.Second)
			})
		})
	}
}

// The old cluster has shrunk to one voter, and doesn't use the witness yet.
func TestVirtualAProcessThatAddsAWitnessOverlooksNoAddress(t *testing.T) {
	withDatabase(t, func(d database) {
		old, next := d.process(), d.process()
		old.Config.Peers, old.Config.Expect, old.Config.Witness = []string{old.Config.Bind, next.Config.Bind}, 1, nil
		next.Config.Peers = old.Config.Peers
		old.Start()
		held := d.lock(old)
		d.Net.Isolate(old.IP)
		next.Start()
		if _, err := next.Cluster().Lock(d.Until(5*time.Minute), "k"); err == nil {
			d.Fatalf("a key has two holders")
		}
		d.Net.HealAll()
		time.Sleep(time.Minute)
		d.wantJoined(held, next)
	})
}

// three starts a cluster with three voters, and returns them with the leader first.
func (d database) three(opts ...func(*world.Member)) []*world.Member {
	d.Net.SetDelays(time.Millisecond, 0)
	persistent{World: d.World}.awaitGrants(d.start(opts...), d.start(opts...), d.start(opts...))
	d.Within(time.Minute, "three voters", func() bool { return d.VoterCount() == 3 })
	time.Sleep(world.AMoment)
	return d.LeaderFirst()
}

func cutFromWitness(isCut bool, members ...*world.Member) {
	for _, m := range members {
		m.WitnessLine().Cut.Store(isCut)
	}
}

// The database is away for longer than the lease, and comes back empty.
func TestVirtualNoFollowerOvertakesALeaderThatWaitsToRecreateItsRecord(t *testing.T) {
	withDatabase(t, func(d database) {
		all := d.three()
		was := all[0].ClusterID()
		cutFromWitness(true, all...)
		time.Sleep(world.DefaultTimeout + world.AMoment)
		d.table.Drop()
		cutFromWitness(false, all...)
		time.Sleep(world.AMoment)
		persistent{World: d.World}.awaitGrants(append(all, d.start())...)
		if all[1].ClusterID() != was {
			d.Errorf("the cluster was replaced, and no fault explains that")
		}
	})
}

// The old cluster has only seen the short timeout, and its successor has chosen the long one.
func TestVirtualAReplacedFollowerOutlastsTheLocksOfItsSuccessor(t *testing.T) {
	withDatabase(t, func(d database) {
		old := d.three(onOwnMachine)
		next := []*world.Member{d.process(onOwnMachine), d.process(onOwnMachine), d.process(onOwnMachine)}
		cutFromWitness(true, old...)
		d.Net.Partition([]string{next[0].IP, next[1].IP, next[2].IP})
		startAll(next)
		held := d.lock(next[0])
		d.Within(5*time.Minute, "the long timeout", func() bool { return d.ReadRecord(d.table).Timeout == world.LongWitnessTimeout })
		time.Sleep(time.Second)
		cutFromWitness(true, next...)
		d.table.Drop()
		cutFromWitness(false, old...)
		d.wantSuccessor(held, old[1])
	})
}

// The pause cancels the context of the very call that waits for the witness.
func TestVirtualAJobCanPauseItselfWithAWitness(t *testing.T) {
	withDatabase(t, func(d database) {
		c, paused := d.three()[1].Cluster(), make(chan error, 1)
		ctx, stop := context.WithCancel(d.T.Context())
		defer stop()
		_ = c.RunSingleton(ctx, "mailer", func(ctx context.Context) error { // returns ctx's error
			paused <- c.PauseJob(ctx, "mailer")
			stop()
			return nil
		})
		d.Succeeds(<-paused)
	})
}

func TestVirtualReformAcceptsANameFromPeers(t *testing.T) {
	withDatabase(t, func(d database) {
		names := &fixture.Resolver{}
		d.Names = names
		m, dead := d.process(), d.process()
		names.Set("shop-1.test", dead.IP)
		m.Config.Peers = []string{m.Config.Bind, "shop-1.test:7950"}
		d.Net.Isolate(dead.IP)
		m.Start()
		time.Sleep(time.Minute)
		d.WantFailure("Reform", m.Cluster().Reform(d.Until(time.Minute), "shop-2.test:7950"), dead.IP)
		d.Succeeds(m.Cluster().Reform(d.Until(time.Minute), "shop-1.test:7950"))
		d.lock(m)
	})
}

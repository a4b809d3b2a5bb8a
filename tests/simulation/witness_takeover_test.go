package simulation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The times of these tests, and the promised time until a takeover grants locks.
const (
	witnessedTTL      = 2 * time.Second
	witnessedTimeout  = 2 * witnessedTTL
	witnessedTakeover = witnessedTimeout + witnessedTTL + 5*time.Second
	// After a long pause, a process asks for the leader only every 2.4 s.
	witnessedResume = 4 * time.Second
)

// witnessed is a Deployment with a witness: no Peers, no Expect, and a new name for each process.
type witnessed struct {
	*world.World
	store *distlocktest.Witness
}

func withWitness(t *testing.T, f func(witnessed)) {
	t.Helper()
	withWitnessSeeds(t, 1, f)
}

// withWitnessSeeds is withWitness with n seeds in the long tier.
func withWitnessSeeds(t *testing.T, n int, f func(witnessed)) {
	t.Helper()
	world.Run(t, n, func(w *world.World) { f(witnessed{w, distlocktest.NewWitness()}) })
}

// pods adds n processes without starting them.
func (w witnessed) pods(n int, opts ...func(*world.Member)) (added []*world.Member) {
	for range n {
		m := w.NewMember()
		m.Config.Witness = &world.WitnessLine{Witness: w.store}
		for _, o := range opts {
			o(m)
		}
		added = append(added, m)
	}
	return added
}

// run starts members, and fails the test unless each one has taken a lock within limit. A first
// start may also wait for the lease and the locks of a deleted record. run returns the least and
// the greatest fence.
func (w witnessed) run(limit time.Duration, members ...*world.Member) (least, greatest distlock.Fence) {
	w.T.Helper()
	if w.store.Calls() == 0 {
		limit += firstStartWaitOf(members[0].Config)
	}
	ctx := w.Until(limit)
	for _, m := range members {
		if m.Cluster() == nil {
			m.Start()
		}
	}
	for _, m := range members {
		l, err := m.Cluster().Lock(ctx, "probe")
		for errors.Is(err, distlock.ErrSessionLost) && ctx.Err() == nil {
			l, err = m.Cluster().Lock(ctx, "probe")
		}
		if err != nil {
			w.Fatalf("%s has no lock within %s: %v", m.Config.Name, limit, err)
		}
		greatest = l.Fence()
		if least == 0 {
			least = greatest
		}
		w.Unlock(l)
	}
	return least, greatest
}

// firstStartWaitOf returns how long a process with cfg waits after finding no record.
func firstStartWaitOf(cfg distlock.Config) time.Duration {
	ttl := cmp.Or(cfg.SessionTTL, defaultTTL)
	switch {
	case len(cfg.Peers) > 0 || cfg.Discover != nil:
		return 0
	case cfg.Platform != nil:
		return cmp.Or(cfg.WitnessTimeout, longTimeout) + ttl
	}
	return cmp.Or(cfg.WitnessTimeout, 2*ttl) + ttl
}

// three starts three voters, and returns them with the leader first.
func (w witnessed) three(opts ...func(*world.Member)) []*world.Member {
	w.T.Helper()
	w.run(time.Second, w.pods(3, opts...)...)
	w.Within(20*time.Second, "three voters", func() bool { return w.VoterCount() == 3 })
	time.Sleep(witnessedTimeout / 2) // the new voters get their lease
	return w.LeaderFirst()
}

func (w witnessed) record() record.Record {
	w.T.Helper()
	return w.ReadRecord(w.store)
}

func (w witnessed) wantTakeovers(want uint64) {
	w.T.Helper()
	if got := w.record().Takeovers; got != want {
		w.Errorf("%d takeovers, want %d", got, want)
	}
}

func (w witnessed) wantHeld(l *distlock.Lock) {
	w.T.Helper()
	if err := l.Err(); err != nil {
		w.Errorf("the lock on %q has ended: %v", l.Key(), err)
	}
}

func (w witnessed) wantDetached(m *world.Member, key string, want bool) {
	w.T.Helper()
	holders, err := m.Cluster().Holders(w.Until(time.Second), key)
	w.Succeeds(err)
	if len(holders) > 0 != want {
		w.Errorf("%q has the holders %v; held should be %v", key, holders, want)
	}
}

func dayBehind(m *world.Member) {
	m.Hooks.Wall = func() time.Time { return time.Now().Add(-24 * time.Hour) }
}

// The only voter restarts in place after its wall clock has gone back, and takes over. Its dead
// instance has the later start time. Once that instance has missed a probe, it must not hide the
// new cluster from the client. The test has several rounds, because in about half of them the
// client joins at once even if only the start times decide.
func TestVirtualAClientFollowsAVoterWhoseClockWentBack(t *testing.T) {
	withWitnessSeeds(t, 2, func(w witnessed) {
		voter := w.pods(1, world.Restarts)[0]
		client := w.pods(1, func(m *world.Member) { m.Config.NoVote = true })[0]
		w.run(5*time.Second, voter, client)
		view := testhook.Inspect(client.Cluster()).Node.Peers.Gossip
		for round := range 8 {
			time.Sleep(10 * time.Second) // gossip reports the failure of the previous instance
			dead := testhook.Inspect(voter.Cluster()).Node.Config.Instance
			voter.Crash()
			behind := time.Duration(round+1) * time.Hour
			voter.Hooks.Wall = func() time.Time { return time.Now().Add(-behind) }
			w.run(witnessedTakeover, voter)
			w.Within(20*time.Second, "the dead instance has missed a probe", func() bool {
				return !slices.ContainsFunc(view.Members(), func(m gossip.Member) bool {
					return m.Instance == dead && m.State == gossip.Alive
				})
			})
			w.run(2*time.Second, client)
		}
	})
}

// Any number of voters dies, and new processes with late clocks replace them.
func TestFeatureAWitnessHealsAnyLoss(t *testing.T) {
	for _, c := range []struct{ size, killed, replaced int }{{1, 1, 1}, {2, 1, 0}, {3, 2, 2}, {3, 3, 1}, {7, 5, 0}} {
		t.Run(fmt.Sprintf("%d of %d", c.killed, c.size), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				w.run(time.Second, w.pods(c.size)...)
				time.Sleep(5 * time.Second)
				all := w.LeaderFirst()
				if c.size > 5 {
					all = append(append(w.WithRole(distlock.Voter), w.WithRole(distlock.Standby)...), w.WithRole(distlock.Client)...)
				}
				old := all[0].Lock("held").Fence()
				for _, m := range all[:c.killed] {
					m.Crash()
				}
				if least, _ := w.run(witnessedTakeover, append(w.pods(c.replaced, dayBehind), all[c.killed:]...)...); least <= old {
					w.Errorf("fence %d follows %d", least, old)
				}
				w.wantTakeovers(1)
			})
		})
	}
}

func TestVirtualAWitnessRecordsACleanEnd(t *testing.T) {
	for _, inTurn := range []bool{false, true} {
		t.Run(fmt.Sprint("in turn ", inTurn), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				all := w.three()
				_, old := w.run(time.Second, all...)
				var wg sync.WaitGroup
				for _, m := range all {
					wg.Go(func() { w.Succeeds(m.Leave(w.Until(20 * time.Second))) })
					if inTurn {
						wg.Wait()
					}
				}
				wg.Wait()
				if r := w.record(); !r.HasEnded() || r.Ceiling < uint64(old) || r.Ceiling > uint64(time.Now().UnixMicro()) {
					w.Errorf("the record is %+v after fence %d", r, old)
				}
				if least, _ := w.run(time.Second, w.pods(2, dayBehind)...); least <= old {
					w.Errorf("fence not above the previous cluster's: got %d after %d", least, old)
				}
				w.wantTakeovers(0)
			})
		})
	}
}

// The holders of the earlier cluster may still run, so the next start must wait too.
func TestVirtualAWitnessRecordsNoEndDuringAGracePeriod(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(2)
		w.run(time.Second, pods[0])
		pods[0].Crash()
		pods[1].Start()
		w.Within(witnessedTakeover, "a takeover", func() bool { return pods[1].Cluster().Status().Leader != "" })
		time.Sleep(witnessedTTL / 4)
		w.Succeeds(pods[1].Leave(w.Until(time.Second)))
		if r := w.record(); r.HasEnded() {
			w.Errorf("the record is %+v", r)
		}
	})
}

// A majority that is cut off from the witness ends its locks before a newcomer grants them.
func TestFeatureAWitnessEndsAClusterThatIsCutOff(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old := w.three()
		held := old[1].Lock("probe")
		newcomer := w.pods(1, dayBehind)[0]
		w.Net.Isolate(newcomer.IP)
		for _, m := range old {
			m.WitnessLine().Cut.Store(true)
		}
		if least, _ := w.run(witnessedTakeover, newcomer); held.Err() == nil || least <= held.Fence() {
			w.Fatalf("fence %d is granted after %d, whose error is %v", least, held.Fence(), held.Err())
		}
		w.Net.HealAll()
		for _, m := range old {
			m.WitnessLine().Cut.Store(false)
		}
		w.run(5*time.Second, w.Running()...)
		w.wantTakeovers(1)
	})
}

func TestVirtualAClusterResumesWithItsWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three()
		lockWith(all[1], "detached", distlock.Detached(time.Hour))
		held := all[2].Lock("held")
		w.store.Fail()
		time.Sleep(3 * witnessedTimeout)
		_, err := all[1].Cluster().Lock(w.Until(time.Second), "key")
		w.WantFailure("Lock", err, "cannot use the witness: Load failed", distlock.ErrNoQuorum)
		if held.Err() == nil {
			w.Errorf("a lock is held without a lease")
		}
		w.store.Heal()
		w.run(witnessedResume, all...)
		w.wantDetached(all[0], "detached", true)
		w.wantTakeovers(0)
		w.WantLogged("the cluster pauses until its leader reaches the witness")
		w.WantLogged("the witness works again")
	})
}

// A swap without a reply gives no lease, although reads show it, because a failover may lose it.
func TestVirtualAWitnessMayLoseReplies(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.store.LoseReplies()
		pods := w.pods(3)
		for _, m := range pods {
			m.Start()
		}
		_, err := pods[0].Cluster().Lock(w.Until(2*witnessedTimeout), "key")
		w.WantFailure("Lock", err, "", distlock.ErrNoQuorum)
		w.store.Heal()
		w.run(witnessedResume, pods...)

		held := pods[0].Lock("held")
		w.store.LoseReplies()
		time.Sleep(witnessedTimeout / 3)
		w.store.Heal()
		time.Sleep(witnessedTimeout)
		w.wantHeld(held)
		w.store.LoseReplies()
		time.Sleep(2 * witnessedTimeout)
		if held.Err() == nil {
			w.Errorf("reads have kept the lease alive")
		}
		w.wantTakeovers(0)
	})
}

func TestVirtualALeaderWithoutItsWitnessHandsOver(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three()
		held := all[0].Lock("held")
		all[0].WitnessLine().Cut.Store(true)
		time.Sleep(3 * witnessedTimeout)
		w.wantHeld(held)
		if w.Leader() == all[0] {
			w.Errorf("the leader has stayed")
		}
		for _, m := range all {
			m.WitnessLine().ReadOnly.Store(true)
		}
		time.Sleep(10 * witnessedTimeout)
		if n := strings.Count(w.Logs.String(), "it is transferring leadership"); n > 3 {
			w.Errorf("%d handovers among three voters", n)
		}
	})
}

func TestVirtualClientsDoNotCallTheWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		calls := func() int {
			time.Sleep(5 * time.Second)
			before := w.store.Calls()
			time.Sleep(2 * witnessedTimeout)
			return w.store.Calls() - before
		}
		w.run(time.Second, w.pods(5)...)
		few := calls()
		w.run(2*time.Second, w.pods(7)...)
		if many := calls(); few == 0 || many > few+3 {
			w.Errorf("12 processes make %d calls, and 5 make %d", many, few)
		}
	})
}

func TestVirtualADurableClusterNeedsReformForATakeover(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three(world.OnDisk)
		old := lockWith(all[0], "detached", distlock.Detached(time.Hour)).Fence()
		for _, m := range all {
			m.Crash()
		}
		fresh := w.pods(1, world.OnDisk, dayBehind)[0]
		err := fresh.Start().WaitReady(w.Until(4 * witnessedTimeout))
		w.WantFailure("WaitReady", err, "keeps its locks on disk and has no leader", distlock.ErrNoQuorum)
		w.run(10*time.Second, append(all, fresh)...)
		w.wantDetached(fresh, "detached", true)

		// Reform is a mistake while the cluster runs.
		held := all[0].Lock("held")
		mistaken := w.pods(1, world.OnDisk, dayBehind)[0]
		w.Net.Isolate(mistaken.IP)
		w.Succeeds(mistaken.Start().Reform(w.Until(5 * time.Second)))
		time.Sleep(3 * witnessedTimeout)
		w.wantHeld(held)
		for _, m := range append(all, fresh) {
			m.Crash()
		}
		time.Sleep(3 * witnessedTimeout)
		w.wantTakeovers(0)

		w.Succeeds(mistaken.Cluster().Reform(w.Until(5 * time.Second)))
		if least, _ := w.run(witnessedTakeover, mistaken); least <= old {
			w.Errorf("fence %d follows %d", least, old)
		}
		w.Net.HealAll()
		w.run(20*time.Second, all...)
		w.wantDetached(all[0], "detached", false)
		w.wantTakeovers(1)
	})
}

// A rolling update adds a witness. Restarts without it remove it from a durable cluster.
func TestVirtualAWitnessIsAddedAndRemoved(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.Add(3, world.OnDisk)
		w.StartVoters(3)
		lockWith(w.Members[0], "detached", distlock.Detached(time.Hour))
		for _, m := range w.Members {
			if r := w.record(); r.Beat != 0 {
				w.Fatalf("the record is %+v before %s has a witness", r, m.Config.Name)
			}
			w.Succeeds(m.Leave(w.Until(time.Minute)))
			m.Config.Witness = &world.WitnessLine{Witness: w.store}
			m.WitnessLine().ReadOnly.Store(true)
			w.run(10*time.Second, m)
			time.Sleep(3 * time.Second)
		}
		held := w.Members[0].Lock("held")
		time.Sleep(2 * witnessedTimeout) // a witness that refuses writes does no harm
		for _, m := range w.Members {
			m.WitnessLine().ReadOnly.Store(false)
		}
		w.Within(5*time.Second, "the record names the cluster", func() bool { return w.record().Cluster == w.ClusterID() && w.record().IsDurable() })
		time.Sleep(witnessedTimeout)
		w.wantHeld(held)

		for _, m := range w.Members {
			m.Crash()
			m.Config.Witness = nil
		}
		w.run(20*time.Second, w.Members...)
		w.wantDetached(w.Members[0], "detached", true)
	})
}

func TestVirtualAProcessWithoutAWitnessDoesNotVote(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(2)
		w.run(time.Second, pods[0])
		pods[1].Config.Witness, pods[1].Config.Peers = nil, []string{pods[0].Config.Bind}
		w.run(5*time.Second, pods[1])
		time.Sleep(5 * time.Second)
		if role := pods[1].Cluster().Status().Role; role != distlock.Client {
			w.Errorf("its role is %v", role)
		}
	})
}

// Two first clusters pass their roll calls, because their Peers are wrong. Only one ever grants.
func TestVirtualAWitnessAdmitsOneOfTwoFirstClusters(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(2, func(m *world.Member) { m.Config.Peers = []string{m.Config.Bind} })
		w.Net.Isolate(pods[0].IP)
		var granted atomic.Int32
		var wg sync.WaitGroup
		for _, m := range pods {
			c := m.Start()
			wg.Go(func() {
				if _, err := c.Lock(w.Until(20*time.Second), "key"); err == nil {
					granted.Add(1)
				}
			})
		}
		wg.Wait()
		if granted.Load() != 1 {
			w.Errorf("%d processes hold the lock", granted.Load())
		}
		w.Net.HealAll()
		w.run(10*time.Second, pods...)
	})
}

// The first cluster of processes with Peers reaches the record only after its grace period.
func TestVirtualAWitnessHealsALossBeforeTheFirstRecord(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(3, func(m *world.Member) { m.Config.SessionTTL, m.Config.WitnessTimeout = 6*time.Second, witnessedTimeout })
		for _, m := range pods {
			m.Config.Peers = []string{pods[0].Config.Bind, pods[1].Config.Bind, pods[2].Config.Bind}
			m.Start()
		}
		// Processes that start at the same moment may each found a cluster, and these then meet.
		w.Within(6*time.Second, "three voters in one cluster", func() bool {
			leader := pods[0].Cluster().Status().Leader
			return w.VoterCount() == 3 && leader != "" &&
				!slices.ContainsFunc(pods, func(m *world.Member) bool { return m.Cluster().Status().Leader != leader })
		})
		time.Sleep(time.Second)
		if !w.record().Cluster.IsZero() {
			w.Fatalf("the record names a cluster already")
		}
		pods[0].Crash()
		pods[1].Crash()
		w.run(30*time.Second, pods[2])
	})
}

// brokenWitness answers each call with its function.
type brokenWitness func() ([]byte, string, error)

func (b brokenWitness) Load(context.Context, string) ([]byte, string, error) { return b() }

func (b brokenWitness) Swap(context.Context, string, string, []byte) (string, bool, error) {
	_, _, err := b()
	return "", false, err
}

func TestVirtualABrokenWitnessIsNamed(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		release := make(chan struct{})
		defer close(release)
		record := func(text string) brokenWitness {
			return func() ([]byte, string, error) { return []byte(text), "1", nil }
		}
		for text, b := range map[string]brokenWitness{
			"Load has not returned within 1s": func() ([]byte, string, error) { <-release; return nil, "", nil },
			"Load panicked: oops":             func() ([]byte, string, error) { panic("oops") },
			"it is not the JSON of a record":  record("\xff<html>"),
			"it has 1048576 bytes":            record(strings.Repeat(" ", 1<<20)),
			"has format 2":                    record(`{"format":2,"beat":"many"}`),
			"Swap rejected the version":       func() ([]byte, string, error) { return nil, "", nil },
		} {
			m := w.NewMember()
			m.Config.Witness = b
			w.WantFailure("WaitReady", m.Start().WaitReady(w.Until(10*time.Second)), text, distlock.ErrNoQuorum)
			began := time.Now()
			m.Crash()
			w.WantBetween("Close", time.Since(began), 0, time.Second)
		}
	})
}

func TestVirtualAnInvalidWitnessFailsJoinAtOnce(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		m := w.NewMember()
		m.Config.Witness = distlock.SQLWitness{Dialect: distlock.Postgres}
		w.WantFailure("Join", m.Join(context.Background()), "SQLWitness.DB", distlock.ErrInvalid)
		w.WantBetween("Join", time.Since(w.Began), 0, time.Second)
	})
}

// The first founder takes over later. It has missed the last fences, and its clock is late.
func TestVirtualAFounderTakesOverAboveTheCeiling(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var behind atomic.Int64
		founder := w.pods(1, func(m *world.Member) {
			m.Hooks.Wall = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		})[0]
		w.run(time.Second, founder)
		others := w.pods(2)
		w.run(time.Second, others...)
		w.Within(20*time.Second, "three voters", func() bool { return w.VoterCount() == 3 })
		w.Net.Isolate(founder.IP)
		behind.Store(int64(24 * time.Hour))
		_, old := w.run(10*time.Second, others...)
		for _, m := range others {
			m.Crash()
		}
		if least, _ := w.run(witnessedTakeover, founder); least <= old {
			w.Errorf("fence %d follows %d", least, old)
		}
	})
}

// While the witness refuses writes, each process waits to take over. When it takes them again, the
// leader comes first, even if it notices that three beats after the others.
func TestVirtualAClusterResumesAfterItsWitnessWasReadOnly(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(3, func(m *world.Member) { m.Config.Voters = 1 })
		w.run(time.Second, pods...)
		all := w.LeaderFirst()
		lockWith(all[0], "detached", distlock.Detached(time.Hour))
		for _, m := range all {
			m.WitnessLine().ReadOnly.Store(true)
		}
		time.Sleep(3 * witnessedTimeout)
		for _, m := range all[1:] {
			m.WitnessLine().ReadOnly.Store(false)
		}
		time.Sleep(3 * record.HeartbeatInterval(witnessedTimeout))
		all[0].WitnessLine().ReadOnly.Store(false)
		w.run(witnessedResume, all...)
		w.wantDetached(all[1], "detached", true)
		w.wantTakeovers(0)
	})
}

// One call that hangs does not cost a part of a long timeout.
func TestVirtualAHangingCallOfTheWitnessIsRepeated(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var calls atomic.Int32
		m := w.pods(1, func(m *world.Member) { m.Config.WitnessTimeout = time.Hour })[0]
		m.Config.Witness = slowStart{m.Config.Witness, &calls}
		w.run(15*time.Second, m)
	})
}

// slowStart is a witness whose first Load hangs.
type slowStart struct {
	distlock.Witness
	calls *atomic.Int32
}

func (s slowStart) Load(ctx context.Context, group string) ([]byte, string, error) {
	if s.calls.Add(1) == 1 {
		<-ctx.Done()
	}
	return s.Witness.Load(ctx, group)
}

package simulation_test

import (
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
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/harness/testhook"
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
	*world
	store *distlocktest.Witness
}

func withWitness(t *testing.T, f func(witnessed)) {
	t.Helper()
	withWitnessSeeds(t, 1, f)
}

// withWitnessSeeds is withWitness with n seeds in the long tier.
func withWitnessSeeds(t *testing.T, n int, f func(witnessed)) {
	t.Helper()
	virtual(t, n, func(w *world) { f(witnessed{w, distlocktest.NewWitness()}) })
}

// witnessLine is the connection of one process to the witness.
type witnessLine struct {
	distlock.Witness
	cut, readOnly atomic.Bool
}

var errWitnessLine = errors.New("the line is cut")

func (l *witnessLine) Load(ctx context.Context, group string) ([]byte, string, error) {
	if l.cut.Load() {
		return nil, "", errWitnessLine
	}
	return l.Witness.Load(ctx, group)
}

func (l *witnessLine) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	if l.cut.Load() || l.readOnly.Load() {
		return "", false, errWitnessLine
	}
	return l.Witness.Swap(ctx, group, version, record)
}

func (m *member) witnessLine() *witnessLine { return m.cfg.Witness.(*witnessLine) }

// pods adds n processes without starting them.
func (w witnessed) pods(n int, opts ...func(*member)) (added []*member) {
	for range n {
		m := w.newMember()
		m.cfg.Witness = &witnessLine{Witness: w.store}
		for _, o := range opts {
			o(m)
		}
		added = append(added, m)
	}
	return added
}

// run starts members, and fails the test unless each one has taken a lock within limit. It returns
// the least and the greatest fence.
func (w witnessed) run(limit time.Duration, members ...*member) (least, greatest distlock.Fence) {
	w.t.Helper()
	ctx := w.until(limit)
	for _, m := range members {
		if m.cluster() == nil {
			m.callStart()
		}
	}
	for _, m := range members {
		l, err := m.cluster().Lock(ctx, "probe")
		for errors.Is(err, distlock.ErrSessionLost) && ctx.Err() == nil {
			l, err = m.cluster().Lock(ctx, "probe")
		}
		if err != nil {
			w.fatalf("%s has no lock within %s: %v", m.cfg.Name, limit, err)
		}
		greatest = l.Fence()
		if least == 0 {
			least = greatest
		}
		w.unlock(l)
	}
	return least, greatest
}

// three starts three voters, and returns them with the leader first.
func (w witnessed) three(opts ...func(*member)) []*member {
	w.t.Helper()
	w.run(time.Second, w.pods(3, opts...)...)
	w.within(20*time.Second, "three voters", func() bool { return w.voterCount() == 3 })
	time.Sleep(witnessedTimeout / 2) // the new voters get their lease
	return w.leaderFirst()
}

func (w witnessed) record() witness.Record {
	w.t.Helper()
	data, version, err := w.store.Load(context.Background(), "distlock")
	w.succeeds(err)
	if version == "" {
		return witness.Record{}
	}
	r, err := witness.Decode(data)
	w.succeeds(err)
	return r
}

func (w witnessed) wantTakeovers(want uint64) {
	w.t.Helper()
	if got := w.record().Takeovers; got != want {
		w.errorf("%d takeovers, want %d", got, want)
	}
}

func (w witnessed) wantHeld(l *distlock.Lock) {
	w.t.Helper()
	if err := l.Err(); err != nil {
		w.errorf("the lock on %q has ended: %v", l.Key(), err)
	}
}

func (w witnessed) wantDetached(m *member, key string, want bool) {
	w.t.Helper()
	holders, err := m.cluster().Holders(w.until(time.Second), key)
	w.succeeds(err)
	if len(holders) > 0 != want {
		w.errorf("%q has the holders %v; held should be %v", key, holders, want)
	}
}

func dayBehind(m *member) {
	m.hooks.Wall = func() time.Time { return time.Now().Add(-24 * time.Hour) }
}

// The only voter restarts in place after its wall clock has gone back, and takes over. Its dead
// instance has the later start time. Once that instance has missed a probe, it must not hide the
// new cluster from the client. The test has several rounds, because in about half of them the
// client joins at once even if only the start times decide.
func TestVirtualAClientFollowsAVoterWhoseClockWentBack(t *testing.T) {
	withWitnessSeeds(t, 2, func(w witnessed) {
		voter := w.pods(1, restarts)[0]
		client := w.pods(1, func(m *member) { m.cfg.NoVote = true })[0]
		w.run(5*time.Second, voter, client)
		view := testhook.Inspect(client.cluster()).Node.Peers.Gossip
		for round := range 8 {
			time.Sleep(10 * time.Second) // gossip reports the failure of the previous instance
			dead := testhook.Inspect(voter.cluster()).Node.Config.Instance
			voter.crash()
			behind := time.Duration(round+1) * time.Hour
			voter.hooks.Wall = func() time.Time { return time.Now().Add(-behind) }
			w.run(witnessedTakeover, voter)
			w.within(20*time.Second, "the dead instance has missed a probe", func() bool {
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
				all := w.leaderFirst()
				if c.size > 5 {
					all = append(append(w.withRole(distlock.Voter), w.withRole(distlock.Standby)...), w.withRole(distlock.Client)...)
				}
				old := all[0].lock("held").Fence()
				for _, m := range all[:c.killed] {
					m.crash()
				}
				if least, _ := w.run(witnessedTakeover, append(w.pods(c.replaced, dayBehind), all[c.killed:]...)...); least <= old {
					w.errorf("fence %d follows %d", least, old)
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
					wg.Go(func() { w.succeeds(m.leave(w.until(20 * time.Second))) })
					if inTurn {
						wg.Wait()
					}
				}
				wg.Wait()
				if r := w.record(); !r.HasEnded() || r.Ceiling < uint64(old) || r.Ceiling > uint64(time.Now().UnixMicro()) {
					w.errorf("the record is %+v after fence %d", r, old)
				}
				if least, _ := w.run(time.Second, w.pods(2, dayBehind)...); least <= old {
					w.errorf("fence %d follows %d", least, old)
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
		pods[0].crash()
		pods[1].callStart()
		w.within(witnessedTakeover, "a takeover", func() bool { return pods[1].cluster().Status().Leader != "" })
		time.Sleep(witnessedTTL / 4)
		w.succeeds(pods[1].leave(w.until(time.Second)))
		if r := w.record(); r.HasEnded() {
			w.errorf("the record is %+v", r)
		}
	})
}

// A majority that is cut off from the witness ends its locks before a newcomer grants them.
func TestFeatureAWitnessEndsAClusterThatIsCutOff(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old := w.three()
		held := old[1].lock("probe")
		newcomer := w.pods(1, dayBehind)[0]
		w.net.Isolate(newcomer.ip)
		for _, m := range old {
			m.witnessLine().cut.Store(true)
		}
		if least, _ := w.run(witnessedTakeover, newcomer); held.Err() == nil || least <= held.Fence() {
			w.fatalf("fence %d is granted after %d, whose error is %v", least, held.Fence(), held.Err())
		}
		w.net.HealAll()
		for _, m := range old {
			m.witnessLine().cut.Store(false)
		}
		w.run(5*time.Second, w.running()...)
		w.wantTakeovers(1)
	})
}

func TestVirtualAClusterResumesWithItsWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three()
		all[1].lockWith("detached", distlock.Detached(time.Hour))
		held := all[2].lock("held")
		w.store.Fail()
		time.Sleep(3 * witnessedTimeout)
		_, err := all[1].cluster().Lock(w.until(time.Second), "key")
		w.wantFailure("Lock", err, "the witness does not work: its Load has failed", distlock.ErrNoQuorum)
		if held.Err() == nil {
			w.errorf("a lock is held without a lease")
		}
		w.store.Heal()
		w.run(witnessedResume, all...)
		w.wantDetached(all[0], "detached", true)
		w.wantTakeovers(0)
		w.wantLogged("the cluster pauses until its leader reaches the witness")
		w.wantLogged("the witness works again")
	})
}

// A swap without a reply gives no lease, although reads show it, because a failover may lose it.
func TestVirtualAWitnessMayLoseReplies(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.store.LoseReplies()
		pods := w.pods(3)
		for _, m := range pods {
			m.callStart()
		}
		_, err := pods[0].cluster().Lock(w.until(2*witnessedTimeout), "key")
		w.wantFailure("Lock", err, "", distlock.ErrNoQuorum)
		w.store.Heal()
		w.run(witnessedResume, pods...)

		held := pods[0].lock("held")
		w.store.LoseReplies()
		time.Sleep(witnessedTimeout / 3)
		w.store.Heal()
		time.Sleep(witnessedTimeout)
		w.wantHeld(held)
		w.store.LoseReplies()
		time.Sleep(2 * witnessedTimeout)
		if held.Err() == nil {
			w.errorf("reads have kept the lease alive")
		}
		w.wantTakeovers(0)
	})
}

func TestVirtualALeaderWithoutItsWitnessHandsOver(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three()
		held := all[0].lock("held")
		all[0].witnessLine().cut.Store(true)
		time.Sleep(3 * witnessedTimeout)
		w.wantHeld(held)
		if w.leader() == all[0] {
			w.errorf("the leader has stayed")
		}
		for _, m := range all {
			m.witnessLine().readOnly.Store(true)
		}
		time.Sleep(10 * witnessedTimeout)
		if n := strings.Count(w.logs.String(), "it is transferring leadership"); n > 3 {
			w.errorf("%d handovers among three voters", n)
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
			w.errorf("12 processes make %d calls, and 5 make %d", many, few)
		}
	})
}

func TestVirtualADurableClusterNeedsReformForATakeover(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three(onDisk)
		old := all[0].lockWith("detached", distlock.Detached(time.Hour)).Fence()
		for _, m := range all {
			m.crash()
		}
		fresh := w.pods(1, onDisk, dayBehind)[0]
		err := fresh.callStart().WaitReady(w.until(4 * witnessedTimeout))
		w.wantFailure("WaitReady", err, "keeps its locks on disk and has no leader", distlock.ErrNoQuorum)
		w.run(10*time.Second, append(all, fresh)...)
		w.wantDetached(fresh, "detached", true)

		// Reform is a mistake while the cluster runs.
		held := all[0].lock("held")
		mistaken := w.pods(1, onDisk, dayBehind)[0]
		w.net.Isolate(mistaken.ip)
		w.succeeds(mistaken.callStart().Reform(w.until(5 * time.Second)))
		time.Sleep(3 * witnessedTimeout)
		w.wantHeld(held)
		for _, m := range append(all, fresh) {
			m.crash()
		}
		time.Sleep(3 * witnessedTimeout)
		w.wantTakeovers(0)

		w.succeeds(mistaken.cluster().Reform(w.until(5 * time.Second)))
		if least, _ := w.run(witnessedTakeover, mistaken); least <= old {
			w.errorf("fence %d follows %d", least, old)
		}
		w.net.HealAll()
		w.run(20*time.Second, all...)
		w.wantDetached(all[0], "detached", false)
		w.wantTakeovers(1)
	})
}

// A rolling update adds a witness. Restarts without it remove it from a durable cluster.
func TestVirtualAWitnessIsAddedAndRemoved(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.add(3, onDisk)
		w.startVoters(3)
		w.members[0].lockWith("detached", distlock.Detached(time.Hour))
		for _, m := range w.members {
			if r := w.record(); r.Beat != 0 {
				w.fatalf("the record is %+v before %s has a witness", r, m.cfg.Name)
			}
			w.succeeds(m.leave(w.until(time.Minute)))
			m.cfg.Witness = &witnessLine{Witness: w.store}
			m.witnessLine().readOnly.Store(true)
			w.run(10*time.Second, m)
			time.Sleep(3 * time.Second)
		}
		held := w.members[0].lock("held")
		time.Sleep(2 * witnessedTimeout) // a witness that refuses writes does no harm
		for _, m := range w.members {
			m.witnessLine().readOnly.Store(false)
		}
		w.within(5*time.Second, "the record names the cluster", func() bool { return w.record().Cluster == w.clusterID() && w.record().IsDurable() })
		time.Sleep(witnessedTimeout)
		w.wantHeld(held)

		for _, m := range w.members {
			m.crash()
			m.cfg.Witness = nil
		}
		w.run(20*time.Second, w.members...)
		w.wantDetached(w.members[0], "detached", true)
	})
}

func TestVirtualAProcessWithoutAWitnessDoesNotVote(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(2)
		w.run(time.Second, pods[0])
		pods[1].cfg.Witness, pods[1].cfg.Peers = nil, []string{pods[0].cfg.Bind}
		w.run(5*time.Second, pods[1])
		time.Sleep(5 * time.Second)
		if role := pods[1].cluster().Status().Role; role != distlock.Client {
			w.errorf("its role is %v", role)
		}
	})
}

// Two first clusters pass their roll calls, because their Peers are wrong. Only one ever grants.
func TestVirtualAWitnessAdmitsOneOfTwoFirstClusters(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(2, func(m *member) { m.cfg.Peers = []string{m.cfg.Bind} })
		w.net.Isolate(pods[0].ip)
		var granted atomic.Int32
		var wg sync.WaitGroup
		for _, m := range pods {
			c := m.callStart()
			wg.Go(func() {
				if _, err := c.Lock(w.until(20*time.Second), "key"); err == nil {
					granted.Add(1)
				}
			})
		}
		wg.Wait()
		if granted.Load() != 1 {
			w.errorf("%d processes hold the lock", granted.Load())
		}
		w.net.HealAll()
		w.run(10*time.Second, pods...)
	})
}

// The first cluster of processes with Peers reaches the record only after its grace period.
func TestVirtualAWitnessHealsALossBeforeTheFirstRecord(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(3, func(m *member) { m.cfg.SessionTTL, m.cfg.WitnessTimeout = 6*time.Second, witnessedTimeout })
		for _, m := range pods {
			m.cfg.Peers = []string{pods[0].cfg.Bind, pods[1].cfg.Bind, pods[2].cfg.Bind}
			m.callStart()
		}
		// Processes that start at the same moment may each found a cluster, and these then meet.
		w.within(6*time.Second, "three voters in one cluster", func() bool {
			leader := pods[0].cluster().Status().Leader
			return w.voterCount() == 3 && leader != "" &&
				!slices.ContainsFunc(pods, func(m *member) bool { return m.cluster().Status().Leader != leader })
		})
		time.Sleep(time.Second)
		if !w.record().Cluster.IsZero() {
			w.fatalf("the record names a cluster already")
		}
		pods[0].crash()
		pods[1].crash()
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
	virtual(t, 1, func(w *world) {
		release := make(chan struct{})
		defer close(release)
		record := func(text string) brokenWitness {
			return func() ([]byte, string, error) { return []byte(text), "1", nil }
		}
		for text, b := range map[string]brokenWitness{
			"its Load has not returned within 1s": func() ([]byte, string, error) { <-release; return nil, "", nil },
			"its Load has panicked: oops":         func() ([]byte, string, error) { panic("oops") },
			"it is not the JSON of a record":      record("\xff<html>"),
			"it has 1048576 bytes":                record(strings.Repeat(" ", 1<<20)),
			"has format 2":                        record(`{"format":2,"beat":"many"}`),
			"its Swap refuses the version":        func() ([]byte, string, error) { return nil, "", nil },
		} {
			m := w.newMember()
			m.cfg.Witness = b
			w.wantFailure("WaitReady", m.callStart().WaitReady(w.until(10*time.Second)), text, distlock.ErrNoQuorum)
			began := time.Now()
			m.crash()
			w.wantBetween("Close", time.Since(began), 0, time.Second)
		}
	})
}

func TestVirtualAnInvalidWitnessFailsJoinAtOnce(t *testing.T) {
	virtual(t, 1, func(w *world) {
		m := w.newMember()
		m.cfg.Witness = distlock.SQLWitness{Dialect: distlock.Postgres}
		w.wantFailure("Join", m.join(context.Background()), "SQLWitness.DB", distlock.ErrInvalid)
		w.wantBetween("Join", time.Since(w.began), 0, time.Second)
	})
}

// The first founder takes over later. It has missed the last fences, and its clock is late.
func TestVirtualAFounderTakesOverAboveTheCeiling(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var behind atomic.Int64
		founder := w.pods(1, func(m *member) {
			m.hooks.Wall = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		})[0]
		w.run(time.Second, founder)
		others := w.pods(2)
		w.run(time.Second, others...)
		w.within(20*time.Second, "three voters", func() bool { return w.voterCount() == 3 })
		w.net.Isolate(founder.ip)
		behind.Store(int64(24 * time.Hour))
		_, old := w.run(10*time.Second, others...)
		for _, m := range others {
			m.crash()
		}
		if least, _ := w.run(witnessedTakeover, founder); least <= old {
			w.errorf("fence %d follows %d", least, old)
		}
	})
}

// While the witness refuses writes, each process waits to take over. When it takes them again, the
// leader comes first, even if it notices that three beats after the others.
func TestVirtualAClusterResumesAfterItsWitnessWasReadOnly(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(3, func(m *member) { m.cfg.Voters = 1 })
		w.run(time.Second, pods...)
		all := w.leaderFirst()
		all[0].lockWith("detached", distlock.Detached(time.Hour))
		for _, m := range all {
			m.witnessLine().readOnly.Store(true)
		}
		time.Sleep(3 * witnessedTimeout)
		for _, m := range all[1:] {
			m.witnessLine().readOnly.Store(false)
		}
		time.Sleep(3 * witness.BeatEvery(witnessedTimeout))
		all[0].witnessLine().readOnly.Store(false)
		w.run(witnessedResume, all...)
		w.wantDetached(all[1], "detached", true)
		w.wantTakeovers(0)
	})
}

// One call that hangs does not cost a part of a long timeout.
func TestVirtualAHangingCallOfTheWitnessIsRepeated(t *testing.T) {
	withWitness(t, func(w witnessed) {
		var calls atomic.Int32
		m := w.pods(1, func(m *member) { m.cfg.WitnessTimeout = time.Hour })[0]
		m.cfg.Witness = slowStart{m.cfg.Witness, &calls}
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

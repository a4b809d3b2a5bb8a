package simulation_test

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// opened records every cluster that any member has seen open.
type opened struct {
	mu       sync.Mutex // guards clusters
	clusters map[wire.UUID]string
	stop     chan struct{}
	once     sync.Once
	done     chan struct{}
}

// watchOpened polls all members every millisecond. That is enough, because an open cluster stays
// open.
func watchOpened(w *world.World) *opened {
	o := &opened{clusters: map[wire.UUID]string{}, stop: make(chan struct{}), done: make(chan struct{})}
	go func() { // ends with stop
		defer close(o.done)
		for last := false; ; {
			for _, m := range w.Running() {
				if c := m.Cluster(); c != nil {
					if id, open := world.OpenCluster(testhook.Inspect(c).Node); open {
						o.mu.Lock()
						if _, known := o.clusters[id]; !known {
							o.clusters[id] = fmt.Sprintf("%s at %s", m.Config.Name, time.Since(w.Began))
							w.Note("cluster %s is open, says %s", id, m.Config.Name)
						}
						o.mu.Unlock()
					}
				}
			}
			if last {
				return
			}
			select {
			case <-o.stop:
				last = true // all members may have joined since the previous poll
			case <-time.After(time.Millisecond):
			}
		}
	}()
	return o
}

func (o *opened) end() map[wire.UUID]string {
	o.once.Do(func() { close(o.stop) })
	<-o.done
	return o.clusters
}

// joined waits until all members have joined, and checks that they belong to one cluster.
func joined(w *world.World, limit time.Duration) {
	w.T.Helper()
	w.Within(limit, "all have joined", func() bool {
		for _, m := range w.Members {
			if m.Joining != nil {
				select {
				case <-m.Joining.Done:
					if m.Joining.Err != nil {
						w.Fatalf("%s: join: %v", m.Config.Name, m.Joining.Err)
					}
				default:
					return false
				}
			}
		}
		return true
	})
	clusters := map[wire.UUID]bool{}
	for _, m := range w.Members {
		id, open := world.OpenCluster(testhook.Inspect(m.Cluster()).Node)
		clusters[id] = true
		if !open {
			w.Errorf("%s has joined a cluster that is not open", m.Config.Name)
		}
	}
	if len(clusters) != 1 {
		w.Errorf("%d clusters: %v", len(clusters), clusters)
	}
}

// badNetwork randomly enables delays, jitter and packet loss.
func badNetwork(w *world.World) {
	if w.Rand.IntN(2) == 0 {
		w.Net.SetDelays(time.Duration(w.Rand.Int64N(int64(25*time.Millisecond))), time.Duration(1+w.Rand.Int64N(int64(25*time.Millisecond))))
	}
	if w.Rand.IntN(3) == 0 {
		w.Net.SetLosses(0.3)
	}
}

// Three or five members start at random times on a bad network, which may have a temporary
// partition. One member may crash and restart. Exactly one cluster opens, and all members join it.
func TestFeatureFirstStart(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			world.Run(t, 8, func(w *world.World) {
				w.Add(n, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout = 10 * time.Minute })
				badNetwork(w)
				seen := watchOpened(w)
				defer seen.end()
				type event struct {
					at time.Duration
					do func()
				}
				var events []event
				plan := func(d time.Duration, f func()) { events = append(events, event{d, f}) }
				apart := []time.Duration{0, 50 * time.Millisecond, 2 * time.Second}[w.Rand.IntN(3)]
				starts := make([]time.Duration, n)
				for i := range n {
					if apart > 0 {
						starts[i] = time.Duration(w.Rand.Int64N(int64(apart)))
					}
					plan(starts[i], func() { w.Members[i].Begin() })
				}
				if w.Rand.IntN(2) == 0 {
					victim := w.Members[w.Rand.IntN(n)]
					begin := starts[victim.Index] + time.Duration(w.Rand.Int64N(int64(300*time.Millisecond)))
					back := begin
					if w.Rand.IntN(3) > 0 {
						back += time.Duration(w.Rand.Int64N(int64(3 * time.Second)))
					}
					plan(begin, func() { w.Note("crash %s", victim.Config.Name); victim.Crash() })
					plan(back, func() { w.Note("%s comes back", victim.Config.Name); victim.Begin() })
				}
				if w.Rand.IntN(3) == 0 {
					sleeper := w.Members[w.Rand.IntN(n)]
					begin := starts[sleeper.Index] + time.Duration(w.Rand.Int64N(int64(300*time.Millisecond)))
					wake := begin + time.Duration(w.Rand.Int64N(int64(15*time.Second)))
					plan(begin, func() { w.Note("pause %s", sleeper.Config.Name); sleeper.Pause() })
					plan(wake, func() { w.Note("%s goes on", sleeper.Config.Name); sleeper.Thaw() })
				}
				if w.Rand.IntN(3) == 0 {
					from, to := w.Members[w.Rand.IntN(n)], w.Members[w.Rand.IntN(n)]
					begin := time.Duration(w.Rand.Int64N(int64(300 * time.Millisecond)))
					heal := begin + time.Duration(w.Rand.Int64N(int64(15*time.Second)))
					plan(begin, func() {
						w.Note("nothing passes from %s to %s", from.Config.Name, to.Config.Name)
						w.Net.CutOneWay(from.IP, to.IP)
					})
					plan(heal, func() { w.Note("heal"); w.Net.HealAll() })
				}
				if w.Rand.IntN(2) == 0 {
					side := []string{}
					for _, i := range w.Rand.Perm(n)[:1+w.Rand.IntN(n-1)] {
						side = append(side, w.Members[i].IP)
					}
					begin := time.Duration(w.Rand.Int64N(int64(300 * time.Millisecond)))
					heal := begin + time.Duration(w.Rand.Int64N(int64(8*time.Second)))
					plan(begin, func() { w.Note("cut off %v", side); w.Net.Partition(side) })
					plan(heal, func() { w.Note("heal"); w.Net.HealAll() })
				}
				slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
				for _, e := range events {
					time.Sleep(time.Until(w.Began.Add(e.at)))
					e.do()
				}
				oneOpened(w, seen)
				took := time.Since(w.Began)
				w.Recovers(2 * time.Minute)
				w.T.Logf("all joined after %s", took)
			})
		})
	}
}

// Many processes with default settings start within half a second. On a working network one cluster
// forms, although Expect is less than half of the processes.
func TestVirtualFirstStartOfMany(t *testing.T) {
	world.Run(t, 5, func(w *world.World) {
		w.Add(12, func(m *world.Member) { m.Config.Expect = 0 })
		seen := watchOpened(w)
		defer seen.end()
		apart := w.Rand.Int64N(int64(500 * time.Millisecond))
		for _, i := range w.Rand.Perm(len(w.Members)) {
			w.Members[i].Config.Peers = w.Peers[:3]
			w.Members[i].Begin()
			time.Sleep(time.Duration(w.Rand.Int64N(apart/6 + 1)))
		}
		oneOpened(w, seen)
	})
}

// atWrite calls do at m's stream write number step, counted from 0 and ignoring gossip. The
// returned function waits for that write.
func atWrite(w *world.World, m *world.Member, step int, do func()) (await func()) {
	w.T.Helper()
	reached := make(chan struct{})
	writes := 0
	var mu sync.Mutex // guards writes
	w.Net.Tap(func(x simnet.Write) (int, simnet.Action) {
		if x.From != m.IP || x.Kind == wire.KindGossip {
			return 0, simnet.Deliver
		}
		mu.Lock()
		defer mu.Unlock()
		writes++
		if writes == step+1 {
			w.Note("write %d of %s, to %s", step, m.Config.Name, x.To)
			do()
			close(reached)
		}
		return 0, simnet.Deliver
	})
	return func() {
		w.T.Helper()
		select {
		case <-reached:
		case <-time.After(30 * time.Second):
			w.Fatalf("%s does not make its write %d", m.Config.Name, step)
		}
		w.Net.Tap(nil)
	}
}

// oneOpened waits for all to have joined, and checks that no cluster but theirs has ever opened.
func oneOpened(w *world.World, seen *opened) {
	w.T.Helper()
	joined(w, 5*time.Minute)
	if all := seen.end(); len(all) != 1 {
		w.Errorf("%d clusters have opened: %v", len(all), all)
	}
}

// One of three starting members is paused at a random write of its Join. When it resumes, its
// messages are late and its state is outdated.
func TestVirtualFirstStartPauseAtEveryStep(t *testing.T) {
	world.Run(t, 6, func(w *world.World) {
		step, who := w.Rand.IntN(40), int(w.Seed)%3
		lasts := []time.Duration{time.Second, 4 * time.Second, 7 * time.Second, 12 * time.Second, 30 * time.Second}[w.Rand.IntN(5)]
		w.Add(3, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout = 10 * time.Minute })
		victim := w.Members[who]
		paused := atWrite(w, victim, step, func() { victim.Pause() })
		seen := watchOpened(w)
		defer seen.end()
		for _, i := range w.Rand.Perm(3) {
			w.Members[i].Begin()
		}
		paused()
		time.Sleep(lasts)
		victim.Thaw()
		oneOpened(w, seen)
		took := time.Since(w.Began)
		w.Recovers(2 * time.Minute)
		w.T.Logf("%s was paused at write %d for %s; all joined after %s", victim.Config.Name, step, lasts, took)
	})
}

// Three members bootstrap a cluster. At a random write of theirs, a member with a lower name
// starts.
func TestVirtualFirstStartLowerNameAtEveryStep(t *testing.T) {
	world.Run(t, 6, func(w *world.World) {
		step, who := w.Rand.IntN(40), 1+int(w.Seed)%3
		w.Add(4, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout, m.Config.Expect = 10*time.Minute, 3 })
		reached := atWrite(w, w.Members[who], step, func() {})
		seen := watchOpened(w)
		defer seen.end()
		for _, i := range w.Rand.Perm(3) {
			w.Members[1+i].Begin()
		}
		reached()
		w.Members[0].Begin()
		oneOpened(w, seen)
		took := time.Since(w.Began)
		w.Recovers(2 * time.Minute)
		w.T.Logf("m0 started at write %d of %s; all joined after %s", step, w.Members[who].Config.Name, took)
	})
}

// Two of three expected processes cannot join. The error names the processes seen and the number
// missing. With the third process all join.
func TestVirtualTooFewProcessesNameTheMissing(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout = 20 * time.Second })
		two := w.Members[1:]
		for _, m := range two {
			m.Begin()
		}
		for _, m := range two {
			<-m.Joining.Done
			err := m.Joining.Err
			if !errors.Is(err, distlock.ErrNoQuorum) {
				w.Fatalf("%s joins alone: %v", m.Config.Name, err)
			}
			for _, want := range []string{`sees 2 of the 3 processes (Expect)`, `"m1", "m2"`, "; waiting for 1 more", "missing: " + w.Members[0].Config.Bind} {
				if !strings.Contains(err.Error(), want) {
					w.Errorf("%s does not say %q: %v", m.Config.Name, want, err)
				}
			}
		}
		for _, m := range w.Members {
			m.Config.JoinTimeout = 10 * time.Minute
			m.Begin()
		}
		joined(w, 5*time.Minute)
	})
}

// One of three members that start together crashes with its n-th write, for every n until it has
// joined, and comes back at once or later.
func TestVirtualFirstStartCrashAtEveryStep(t *testing.T) {
	world.Run(t, 24, func(w *world.World) {
		// Any 120 consecutive seeds cover all pairs. The factor spreads fewer seeds over the steps.
		step, who := int(w.Seed*17%40), int(w.Seed%3)
		after := []time.Duration{0, 100 * time.Millisecond, 4 * time.Second}[w.Rand.IntN(3)]
		w.Add(3, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout = 10 * time.Minute })
		victim := w.Members[who]
		crashed := atWrite(w, victim, step, func() { victim.Unplug() })
		seen := watchOpened(w)
		defer seen.end()
		for _, i := range w.Rand.Perm(3) {
			w.Members[i].Begin()
		}
		crashed()
		victim.Crash()
		time.Sleep(after)
		victim.Begin()
		oneOpened(w, seen)
		took := time.Since(w.Began)
		w.Recovers(2 * time.Minute)
		w.T.Logf("%s crashed at write %d, back after %s; all joined after %s", victim.Config.Name, step, after, took)
	})
}

// givesReason matches the error of a process that waits for a cluster to form, or for the voters of
// one that has formed.
var givesReason = regexp.MustCompile("this process|missing voters: .*; start or reconnect")

// A first start in memory has more crashes than it can tolerate. No key has two holders, and each
// process that still waits reports the reason.
func TestLongFirstStartManyCrashes(t *testing.T) {
	world.OnlyInLongTier(t)
	t.Parallel()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Add(n, world.Restarts, func(m *world.Member) { m.Config.JoinTimeout, m.Config.Voters = 10*time.Minute, n })
				badNetwork(w)
				for _, m := range w.Members {
					m.Begin()
				}
				l := (&world.Load{Workers: 1, Keys: 1, Hold: 200 * time.Millisecond, OnlyLocks: true}).Begin(w)
				for range 2 + w.Rand.IntN(2*n) {
					time.Sleep(time.Duration(w.Rand.Int64N(int64(150 * time.Millisecond))))
					m := w.Members[w.Rand.IntN(n)]
					w.Note("crash %s", m.Config.Name)
					m.Crash()
					world.SleepUpTo(w.Rand, 100*time.Millisecond)
					m.Begin()
				}
				unready := func(m *world.Member) bool { c := m.Cluster(); return c == nil || !c.Status().Ready }
				for range 8 { // about three minutes, or until all members are ready
					time.Sleep(20 * time.Second)
					if !slices.ContainsFunc(w.Members, unready) {
						break
					}
				}
				time.Sleep(20 * time.Second) // gives a second cluster time to appear
				ready, reasons := 0, 0
				for _, m := range w.Members {
					if !unready(m) {
						ready++
						continue
					}
					m.Joining.Cancel()
					<-m.Joining.Done
					err := m.Joining.Err
					w.Note("%s: %v", m.Config.Name, err)
					if errors.Is(err, distlock.ErrNoQuorum) && givesReason.MatchString(err.Error()) {
						reasons++
					} else if c := m.Cluster(); err != nil || c == nil || testhook.Inspect(c).Node.Dashboard.Waiting() == "" {
						w.Errorf("%s waits and does not say why: %v", m.Config.Name, err)
					}
				}
				l.End()
				w.History.Check()
				w.T.Logf("%d ready, %d say why they wait; %d grants", ready, reasons, w.History.Count())
			})
		})
	}
}

// Two of three in-memory processes bootstrap a cluster. Before it opens, one founder dies or
// cancels Join, just as the third process starts. The founder restarts in place a second later. All
// three must join.
func TestVirtualFounderDiesWhileTheThirdStarts(t *testing.T) {
	world.Run(t, 20, func(w *world.World) {
		w.Add(3, world.Restarts, func(m *world.Member) {
			m.Config.SessionTTL, m.Config.JoinTimeout, m.Config.Expect = fixture.DefaultSessionTTL, time.Hour, 2
		})
		first, second, third := w.Members[0], w.Members[2], w.Members[1]
		first.Begin()
		second.Begin()
		w.Within(5*time.Second, "the cluster is bootstrapped", func() bool { return strings.Contains(w.Logs.String(), "became leader") })
		time.Sleep(time.Duration(w.Rand.IntN(50)) * time.Millisecond)
		if w.Rand.IntN(2) == 0 {
			second.Joining.Cancel()
			<-second.Joining.Done
			second.Joining = nil
		} else {
			second.Crash()
		}
		time.Sleep(time.Duration(w.Rand.IntN(50)) * time.Millisecond)
		third.Begin()
		time.Sleep(time.Second)
		second.Begin()
		began := time.Now()
		for _, m := range w.Members {
			select {
			case <-m.Joining.Done:
			case <-time.After(2 * time.Minute):
				w.Fatalf("%s has not joined 2 minutes after the last start", m.Config.Name)
			}
		}
		if d := time.Since(began); d > 15*time.Second {
			w.Errorf("the last process joined %s after the last start", d)
		}
	})
}

// Three of five processes bootstrap a cluster, and two of them restart before it opens. All five
// must join.
func TestVirtualTwoFoundersDie(t *testing.T) {
	world.Run(t, 20, func(w *world.World) {
		w.Add(5, world.Restarts, func(m *world.Member) {
			m.Config.SessionTTL, m.Config.JoinTimeout, m.Config.Expect = fixture.DefaultSessionTTL, time.Hour, 3
		})
		ms := w.Members
		for _, i := range []int{0, 3, 4} {
			ms[i].Begin()
		}
		w.Within(5*time.Second, "the cluster is bootstrapped", func() bool { return strings.Contains(w.Logs.String(), "became leader") })
		time.Sleep(time.Duration(w.Rand.IntN(50)) * time.Millisecond)
		ms[3].Crash()
		ms[4].Crash()
		ms[1].Begin()
		ms[2].Begin()
		time.Sleep(time.Second)
		ms[3].Begin()
		ms[4].Begin()
		for _, m := range ms {
			select {
			case <-m.Joining.Done:
			case <-time.After(2 * time.Minute):
				w.Fatalf("%s has not joined 2 minutes after the last start", m.Config.Name)
			}
		}
	})
}

// The only voter restarts before the cluster opens. The other founders run no Raft, and must still
// find out that their cluster is gone.
func TestVirtualTheOnlyVoterDiesDuringBootstrap(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.Restarts, func(m *world.Member) { m.Config.Voters, m.Config.NoVote = 1, m.Index > 0 })
		voter, late := w.Members[0], w.Members[2]
		var once sync.Once
		// The cluster cannot open without the third founder.
		voter.Hooks.Applied = func(*raftfsm.Result) { once.Do(late.Unplug) }
		for _, m := range slices.Backward(w.Members) {
			m.Begin()
		}
		time.Sleep(3 * time.Second)
		w.WantLogged("is not open yet: it needs 3 processes")
		late.Crash()
		voter.Crash()
		voter.Begin()
		late.Begin()
		w.Within(15*time.Second, "all processes have joined", func() bool { return len(w.Running()) == 3 })
	})
}

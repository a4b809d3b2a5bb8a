package simulation_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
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
func (w *world) watchOpened() *opened {
	o := &opened{clusters: map[wire.UUID]string{}, stop: make(chan struct{}), done: make(chan struct{})}
	go func() { // ends with stop
		defer close(o.done)
		for last := false; ; {
			for _, m := range w.running() {
				if c := m.cluster(); c != nil {
					if id, open := openCluster(testhook.Inspect(c).Node); open {
						o.mu.Lock()
						if _, known := o.clusters[id]; !known {
							o.clusters[id] = fmt.Sprintf("%s at %s", m.cfg.Name, time.Since(w.began))
							w.note("cluster %s is open, says %s", id, m.cfg.Name)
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
func (w *world) joined(limit time.Duration) {
	w.t.Helper()
	w.within(limit, "all have joined", func() bool {
		for _, m := range w.members {
			if m.joining != nil {
				select {
				case <-m.joining.done:
					if m.joining.err != nil {
						w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
					}
				default:
					return false
				}
			}
		}
		return true
	})
	clusters := map[wire.UUID]bool{}
	for _, m := range w.members {
		id, open := openCluster(testhook.Inspect(m.cluster()).Node)
		clusters[id] = true
		if !open {
			w.errorf("%s has joined a cluster that is not open", m.cfg.Name)
		}
	}
	if len(clusters) != 1 {
		w.errorf("%d clusters: %v", len(clusters), clusters)
	}
}

// badNetwork randomly enables delays, jitter and packet loss.
func (w *world) badNetwork() {
	if w.rng.IntN(2) == 0 {
		w.net.SetDelays(time.Duration(w.rng.Int64N(int64(25*time.Millisecond))), time.Duration(1+w.rng.Int64N(int64(25*time.Millisecond))))
	}
	if w.rng.IntN(3) == 0 {
		w.net.SetLosses(0.3)
	}
}

// Three or five members start at random times on a bad network, which may have a temporary
// partition. One member may crash and restart. Exactly one cluster opens, and all members join it.
func TestFeatureFirstStart(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			virtual(t, 8, func(w *world) {
				w.add(n, restarts, func(m *member) { m.cfg.JoinTimeout = 10 * time.Minute })
				w.badNetwork()
				seen := w.watchOpened()
				defer seen.end()
				type event struct {
					at time.Duration
					do func()
				}
				var events []event
				plan := func(d time.Duration, f func()) { events = append(events, event{d, f}) }
				apart := []time.Duration{0, 50 * time.Millisecond, 2 * time.Second}[w.rng.IntN(3)]
				starts := make([]time.Duration, n)
				for i := range n {
					if apart > 0 {
						starts[i] = time.Duration(w.rng.Int64N(int64(apart)))
					}
					plan(starts[i], func() { w.members[i].begin() })
				}
				if w.rng.IntN(2) == 0 {
					victim := w.members[w.rng.IntN(n)]
					begin := starts[victim.i] + time.Duration(w.rng.Int64N(int64(300*time.Millisecond)))
					back := begin
					if w.rng.IntN(3) > 0 {
						back += time.Duration(w.rng.Int64N(int64(3 * time.Second)))
					}
					plan(begin, func() { w.note("crash %s", victim.cfg.Name); victim.crash() })
					plan(back, func() { w.note("%s comes back", victim.cfg.Name); victim.begin() })
				}
				if w.rng.IntN(3) == 0 {
					sleeper := w.members[w.rng.IntN(n)]
					begin := starts[sleeper.i] + time.Duration(w.rng.Int64N(int64(300*time.Millisecond)))
					wake := begin + time.Duration(w.rng.Int64N(int64(15*time.Second)))
					plan(begin, func() { w.note("pause %s", sleeper.cfg.Name); sleeper.pause() })
					plan(wake, func() { w.note("%s goes on", sleeper.cfg.Name); sleeper.thaw() })
				}
				if w.rng.IntN(3) == 0 {
					from, to := w.members[w.rng.IntN(n)], w.members[w.rng.IntN(n)]
					begin := time.Duration(w.rng.Int64N(int64(300 * time.Millisecond)))
					heal := begin + time.Duration(w.rng.Int64N(int64(15*time.Second)))
					plan(begin, func() {
						w.note("nothing passes from %s to %s", from.cfg.Name, to.cfg.Name)
						w.net.CutOneWay(from.ip, to.ip)
					})
					plan(heal, func() { w.note("heal"); w.net.HealAll() })
				}
				if w.rng.IntN(2) == 0 {
					side := []string{}
					for _, i := range w.rng.Perm(n)[:1+w.rng.IntN(n-1)] {
						side = append(side, w.members[i].ip)
					}
					begin := time.Duration(w.rng.Int64N(int64(300 * time.Millisecond)))
					heal := begin + time.Duration(w.rng.Int64N(int64(8*time.Second)))
					plan(begin, func() { w.note("cut off %v", side); w.net.Partition(side) })
					plan(heal, func() { w.note("heal"); w.net.HealAll() })
				}
				slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
				for _, e := range events {
					time.Sleep(time.Until(w.began.Add(e.at)))
					e.do()
				}
				w.oneOpened(seen)
				took := time.Since(w.began)
				w.recovers(2 * time.Minute)
				w.t.Logf("all joined after %s", took)
			})
		})
	}
}

// Many processes with default settings start within half a second. On a working network one cluster
// forms, although Expect is less than half of the processes.
func TestVirtualFirstStartOfMany(t *testing.T) {
	virtual(t, 5, func(w *world) {
		w.add(12, func(m *member) { m.cfg.Expect = 0 })
		seen := w.watchOpened()
		defer seen.end()
		apart := w.rng.Int64N(int64(500 * time.Millisecond))
		for _, i := range w.rng.Perm(len(w.members)) {
			w.members[i].cfg.Peers = w.peers[:3]
			w.members[i].begin()
			time.Sleep(time.Duration(w.rng.Int64N(apart/6 + 1)))
		}
		w.oneOpened(seen)
	})
}

// atWrite calls do at m's stream write number step, counted from 0 and ignoring gossip. The
// returned function waits for that write.
func (w *world) atWrite(m *member, step int, do func()) (await func()) {
	w.t.Helper()
	reached := make(chan struct{})
	writes := 0
	var mu sync.Mutex // guards writes
	w.net.Tap(func(x simnet.Write) (int, simnet.Action) {
		if x.From != m.ip || x.Kind == wire.KindGossip {
			return 0, simnet.Deliver
		}
		mu.Lock()
		defer mu.Unlock()
		writes++
		if writes == step+1 {
			w.note("write %d of %s, to %s", step, m.cfg.Name, x.To)
			do()
			close(reached)
		}
		return 0, simnet.Deliver
	})
	return func() {
		w.t.Helper()
		select {
		case <-reached:
		case <-time.After(30 * time.Second):
			w.fatalf("%s does not make its write %d", m.cfg.Name, step)
		}
		w.net.Tap(nil)
	}
}

// oneOpened waits for all to have joined, and checks that no cluster but theirs has ever opened.
func (w *world) oneOpened(seen *opened) {
	w.t.Helper()
	w.joined(5 * time.Minute)
	if all := seen.end(); len(all) != 1 {
		w.errorf("%d clusters have opened: %v", len(all), all)
	}
}

// One of three starting members is paused at a random write of its Join. When it resumes, its
// messages are late and its state is outdated.
func TestVirtualFirstStartPauseAtEveryStep(t *testing.T) {
	virtual(t, 6, func(w *world) {
		step, who := w.rng.IntN(40), int(w.seed)%3
		lasts := []time.Duration{time.Second, 4 * time.Second, 7 * time.Second, 12 * time.Second, 30 * time.Second}[w.rng.IntN(5)]
		w.add(3, restarts, func(m *member) { m.cfg.JoinTimeout = 10 * time.Minute })
		victim := w.members[who]
		paused := w.atWrite(victim, step, func() { victim.pause() })
		seen := w.watchOpened()
		defer seen.end()
		for _, i := range w.rng.Perm(3) {
			w.members[i].begin()
		}
		paused()
		time.Sleep(lasts)
		victim.thaw()
		w.oneOpened(seen)
		took := time.Since(w.began)
		w.recovers(2 * time.Minute)
		w.t.Logf("%s was paused at write %d for %s; all joined after %s", victim.cfg.Name, step, lasts, took)
	})
}

// Three members bootstrap a cluster. At a random write of theirs, a member with a lower name
// starts.
func TestVirtualFirstStartLowerNameAtEveryStep(t *testing.T) {
	virtual(t, 6, func(w *world) {
		step, who := w.rng.IntN(40), 1+int(w.seed)%3
		w.add(4, restarts, func(m *member) { m.cfg.JoinTimeout, m.cfg.Expect = 10*time.Minute, 3 })
		reached := w.atWrite(w.members[who], step, func() {})
		seen := w.watchOpened()
		defer seen.end()
		for _, i := range w.rng.Perm(3) {
			w.members[1+i].begin()
		}
		reached()
		w.members[0].begin()
		w.oneOpened(seen)
		took := time.Since(w.began)
		w.recovers(2 * time.Minute)
		w.t.Logf("m0 started at write %d of %s; all joined after %s", step, w.members[who].cfg.Name, took)
	})
}

// Two of three expected processes cannot join. The error names the processes seen and the number
// missing. With the third process all join.
func TestVirtualTooFewProcessesNameTheMissing(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.JoinTimeout = 20 * time.Second })
		two := w.members[1:]
		for _, m := range two {
			m.begin()
		}
		for _, m := range two {
			<-m.joining.done
			err := m.joining.err
			if !errors.Is(err, distlock.ErrNoQuorum) {
				w.fatalf("%s joins alone: %v", m.cfg.Name, err)
			}
			for _, want := range []string{`sees 2 of the 3 processes (Expect)`, `"m1", "m2"`, "; waiting for 1 more", "missing: " + w.members[0].cfg.Bind} {
				if !strings.Contains(err.Error(), want) {
					w.errorf("%s does not say %q: %v", m.cfg.Name, want, err)
				}
			}
		}
		for _, m := range w.members {
			m.cfg.JoinTimeout = 10 * time.Minute
			m.begin()
		}
		w.joined(5 * time.Minute)
	})
}

// One of three members that start together crashes with its n-th write, for every n until it has
// joined, and comes back at once or later.
func TestVirtualFirstStartCrashAtEveryStep(t *testing.T) {
	virtual(t, 24, func(w *world) {
		// Any 120 consecutive seeds cover all pairs. The factor spreads fewer seeds over the steps.
		step, who := int(w.seed*17%40), int(w.seed%3)
		after := []time.Duration{0, 100 * time.Millisecond, 4 * time.Second}[w.rng.IntN(3)]
		w.add(3, restarts, func(m *member) { m.cfg.JoinTimeout = 10 * time.Minute })
		victim := w.members[who]
		crashed := w.atWrite(victim, step, func() { victim.unplug() })
		seen := w.watchOpened()
		defer seen.end()
		for _, i := range w.rng.Perm(3) {
			w.members[i].begin()
		}
		crashed()
		victim.crash()
		time.Sleep(after)
		victim.begin()
		w.oneOpened(seen)
		took := time.Since(w.began)
		w.recovers(2 * time.Minute)
		w.t.Logf("%s crashed at write %d, back after %s; all joined after %s", victim.cfg.Name, step, after, took)
	})
}

// A first start in memory has more crashes than it can tolerate. No key has two holders, and each
// process that still waits reports the reason.
func TestLongFirstStartManyCrashes(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(n, restarts, func(m *member) { m.cfg.JoinTimeout, m.cfg.Voters = 10*time.Minute, n })
				w.badNetwork()
				for _, m := range w.members {
					m.begin()
				}
				l := (&load{workers: 1, keys: 1, hold: 200 * time.Millisecond, onlyLocks: true}).begin(w)
				for range 2 + w.rng.IntN(2*n) {
					time.Sleep(time.Duration(w.rng.Int64N(int64(150 * time.Millisecond))))
					m := w.members[w.rng.IntN(n)]
					w.note("crash %s", m.cfg.Name)
					m.crash()
					sleepUpTo(w.rng, 100*time.Millisecond)
					m.begin()
				}
				unready := func(m *member) bool { c := m.cluster(); return c == nil || !c.Status().Ready }
				for range 8 { // about three minutes, or until all members are ready
					time.Sleep(20 * time.Second)
					if !slices.ContainsFunc(w.members, unready) {
						break
					}
				}
				time.Sleep(20 * time.Second) // gives a second cluster time to appear
				ready, reasons := 0, 0
				for _, m := range w.members {
					if !unready(m) {
						ready++
						continue
					}
					m.joining.cancel()
					<-m.joining.done
					err := m.joining.err
					w.note("%s: %v", m.cfg.Name, err)
					if errors.Is(err, distlock.ErrNoQuorum) && strings.Contains(err.Error(), "this process") {
						reasons++
					} else if c := m.cluster(); err != nil || c == nil || testhook.Inspect(c).Node.Dashboard.Waiting() == "" {
						w.errorf("%s waits and does not say why: %v", m.cfg.Name, err)
					}
				}
				l.end()
				w.history.check()
				w.t.Logf("%d ready, %d say why they wait; %d grants", ready, reasons, w.history.count())
			})
		})
	}
}

// Two of three in-memory processes bootstrap a cluster. Before it opens, one founder dies or
// cancels Join, just as the third process starts. The founder restarts in place a second later. All
// three must join.
func TestVirtualFounderDiesWhileTheThirdStarts(t *testing.T) {
	virtual(t, 20, func(w *world) {
		w.add(3, restarts, func(m *member) {
			m.cfg.SessionTTL, m.cfg.JoinTimeout, m.cfg.Expect = fixture.DefaultSessionTTL, time.Hour, 2
		})
		first, second, third := w.members[0], w.members[2], w.members[1]
		first.begin()
		second.begin()
		w.within(5*time.Second, "the cluster is bootstrapped", func() bool { return strings.Contains(w.logs.String(), "became leader") })
		time.Sleep(time.Duration(w.rng.IntN(50)) * time.Millisecond)
		if w.rng.IntN(2) == 0 {
			second.joining.cancel()
			<-second.joining.done
			second.joining = nil
		} else {
			second.crash()
		}
		time.Sleep(time.Duration(w.rng.IntN(50)) * time.Millisecond)
		third.begin()
		time.Sleep(time.Second)
		second.begin()
		began := time.Now()
		for _, m := range w.members {
			select {
			case <-m.joining.done:
			case <-time.After(2 * time.Minute):
				w.fatalf("%s has not joined 2 minutes after the last start", m.cfg.Name)
			}
		}
		if d := time.Since(began); d > 15*time.Second {
			w.errorf("the last process joined %s after the last start", d)
		}
	})
}

// Three of five processes bootstrap a cluster, and two of them restart before it opens. All five
// must join.
func TestVirtualTwoFoundersDie(t *testing.T) {
	virtual(t, 20, func(w *world) {
		w.add(5, restarts, func(m *member) {
			m.cfg.SessionTTL, m.cfg.JoinTimeout, m.cfg.Expect = fixture.DefaultSessionTTL, time.Hour, 3
		})
		ms := w.members
		for _, i := range []int{0, 3, 4} {
			ms[i].begin()
		}
		w.within(5*time.Second, "the cluster is bootstrapped", func() bool { return strings.Contains(w.logs.String(), "became leader") })
		time.Sleep(time.Duration(w.rng.IntN(50)) * time.Millisecond)
		ms[3].crash()
		ms[4].crash()
		ms[1].begin()
		ms[2].begin()
		time.Sleep(time.Second)
		ms[3].begin()
		ms[4].begin()
		for _, m := range ms {
			select {
			case <-m.joining.done:
			case <-time.After(2 * time.Minute):
				w.fatalf("%s has not joined 2 minutes after the last start", m.cfg.Name)
			}
		}
	})
}

// The only voter restarts before the cluster opens. The other founders run no Raft, and must still
// find out that their cluster is gone.
func TestVirtualTheOnlyVoterDiesDuringBootstrap(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, restarts, func(m *member) { m.cfg.Voters, m.cfg.NoVote = 1, m.i > 0 })
		voter, late := w.members[0], w.members[2]
		var once sync.Once
		// The cluster cannot open without the third founder.
		voter.hooks.Applied = func(*raftfsm.Result) { once.Do(late.unplug) }
		for _, m := range slices.Backward(w.members) {
			m.begin()
		}
		time.Sleep(3 * time.Second)
		w.wantLogged("is not open yet: it needs 3 processes")
		late.crash()
		voter.crash()
		voter.begin()
		late.begin()
		w.within(15*time.Second, "all processes have joined", func() bool { return len(w.running()) == 3 })
	})
}

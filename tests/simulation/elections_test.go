package simulation_test

import (
	"context"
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
)

// An isolated leader grants nothing, steps down and loses its own locks. Those keys are granted
// again only after their Done has closed. All other sessions move to the next leader.
func TestFeatureLeaderCutOff(t *testing.T) {
	t.Parallel()
	for _, shape := range []struct {
		name string
		cut  func(w *world, leader *member)
	}{
		{"from all", func(w *world, leader *member) { w.net.Isolate(leader.ip) }},
		{"it hears nobody", func(w *world, leader *member) {
			for _, o := range w.others(leader) {
				w.net.CutOneWay(o.ip, leader.ip)
			}
		}},
		{"nobody hears it", func(w *world, leader *member) {
			for _, o := range w.others(leader) {
				w.net.CutOneWay(leader.ip, o.ip)
			}
		}},
		{"frozen", func(w *world, leader *member) { w.net.Freeze(leader.ip) }},
	} {
		t.Run(shape.name, func(t *testing.T) {
			virtual(t, 4, func(w *world) {
				w.add(3)
				w.startVoters(3)
				leader := w.leader()
				others := w.others(leader)
				mine := leader.lock("mine")
				done := mine.Done()
				theirs := []*distlock.Lock{others[0].lock("theirs-0"), others[1].lock("theirs-1")}
				forced := others[1].lock("forced")
				sleepUpTo(w.rng, time.Second) // any moment between two renewals
				shape.cut(w, leader)
				cut := time.Now()

				var wg sync.WaitGroup
				for name, call := range map[string]func(ctx context.Context) error{
					"Lock": func(ctx context.Context) error {
						_, err := leader.cluster().Lock(ctx, "new")
						return err
					},
					"TryLock": func(ctx context.Context) error {
						_, err := leader.cluster().TryLock(ctx, "new")
						return err
					},
					"CheckFence": func(ctx context.Context) error { return leader.cluster().CheckFence(ctx, "mine", mine.Fence()) },
					// This request may still take effect later.
					"ForceUnlock": func(ctx context.Context) error { return leader.cluster().ForceUnlock(ctx, "forced") },
					"Locks": func(ctx context.Context) error {
						_, err := leader.cluster().Locks(ctx, "")
						return err
					},
				} {
					wg.Go(func() {
						err := call(w.until(5 * time.Second))
						timedOutWithoutQuorum := errors.Is(err, context.DeadlineExceeded) && errors.Is(err, distlock.ErrNoQuorum)
						if !timedOutWithoutQuorum && !errors.Is(err, distlock.ErrSessionLost) {
							w.errorf("%s at the partitioned leader: %v", name, err)
						}
					})
				}
				wg.Go(func() {
					<-done
					if after := time.Since(cut); after > 1700*time.Millisecond {
						w.errorf("the partitioned leader's lock ended only %s later", after)
					}
					if !errors.Is(mine.Err(), distlock.ErrSessionLost) {
						w.errorf("the lock ended with %v", mine.Err())
					}
				})
				wg.Go(func() {
					l, err := others[0].cluster().Lock(w.until(10*time.Second), "mine")
					if err != nil {
						w.errorf("the partitioned leader's lock: %v", err)
						return
					}
					select {
					case <-done:
					default:
						w.errorf("granted again while its holder's Done is open")
					}
					if after := time.Since(cut); after > 6*time.Second {
						w.errorf("granted again only after %s", after)
					}
					if l.Fence() <= mine.Fence() {
						w.errorf("fence %d after %d", l.Fence(), mine.Fence())
					}
					w.unlock(l)
				})
				next := w.leader(others...)
				w.note("%s leads after %s", next.cfg.Name, time.Since(cut))
				w.unlock(next.lock("at once"))
				if took := time.Since(cut); took > 2*time.Second {
					w.errorf("the next grant came %s after the partition", took)
				}
				wg.Wait()
				if leader.cluster().Status().Leader == leader.cfg.Name {
					w.errorf("the member still considers itself the leader")
				}
				for i, l := range theirs {
					if l.Err() != nil || testhook.Inspect(others[i].cluster()).Sessions.Metrics().SessionsLost != 0 {
						w.errorf("%s lost its session: %v", others[i].cfg.Name, l.Err())
					}
					w.unlock(l)
				}
				if err := forced.Unlock(w.until(time.Second)); err != nil && !errors.Is(err, distlock.ErrForced) {
					w.errorf("unlock of a possibly forced lock: %v", err)
				}
				w.net.Thaw(leader.ip)
				w.net.HealAll()
				w.recovers(5 * time.Second)
			})
		})
	}
}

// See docs/contributing/hazards.md, 1 and 2. A leader that reaches all clients but no other voter
// serves no grant, renewal or query. All client sessions move to the next leader.
func TestVirtualLeaderJoinedToClientsOnly(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(4)
		w.start()
		leader := w.leader()
		var voters, clients []*member
		for _, m := range w.others(leader) {
			if m.cluster().Status().Role == distlock.Voter {
				voters = append(voters, m)
			} else {
				clients = append(clients, m)
			}
		}
		if len(voters) != 2 || len(clients) != 4 {
			w.fatalf("%d voters and %d clients", len(voters), len(clients))
		}
		var held []*distlock.Lock
		for _, c := range clients {
			held = append(held, c.lock(c.cfg.Name))
		}
		sleepUpTo(w.rng, time.Second)
		for _, v := range voters {
			w.net.Cut(leader.ip, v.ip)
		}
		cut := time.Now()
		var wg sync.WaitGroup
		for i, c := range clients {
			wg.Go(func() {
				if err := c.cluster().CheckFence(w.until(5*time.Second), c.cfg.Name, held[i].Fence()); err != nil {
					w.errorf("%s: check fence: %v", c.cfg.Name, err)
				}
			})
			wg.Go(func() {
				l := c.lock("shared")
				w.note("%s granted %s after the partition", c.cfg.Name, time.Since(cut))
				w.unlock(l)
				if took := time.Since(cut); took > 3*time.Second {
					w.errorf("%s waited %s for a grant", c.cfg.Name, took)
				}
			})
		}
		wg.Wait()
		if next := w.leader(voters...); next == leader {
			w.errorf("the old leader still leads")
		}
		time.Sleep(5 * time.Second)
		for i, l := range held {
			if l.Err() != nil || testhook.Inspect(clients[i].cluster()).Sessions.Metrics().SessionsLost != 0 {
				w.errorf("%s lost its session: %v", clients[i].cfg.Name, l.Err())
			}
			w.unlock(l)
		}
		if testhook.Inspect(leader.cluster()).Sessions.Metrics().SessionsLost != 0 {
			// The old leader may have no route to the new one. Only its session may end.
			w.note("the old leader lost its session")
		}
		w.net.HealAll()
		w.recovers(5 * time.Second)
	})
}

// This test blocks all 64 subsets of the six directed links between three voters. Every voter with
// a two-way link to another voter is served, through a relay if necessary. Grants stay exclusive,
// and all voters recover when the links heal.
func TestVirtualAllCutsOfThree(t *testing.T) {
	pairs := [][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}}
	const shapes = 64
	virtual(t, shapes, func(w *world) {
		shape := w.seed % shapes
		w.add(3)
		w.startVoters(3)
		leader := w.leader()
		order := append([]*member{leader}, w.others(leader)...) // the leader is number 0
		l := (&load{workers: 2, keys: 2, hold: 50 * time.Millisecond}).begin(w)
		time.Sleep(500 * time.Millisecond)
		var cuts []string
		both := map[[2]int]int{}
		for i, p := range pairs {
			if shape&(1<<i) != 0 {
				w.net.CutOneWay(order[p[0]].ip, order[p[1]].ip)
				cuts = append(cuts, fmt.Sprintf("%d>%d", p[0], p[1]))
			} else {
				both[[2]int{min(p[0], p[1]), max(p[0], p[1])}]++
			}
		}
		w.note("cut %v; 0 is %s, the leader", cuts, leader.cfg.Name)
		time.Sleep(4 * time.Second)
		before := w.history.count()
		for range 3 {
			for pair, n := range both {
				if n == 2 { // serves uses separate keys, because the workers' keys may be blocked
					w.serves(order[pair[0]], 2*time.Second)
					w.serves(order[pair[1]], 2*time.Second)
				}
			}
			time.Sleep(2 * time.Second)
		}
		grants := w.history.count() - before
		w.net.HealAll()
		l.end()
		w.recovers(8 * time.Second)
		w.history.check()
		w.t.Logf("cuts %v: %d grants meanwhile", cuts, grants)
	})
}

// On a busy machine answers take longer than Raft's timeouts. The voters still elect a leader, and
// that leader stays.
func TestVirtualElectionWithSlowAnswers(t *testing.T) {
	t.Parallel()
	for _, rtt := range []time.Duration{300 * time.Millisecond, 620 * time.Millisecond} {
		t.Run(rtt.String(), func(t *testing.T) {
			virtual(t, 3, func(w *world) {
				w.add(3, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
				w.startVoters(3)
				rest := w.others(w.leader())
				w.leader().crash()
				w.setRTT(rest[:1], rest[1:], rtt)
				w.t.Logf("both have had a lock after %s", w.recovers(time.Minute))
				held := []*distlock.Lock{rest[0].lock("a"), rest[1].lock("b")}
				elections := strings.Count(w.logs.String(), "became leader")
				time.Sleep(30 * time.Second)
				if more := strings.Count(w.logs.String(), "became leader") - elections; more > 0 {
					w.errorf("%d more elections", more)
				}
				for _, l := range held {
					w.unlock(l)
				}
			})
		})
	}
}

// A voter returns after a long time without a quorum. Only the voter that waited has the newest log
// and can win. Its earlier failed campaigns must not delay the election.
func TestVirtualElectionAfterALongWait(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		leader := w.leader()
		lost := w.others(leader)
		for _, m := range lost {
			m.crash()
		}
		if _, err := leader.cluster().Lock(w.until(time.Second), "k"); err == nil {
			w.fatalf("a lock without a majority")
		}
		time.Sleep(time.Minute)
		began := time.Now()
		lost[0].begin()
		w.unlock(leader.lock("k"))
		if took := time.Since(began); took > 1500*time.Millisecond {
			w.errorf("the first lock was granted %s after the voter had returned", took)
		}
		<-lost[0].joining.done
	})
}

// A former leader has measured a slow standby. That must not delay the next election.
func TestVirtualSlowStandbyDelaysNoElection(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 1, 0)
		first, voters := w.leader(), w.withRole(distlock.Voter)
		w.setRTT(w.withRole(distlock.Standby), voters, 900*time.Millisecond)
		time.Sleep(5 * time.Second)
		rest := slices.DeleteFunc(voters, func(m *member) bool { return m == first })
		for _, m := range rest {
			w.net.Cut(first.ip, m.ip)
		}
		second := w.leader(rest...)
		w.net.HealAll()
		time.Sleep(500 * time.Millisecond)
		w.net.Isolate(second.ip)
		w.serves(first, 2500*time.Millisecond)
	})
}

// A lagging voter has missed the promotion of another voter. It must still vote for that voter,
// which has the only complete log after the leader dies.
func TestVirtualVoterThatLagsVotesForOneItDoesNotKnow(t *testing.T) {
	virtual(t, 5, func(w *world) {
		w.add(3, restarts)
		w.startVoters(3)
		leader := w.leader()
		lagging, again := w.others(leader)[0], w.others(leader)[1]
		again.crash()
		if err := again.join(context.Background()); err != nil {
			w.fatalf("join: %v", err)
		}
		// The leader promotes it within some milliseconds.
		for leader.sees(again).Role != distlock.Standby {
			time.Sleep(100 * time.Microsecond)
		}
		time.Sleep(5 * time.Millisecond) // lets the standby role commit
		w.net.Isolate(lagging.ip)
		w.within(10*time.Second, "it votes", func() bool { return again.cluster().Status().Role == distlock.Voter })
		time.Sleep(10 * time.Millisecond)
		held := again.lock("k")
		leader.crash()
		w.net.HealAll()
		next := w.leader(again, lagging)
		if next != again {
			w.errorf("%s leads and has not all entries", next.cfg.Name)
		}
		if err := lagging.cluster().CheckFence(w.until(5*time.Second), "k", held.Fence()); err != nil {
			w.errorf("the grant that was acknowledged: %v", err)
		}
	})
}

// A follower returns after a long partition and reports ready. Then the other follower dies. The
// first must count toward the quorum at once.
func TestVirtualFollowerThatIsBackCounts(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3)
		w.startVoters(3)
		leader := w.leader()
		back, dies := w.others(leader)[0], w.others(leader)[1]
		held := leader.lock("held")
		w.net.Isolate(back.ip)
		time.Sleep(time.Duration(5+w.rng.IntN(60)) * time.Second)
		w.net.HealAll()
		took := w.within(5*time.Second, "it is ready", func() bool { return back.cluster().Status().Ready })
		w.note("ready %s after the heal", took)
		sleepUpTo(w.rng, 300*time.Millisecond)
		dies.crash()
		died := time.Now()
		l := back.lock("k")
		took = time.Since(died)
		w.t.Logf("granted %s after the death of the other follower", took)
		if took > 1500*time.Millisecond {
			w.errorf("granted only %s after the death of the other follower", took)
		}
		if held.Err() != nil {
			w.errorf("the leader lost its session: %v", held.Err())
		}
		w.unlock(l)
	})
}

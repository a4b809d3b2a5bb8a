package simulation_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// terms records the highest term with a committed entry.
type terms struct{ last atomic.Uint64 }

func (t *terms) watch() func(*member) {
	return whenApplied(func(_ *member, r *raftfsm.Result) {
		for last := t.last.Load(); r.Term > last && !t.last.CompareAndSwap(last, r.Term); last = t.last.Load() {
		}
	})
}

// relayed counts the connections that members relay for others.
func (w *world) relayed() int {
	n := 0
	for _, m := range w.running() {
		n += testhook.Inspect(m.cluster()).Node.Peers.Relayed()
	}
	return n
}

// serves checks that m completes every kind of leader request within limit.
func (w *world) serves(m *member, limit time.Duration) time.Duration {
	w.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(w.until(limit), limit)
	defer cancel()
	c, key := m.cluster(), "of "+m.cfg.Name
	fail := func(what string, err error) {
		if err != nil {
			w.errorf("%s: %s: got error %v, want nil", m.cfg.Name, what, err)
		}
	}
	events, err := c.Watch(ctx, key)
	fail("watch", err)
	l, err := c.Lock(ctx, key)
	fail("lock", err)
	if l == nil || events == nil {
		w.t.FailNow()
	}
	fail("check fence", c.CheckFence(ctx, key, l.Fence()))
	all, err := c.Locks(ctx, key)
	fail("locks", err)
	if err == nil && len(all) != 1 {
		w.errorf("%s: %d locks are listed", m.cfg.Name, len(all))
	}
	_, err = c.Stats(ctx)
	fail("stats", err)
	fail("unlock", l.Unlock(ctx))
	for _, want := range []string{"granted", "released"} {
		select {
		case e := <-events:
			for e.Type == "queued" {
				e = <-events
			}
			if string(e.Type) != want {
				w.errorf("%s: told %q where %q belongs", m.cfg.Name, e.Type, want)
			}
		case <-ctx.Done():
			w.errorf("%s: not told that the lock was %s", m.cfg.Name, want)
		}
	}
	return time.Since(began)
}

// A follower and a client lose their link to the leader in one or both directions, and use a relay.
// All calls work, no session is lost, and no election happens. When the link heals, they connect
// directly again.
func TestVirtualLeaderReachedThroughAnother(t *testing.T) {
	t.Parallel()
	for _, shape := range []struct {
		name string
		cut  func(w *world, leader, m *member)
	}{
		{"both ways", func(w *world, leader, m *member) { w.net.Cut(leader.ip, m.ip) }},
		{"they are not heard", func(w *world, leader, m *member) { w.net.CutOneWay(m.ip, leader.ip) }},
		{"they hear nothing", func(w *world, leader, m *member) { w.net.CutOneWay(leader.ip, m.ip) }},
	} {
		t.Run(shape.name, func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				var seen terms
				w.add(3, seen.watch())
				w.startVoters(3)
				w.add(1, seen.watch())
				w.start()
				leader := w.leader()
				client := w.members[3]
				follower := w.others(leader)[0]
				apart := []*member{follower, client}
				term := seen.last.Load()
				var held []*distlock.Lock
				for _, m := range apart {
					held = append(held, m.lock("held by "+m.cfg.Name))
				}
				sleepUpTo(w.rng, time.Second)
				for _, m := range apart {
					shape.cut(w, leader, m)
				}
				var wg sync.WaitGroup
				for _, m := range apart {
					wg.Go(func() { w.note("%s: %s after the partition", m.cfg.Name, w.serves(m, 3*time.Second)) })
				}
				wg.Wait()
				if w.relayed() == 0 {
					w.errorf("no connection is relayed")
				}
				for range 5 { // the relay keeps working
					time.Sleep(2 * time.Second)
					for _, m := range apart {
						w.serves(m, time.Second)
					}
				}
				w.net.HealAll()
				w.note("direct again after %s", w.within(5*time.Second, "all go directly again", func() bool { return w.relayed() == 0 }))
				for i, m := range apart {
					w.serves(m, time.Second)
					if held[i].Err() != nil || testhook.Inspect(m.cluster()).Sessions.Metrics().SessionsLost != 0 {
						w.errorf("%s lost its session: %v", m.cfg.Name, held[i].Err())
					}
					w.unlock(held[i])
				}
				if w.relayed() != 0 {
					w.errorf("%d connections are relayed although all can be dialed", w.relayed())
				}
				if now := seen.last.Load(); now != term || w.leader() != leader {
					w.errorf("term %d after %d: others were elected", now, term)
				}
				w.recovers(5 * time.Second)
			})
		})
	}
}

// See docs/contributing/hazards.md, 1 and 2. A leader that reaches all standbys and clients but no
// other voter commits nothing and steps down. Its own session continues through a relay.
func TestVirtualLeaderJoinedToNonvotersOnly(t *testing.T) {
	virtual(t, 3, func(w *world) {
		var leader *member
		var watched, applied atomic.Int32
		count := whenApplied(func(m *member, _ *raftfsm.Result) {
			if watched.Load() == int32(m.i)+1 {
				applied.Add(1)
			}
		})
		w.add(3, count)
		w.startVoters(3)
		w.add(4, count)
		w.start()
		time.Sleep(10 * time.Second) // lets the standbys catch up
		leader = w.leader()
		roles := map[string]distlock.Role{}
		for _, m := range leader.cluster().Status().Members {
			roles[m.Name] = m.Role
		}
		var voters []*member
		for _, m := range w.others(leader) {
			if roles[m.cfg.Name] == distlock.Voter {
				voters = append(voters, m)
			}
		}
		if len(voters) != 2 {
			w.fatalf("roles %v", roles)
		}
		held := leader.lock("held")
		l := (&load{workers: 1, keys: 2, hold: 20 * time.Millisecond, onlyLocks: true}).begin(w)
		sleepUpTo(w.rng, time.Second)
		for _, v := range voters {
			w.net.Cut(leader.ip, v.ip)
		}
		time.Sleep(5 * time.Millisecond) // lets messages in flight arrive
		watched.Store(int32(leader.i) + 1)
		cut := time.Now()
		took := w.within(time.Second, "it steps down", func() bool { return leader.cluster().Status().Leader != leader.cfg.Name })
		next := w.leader(voters...)
		w.note("figure: stepped down after %s, %s leads after %s", took, next.cfg.Name, time.Since(cut))
		took = w.serves(leader, 4*time.Second)
		w.note("figure: its own process goes on %s later", took)
		time.Sleep(5 * time.Second)
		w.serves(leader, time.Second) // uses a separate key, because the workers' keys may be blocked
		if n := applied.Load(); n > 0 {
			w.errorf("the leader that hears no other voter applied %d entries", n)
		}
		watched.Store(0)
		for _, m := range w.running() {
			if testhook.Inspect(m.cluster()).Sessions.Metrics().SessionsLost != 0 {
				w.errorf("%s lost its session", m.cfg.Name)
			}
		}
		if held.Err() != nil {
			w.errorf("the member's lock was lost: %v", held.Err())
		}
		w.unlock(held)
		w.net.HealAll()
		l.end()
		w.recovers(5 * time.Second)
		w.history.check()
	})
}

// setRTT sets the round-trip time between two groups of members.
func (w *world) setRTT(some, others []*member, rtt time.Duration) {
	for _, a := range some {
		for _, b := range others {
			w.net.SetDelay(a.ip, b.ip, rtt/2, 0)
			w.net.SetDelay(b.ip, a.ip, rtt/2, 0)
		}
	}
}

// A distant process needs three round trips for the leader's reply, which may exceed one round of
// the leader search. It must still join, reconnect and learn that its role is stable. The search
// must not repeat forever because a nearby member replies first, or because the leader replies
// after the round has ended.
func TestVirtualFarFromTheLeader(t *testing.T) {
	t.Parallel()
	for _, shape := range []struct {
		name string
		rtts []time.Duration
		near int // voters near the client, and equally far from the others
	}{
		{"from all voters", []time.Duration{80 * time.Millisecond, 120 * time.Millisecond, 140 * time.Millisecond, 200 * time.Millisecond, 280 * time.Millisecond}, 0},
		// At a greater distance the nearby voter would start an election.
		{"near one that knows", []time.Duration{120 * time.Millisecond, 160 * time.Millisecond, 200 * time.Millisecond}, 1},
	} {
		for _, rtt := range shape.rtts {
			t.Run(fmt.Sprintf("%s, %s", shape.name, rtt), func(t *testing.T) {
				virtual(t, 2, func(w *world) {
					longer := func(m *member) { m.cfg.SessionTTL = 5 * time.Second }
					w.add(3, longer)
					w.startVoters(3)
					leader := w.leader()
					w.add(1, longer)
					client := w.members[3]
					client.cfg.JoinTimeout = 10 * time.Second
					near := append(w.others(leader)[:shape.near:shape.near], client)
					far := append(w.others(leader)[shape.near:], leader)
					w.setRTT(near, far, rtt)
					began := time.Now()
					w.start()
					joined := time.Since(began)
					w.unlock(client.lock("far"))
					w.within(5*time.Second, "its role is stable", func() bool { return testhook.Inspect(client.cluster()).RoleStable(w.until(time.Minute)) == nil })
					for range 3 {
						w.unlock(client.lock("far"))
						loss := w.net.LoseRequests(client.ip, leader.ip, wire.KindCall, 0)
						w.unlock(client.lock("breaks it"))
						<-loss.Done()
					}
					w.note("figure: joined after %s", joined)
					if joined > 5*time.Second || testhook.Inspect(client.cluster()).Sessions.Metrics().SessionsLost != 0 {
						w.errorf("joined after %s, and lost %d sessions", joined, testhook.Inspect(client.cluster()).Sessions.Metrics().SessionsLost)
					}
					if w.leader() != leader {
						w.errorf("there was an election")
					}
				})
			})
		}
	}
}

// Without UDP, members probe each other and periodically exchange their state over streams. No
// member is marked as failed, and no voter is removed. Gossip then takes up to a minute, but locks
// do not wait for it: members query each other for the leader.
func TestLongNoUDP(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	for _, c := range []struct {
		name  string
		start bool // UDP is blocked before the first member starts
	}{{"from the beginning", true}, {"from the middle on", false}} {
		t.Run(c.name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				if c.start {
					w.net.SetLosses(1)
				}
				w.add(3, restarts)
				began := time.Now()
				w.startVoters(3)
				w.note("figure: three voters after %s", time.Since(began))
				w.net.SetLosses(1)
				w.add(2)
				began = time.Now()
				w.start()
				if logs := w.logs.String(); strings.Contains(logs, "leader= ") {
					w.errorf("Join returns before Status names the leader")
				}
				clients := w.members[3:]
				w.note("figure: two clients joined after %s", time.Since(began))
				w.note("figure: everybody listed everywhere after %s", time.Since(began)+w.within(3*time.Minute, "everybody is listed", func() bool { return w.allAlive() == "" }))
				held := clients[0].lock("held")
				for range 6 {
					time.Sleep(10 * time.Second)
					if why := w.allAlive(); why != "" {
						w.errorf("got %q, want all members alive", why)
					}
				}
				if n := w.voterCount(); n != 3 {
					w.errorf("%d voters are left", n)
				}

				leader := w.leader()
				leader.crash()
				crashed := time.Now()
				others := w.running()
				w.unlock(others[0].lock("at once"))
				w.note("figure: the next grant to a voter %s after the leader's crash", time.Since(crashed))
				w.unlock(clients[1].lock("at once"))
				took := time.Since(crashed)
				w.note("figure: the next grant to a client %s after the leader's crash", took)
				if took > 3*time.Second {
					w.errorf("the next grant came %s after the crash", took)
				}
				if err := leader.join(context.Background()); err != nil {
					w.fatalf("join: %v", err)
				}
				w.note("figure: it is back %s after the crash", time.Since(crashed))
				w.note("figure: three voters again after %s", time.Since(crashed)+w.within(time.Minute, "three voters again", func() bool { return w.voterCount() == 3 }))
				next := w.leader(others...)
				w.note("figure: the clients know the next leader after %s", time.Since(crashed)+w.within(2*time.Minute, "the clients know the next leader", func() bool {
					return clients[0].cluster().Status().Leader == next.cfg.Name && clients[1].cluster().Status().Leader == next.cfg.Name
				}))
				w.note("figure: everybody listed again after %s", time.Since(crashed)+w.within(2*time.Minute, "all are listed again", func() bool { return w.allAlive() == "" }))
				if held.Err() != nil {
					w.errorf("a lock was lost: %v", held.Err())
				}
				w.unlock(held)
				w.recovers(5 * time.Second)
			})
		})
	}
}

// allAlive returns "" if all running members list each other and none lists a failed member.
// Otherwise it describes the first mismatch.
func (w *world) allAlive() string {
	for _, m := range w.running() {
		s := m.cluster().Status()
		alive := map[string]bool{}
		for _, o := range s.Members {
			if o.State != distlock.Alive && o.State != distlock.Suspect {
				return m.cfg.Name + " lists " + o.Name + " as " + string(o.State)
			}
			alive[o.Name] = true
		}
		for _, o := range w.running() {
			if !alive[o.cfg.Name] {
				return m.cfg.Name + " does not list " + o.cfg.Name
			}
		}
	}
	return ""
}

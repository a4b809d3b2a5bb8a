package simulation_test

import (
	"context"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testseed"
)

const (
	minFleet = 8
	founders = 3
	mayVote  = 6 // this many members start before the rest
)

// fleetSize returns the number in DISTLOCK_FLEET, or else n.
func fleetSize(t *testing.T, n int) int {
	t.Helper()
	s := os.Getenv("DISTLOCK_FLEET")
	if s == "" {
		return n
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < minFleet {
		t.Fatalf("DISTLOCK_FLEET is %q; want a member count of at least %d", s, minFleet)
	}
	return n
}

// The leader of a fleet is killed, isolated or paused, and no other member loses a lock. CPU work
// takes no virtual time, so the figures show only protocol delays. DISTLOCK_FLEET sets the number
// of members.
func TestLongFleetOutlivesItsLeader(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	n := fleetSize(t, 24)
	for _, fault := range []struct {
		name string
		does func(*member)
	}{
		{"killed", (*member).crash},
		{"silent", func(m *member) { m.w.net.Isolate(m.ip) }},
		{"paused", (*member).pause},
	} {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			inBubbleFor(t, testseed.First(t), stuckAfter+time.Duration(n)*3*time.Second, func(w *world) {
				w.startFleet(n)
				leader := w.leader()
				others := w.others(leader)
				held, _ := lockEach(others, "held by ")
				began, dials := time.Now(), dialsOf(others)
				fault.does(leader)
				_, took := lockEach(others, "after it by ")
				dials = dialsOf(others) - dials
				time.Sleep(time.Until(began.Add(2 * fixture.DefaultSessionTTL)))
				lost := 0
				for _, l := range held {
					if l.Err() != nil {
						lost++
					}
				}
				t.Logf("%d members, the leader is %s: half have their next lock after %s, all after %s; each dials %.1f times until then; lost are %d",
					n, fault.name, took[len(took)/2], took[len(took)-1], float64(dials)/float64(len(others)), lost)
				if lost > 0 {
					w.errorf("%d of %d unaffected members lost their lock", lost, len(others))
				}
			})
		})
	}
}

// After the leader's death, each client connects only to the next leader, and its Status names that
// leader at once. With a Secret, the handshakes are most of the work of a failover.
func TestLongFleetNeedsOneHandshakeEach(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	n := fleetSize(t, 40)
	inBubbleFor(t, testseed.First(t), stuckAfter+time.Duration(n)*3*time.Second, func(w *world) {
		w.startFleet(n)
		clients := w.withRole(distlock.Client)
		leader, before := w.leader(), connectionsOf(clients)
		leader.crash()
		_, took := lockEach(clients, "after it by ")
		for _, m := range clients {
			if s := m.cluster().Status(); !s.Ready || s.Leader == "" || s.Leader == leader.cfg.Name {
				w.errorf("%s has a lock, but its Status says: ready %t, leader %q", m.cfg.Name, s.Ready, s.Leader)
			}
		}
		each := float64(connectionsOf(clients)-before) / float64(len(clients))
		t.Logf("%d members: all have a lock after %s, and %.2f handshakes each", n, took[len(took)-1], each)
		if each > 1.25 { // gossip exchanges a few lists meanwhile
			w.errorf("each client has made %.2f handshakes, want one", each)
		}
	})
}

// The next leader needs seconds for the handshakes of all clients. They wait for their turn,
// because each further dial, relay or probe would lengthen the queue until the sessions expire.
func TestVirtualFleetWaitsForASlowLeader(t *testing.T) {
	virtual(t, 3, func(w *world) {
		const n, timeForAll = 24, 3500 * time.Millisecond
		w.startFleet(n)
		leader, clients := w.leader(), w.withRole(distlock.Client)
		held, _ := lockEach(clients, "held by ")
		for _, m := range w.withRole(distlock.Voter) {
			w.net.SetAcceptTime(m.ip, timeForAll/n)
		}
		before := connectionsOf(clients)
		leader.crash()
		_, took := lockEach(clients, "after it by ")
		each := float64(connectionsOf(clients)-before) / float64(len(clients))
		w.t.Logf("all have a lock after %s, and %.2f handshakes each", took[len(took)-1], each)
		if each > 2 {
			w.errorf("each client has made %.2f handshakes, want at most 2", each)
		}
		time.Sleep(fixture.DefaultSessionTTL)
		for _, l := range held {
			if err := l.Err(); err != nil {
				w.errorf("the lock %q is lost: %v", l.Key(), err)
			}
		}
	})
}

// Clients in a fleet know few other clients. When all in-memory voters and standbys restart at
// once, the clients still learn that their cluster has ended, and help to bootstrap the next one.
// Status then lists all members everywhere.
func TestLongFleetOutlivesAllVoters(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	inBubble(t, testseed.First(t), func(w *world) {
		const n = 20
		w.startFleet(n)
		w.listEachOther(n)
		var servers []*member
		for _, m := range w.members {
			if m.cluster().Status().Role != distlock.Client {
				servers = append(servers, m)
			}
		}
		if len(servers) != 5 {
			w.fatalf("%d members are voters or standbys", len(servers))
		}
		for _, m := range servers {
			m.crash()
		}
		w.start()
		w.recovers(time.Minute)
		w.listEachOther(n)
	})
}

// A fleet starts at once, with all processes in Peers. The processes with the lowest names see all
// others and bootstrap one cluster, which soon grants locks.
func TestVirtualFleetStartsAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, testseed.First(t), func(w *world) {
		n := byTier(minFleet, 24)
		w.add(n)
		began := time.Now()
		w.start()
		lockEach(w.members, "first of ")
		if took := time.Since(began); took > 5*time.Second {
			w.errorf("all have their first lock only after %s", took)
		}
		w.listEachOther(n)
	})
}

// listEachOther waits until every member's Status lists n live members.
func (w *world) listEachOther(n int) {
	w.t.Helper()
	took := w.within(time.Minute, "all members list each other", func() bool {
		for _, m := range w.members {
			living := 0
			for _, o := range m.cluster().Status().Members {
				if o.State == distlock.Alive {
					living++
				}
			}
			if living != n {
				return false
			}
		}
		return true
	})
	w.t.Logf("%d members list each other after %s", n, took)
}

// startFleet starts n members at the default settings. The first three start before the rest, and
// are the Peers of all.
func (w *world) startFleet(n int) {
	w.t.Helper()
	w.add(n, restarts, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = 0, founders })
	for _, m := range w.members {
		m.cfg.Peers = w.peers[:founders]
	}
	all := w.members
	// Expect has to be more than half of the processes that start together.
	for _, first := range []int{founders, mayVote} {
		w.members = all[:first]
		w.start()
	}
	w.awaitRoles(30*time.Second, 3, 2, mayVote-5)
	w.members = all
	began := time.Now()
	w.start()
	w.t.Logf("all have a session after %s", time.Since(began))
	w.within(time.Minute, "the cluster has all its voters", func() bool { return w.voterCount() == 3 })
	time.Sleep(time.Minute)
}

// dialsOf returns the total number of dials by members.
func dialsOf(members []*member) (n int64) {
	for _, m := range members {
		n += m.instance.Dials()
	}
	return n
}

// connectionsOf returns the total number of handshakes that members have begun.
func connectionsOf(members []*member) (n int64) {
	for _, m := range members {
		n += m.instance.Connections()
	}
	return n
}

// lockEach makes all members lock separate keys concurrently. It returns the locks and the sorted
// waiting times.
func lockEach(members []*member, prefix string) (locks []*distlock.Lock, took []time.Duration) {
	locks, took = make([]*distlock.Lock, len(members)), make([]time.Duration, len(members))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			var err error
			locks[i], err = m.cluster().Lock(ctx, prefix+m.cfg.Name)
			if err != nil {
				m.w.errorf("%s: got error %v, want a lock", m.cfg.Name, err)
			}
			took[i] = time.Since(began)
		})
	}
	all.Wait()
	if w := members[0].w; w.t.Failed() {
		w.t.FailNow()
	}
	slices.Sort(took)
	return locks, took
}

// Members without a leader seldom dial, so that CPU time remains for the election.
func TestVirtualFleetWithoutALeaderDialsLittle(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(12, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 2, 7)
		time.Sleep(5 * time.Second)
		voters, clients := w.withRole(distlock.Voter), w.withRole(distlock.Client)
		for i, m := range voters {
			w.net.Cut(m.ip, voters[(i+1)%3].ip)
		}
		before := dialsOf(clients)
		time.Sleep(5 * time.Second)
		perSecond := int(dialsOf(clients)-before) / len(clients) / 5
		w.t.Logf("each client dials %d times a second", perSecond)
		if perSecond > 25 {
			w.errorf("each client dials more than 25 times per second")
		}
	})
}

// Nothing runs at most addresses in Peers. The three processes still find each other soon.
func TestVirtualFirstStartAmongManyAddresses(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(300, func(m *member) { m.cfg.Expect = 3 })
		for _, m := range w.members[:3] {
			m.begin()
		}
		w.within(7*time.Second, "all three have joined", func() bool { return len(w.running()) == 3 })
	})
}

// All voters of a fleet are killed and start again in place, while every client holds a lock. Each
// client lists only a few of the others. The new cluster grants the first key after its grace
// period, when the clients have given up their locks.
func TestVirtualFleetRecovers(t *testing.T) {
	virtual(t, 2, func(w *world) {
		const voters = 3
		clients := byTier(minFleet, 20)
		// The bootstrap usually takes 1.5 s. It takes 3.5 s if a new voter is slow to leave a cluster
		// that it bootstrapped before it learned of the old one.
		const limit = 5*time.Second + fixture.DefaultSessionTTL
		w.add(voters+clients, restarts, func(m *member) {
			m.cfg.SessionTTL, m.cfg.Expect, m.cfg.NoVote = fixture.DefaultSessionTTL, 2, m.i >= voters
		})
		for _, m := range w.members {
			m.cfg.Peers = w.peers[:voters]
		}
		w.startVoters(voters)
		var held []*distlock.Lock
		for _, m := range w.members[voters:] {
			held = append(held, m.lock(m.cfg.Name))
		}
		for _, m := range w.members[:voters] {
			m.crash()
		}
		killed := time.Now()
		for _, m := range w.members[:voters] {
			m.begin()
		}
		for _, m := range w.members[:voters] {
			<-m.joining.done
		}
		w.heldUntilGranted(held[0], w.members[0])
		if took := time.Since(killed); took > limit {
			w.errorf("the first grant came %s after the voters had started again", took)
		}
	})
}

package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/wire"
)

// Five rules keep a group to one cluster. These tests follow their order: the roll call, the grace
// period, listed voters, two clusters that meet, and fences that follow the clock.

const (
	unaccounted = "unaccounted for"                    // in the reason of a blocked roll call
	clustersMet = "two clusters of one group have met" // in the log of both leaders
)

// directory is what Config.Discover returns. Its addresses are not fixed.
type directory struct{ addrs atomic.Pointer[[]string] }

// discover gives users a directory in place of Peers. It lists the users at first.
func discover(users []*member) *directory {
	d := new(directory)
	d.list(users...)
	for _, m := range users {
		m.cfg.Peers, m.cfg.Discover = nil, d.lookUp
	}
	return d
}

func (d *directory) list(members ...*member) {
	addrs := addressesOf(members)
	d.addrs.Store(&addrs)
}

// fail makes all lookups fail, until the next call of list.
func (d *directory) fail() { d.addrs.Store(nil) }

func (d *directory) lookUp(context.Context) ([]string, error) {
	if addrs := d.addrs.Load(); addrs != nil {
		return *addrs, nil
	}
	return nil, errors.New("the directory is down")
}

func addressesOf(members []*member) (addrs []string) {
	for _, m := range members {
		addrs = append(addrs, m.cfg.Bind)
	}
	return addrs
}

// startAll runs members with distlock.Start, so that they can be asked while they wait.
func startAll(members []*member) {
	for _, m := range members {
		m.callStart()
	}
}

func (w *world) isolate(members ...*member) {
	for _, m := range members {
		w.net.Isolate(m.ip)
	}
}

// waitsFor checks that m gets no lock for longer than a bootstrap and a grace period take, and that
// it then names each of missing with what it has seen there.
func (w *world) waitsFor(m *member, missing []*member, seen string) {
	w.t.Helper()
	if _, err := m.cluster().Lock(w.until(m.cfg.SessionTTL+4*time.Second), "k"); err == nil {
		w.fatalf("%s has a lock, although its roll call must fail", m.cfg.Name)
	}
	s := m.cluster().Status()
	if s.Ready || !strings.Contains(s.Reason, unaccounted) {
		w.fatalf("%s does not wait for the roll call: %s", m.cfg.Name, s.Reason)
	}
	for _, addr := range addressesOf(missing) {
		if want := addr + " (" + seen; !strings.Contains(s.Reason, want) {
			w.errorf("%s does not name %q: %s", m.cfg.Name, want, s.Reason)
		}
	}
}

// grantsAfterGrace checks that m gets its first lock after one SessionTTL and at most slack more.
func (w *world) grantsAfterGrace(m *member, slack time.Duration) {
	w.t.Helper()
	began := time.Now()
	w.unlock(m.lock("k"))
	w.wantBetween("the first lock", time.Since(began), m.cfg.SessionTTL, m.cfg.SessionTTL+slack)
}

// awaitCluster waits until all running members are ready and belong to cluster.
func (w *world) awaitCluster(limit time.Duration, cluster wire.UUID) {
	w.t.Helper()
	w.within(limit, "all are ready in the expected cluster", func() bool {
		return !slices.ContainsFunc(w.running(), func(m *member) bool { return m.clusterID() != cluster || !m.cluster().Status().Ready })
	})
}

func (m *member) clusterID() wire.UUID {
	id, _ := openCluster(m.ownNode())
	return id
}

// New processes start beside listed voters that do not answer them. They are enough for Expect.
func TestVirtualNewProcessesWaitBesideSilentVoters(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(6, func(m *member) { m.cfg.Expect, m.cfg.Secret = 2, fixture.Secret })
		old, next := w.members[:3], w.members[3:]
		listed := discover(w.members)
		listed.list(old...)
		w.joinAll(old...)
		w.awaitThreeVoters(old)
		first, seen := w.clusterID(), "no answer"
		listed.list(w.members...)
		repair := w.net.HealAll
		switch w.seed % 3 {
		case 0:
			w.net.Partition([]string{old[0].ip, old[1].ip, old[2].ip})
		case 1:
			seen = "connects but does not answer"
			for _, m := range old {
				m.pause()
			}
			repair = func() {
				for _, m := range old {
					m.thaw()
				}
			}
		case 2:
			seen = "it has a different Secret"
			for _, m := range next {
				m.cfg.Secret = "a-secret-of-this-test-and-of-no-other-one"
			}
			repair = func() {
				for _, m := range next {
					m.crash()
					m.cfg.Secret = fixture.Secret
				}
				startAll(next)
			}
		}
		startAll(next[:2])
		next[2].cfg.JoinTimeout = 5 * time.Second
		join := next[2].begin()
		w.waitsFor(next[0], old, seen)
		<-join.done
		fixture.WantError(w.t, "Join", join.err, distlock.ErrNoQuorum, append(addressesOf(old), unaccounted, seen)...)
		repair()
		w.awaitCluster(15*time.Second, first)
		w.recovers(10 * time.Second)
	})
}

// Three processes start for the first time. Two more addresses have no process.
func TestVirtualRollCallCountsUnaccountedAddresses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		silent int            // so many of the two machines are off; the others refuse connections
		list   func(w *world) // sets Peers and Discover
		passes bool
	}{
		{"two refuse", 0, func(w *world) { discover(w.members) }, true},
		{"one is silent", 1, func(w *world) { discover(w.members) }, true},
		{"two are silent", 2, func(w *world) { w.listByName(w.members...) }, false},
		{"one is silent with Voters 1", 1, func(w *world) {
			discover(w.members)
			for _, m := range w.members {
				m.cfg.Voters = 1
			}
		}, false},
		{"two fixed ones are off", 2, func(*world) {}, true},
		{"two fixed ones are off and Expect needs an unlisted process", 2, func(w *world) {
			for _, m := range w.members {
				m.cfg.Peers = slices.Delete(slices.Clone(w.peers), 2, 3)
			}
		}, false},
		{"a name does not exist and one is silent", 1, func(w *world) {
			w.listByName(w.members...)
			for _, m := range w.members {
				m.cfg.Peers = append(m.cfg.Peers, "gone.test:7950")
			}
		}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(5)
				c.list(w)
				silent := w.members[3:][:c.silent]
				w.isolate(silent...)
				startAll(w.members[:3])
				if !c.passes {
					w.waitsFor(w.members[0], silent, "no answer")
					w.net.HealAll()
				}
				w.grantsAfterGrace(w.members[0], 5*time.Second)
			})
		})
	}
}

// listByName makes one name the Peers of all members. It stands for the addresses of listed.
func (w *world) listByName(listed ...*member) *slowNames {
	names := &slowNames{delay: time.Millisecond}
	names.publish(listed...)
	w.names = names
	for _, m := range w.members {
		m.cfg.Peers = []string{"shop.test:7950"}
	}
	return names
}

// A lookup that has never had a result may hide any number of voters. Later failures keep the last
// result.
func TestVirtualFailedLookups(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5)
		running, silent, listed := w.members[:3], w.members[3:], discover(w.members)
		w.listByName(running...)
		w.isolate(silent...)
		listed.fail()
		startAll(running)
		w.waitsFor(running[0], nil, "")
		if reason := running[0].cluster().Status().Reason; !strings.Contains(reason, "the directory is down") {
			w.errorf("the reason does not name the lookup's error: %s", reason)
		}
		failAfter := func(members []*member) {
			listed.list(members...)
			time.Sleep(1100 * time.Millisecond)
			listed.fail()
		}
		failAfter(w.members)
		w.waitsFor(running[0], silent, "no answer")
		failAfter(running)
		w.recovers(running[0].cfg.SessionTTL + 2*time.Second)
	})
}

// A name has A and AAAA records, and the IPv6 addresses are silent.
func TestVirtualTheOtherAddressFamilyDelaysNothing(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		var ips []string
		for _, m := range w.members {
			v6 := fmt.Sprint("fd00::", m.i+1)
			w.net.Host(v6)
			w.net.Isolate(v6)
			ips = append(ips, v6, m.ip)
		}
		w.listByName().Set("shop.test", ips...)
		startAll(w.members)
		w.grantsAfterGrace(w.members[0], 500*time.Millisecond)
	})
}

// blockGracePeriod starts three of five listed members. Just before their grace period ends, the
// machines of the other two go silent. It returns the leader.
func (w *world) blockGracePeriod() *member {
	w.t.Helper()
	w.add(5, restarts, func(m *member) { m.cfg.SessionTTL = 6 * time.Second })
	discover(w.members)
	startAll(w.members[:3])
	leader := w.leader()
	time.Sleep(2 * time.Second)
	w.isolate(w.members[3:]...)
	w.waitsFor(w.others(leader)[0], w.members[3:], "no answer")
	return leader
}

func TestVirtualGracePeriodRestartsAfterAFailedRollCall(t *testing.T) {
	virtual(t, 1, func(w *world) {
		leader := w.blockGracePeriod()
		w.net.HealAll()
		w.grantsAfterGrace(leader, 2*time.Second)
	})
}

// Reform confirms that nothing runs at silent addresses, before the first cluster or in a blocked
// grace period. The process that was told so survives its cluster, and then waits for the same
// addresses again.
func TestVirtualReformConfirmationEndsWithItsCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		var survivor, caller *member
		if w.seed%2 == 0 {
			survivor = w.blockGracePeriod()
			caller = w.others(survivor)[0]
		} else {
			w.add(5, restarts)
			discover(w.members)
			w.isolate(w.members[3:]...)
			startAll(w.members[:3])
			survivor, caller = w.members[0], w.members[0]
			w.waitsFor(caller, w.members[3:], "no answer")
		}
		w.succeeds(caller.cluster().Reform(w.until(10 * time.Second)))
		w.grantsAfterGrace(caller, 2*time.Second)
		w.awaitThreeVoters(w.members)

		lost := w.others(survivor)
		for _, m := range lost {
			m.crash()
		}
		startAll(lost)
		w.waitsFor(survivor, w.members[3:], "no answer")
	})
}

// On loopback the grace period lasts 0.3 s, unless an address has no process or a handshake has
// named an earlier cluster.
func TestVirtualGracePeriodOnLoopback(t *testing.T) {
	t.Parallel()
	addOnLoopback := func(w *world) {
		w.add(4, restarts, fourthIsClient)
		for i, m := range w.members {
			m.moveTo(fmt.Sprint("127.0.0.", i+1))
			w.peers[i] = m.cfg.Bind
		}
	}
	t.Run("all answer", func(t *testing.T) {
		virtual(t, 1, func(w *world) {
			addOnLoopback(w)
			w.start()
			w.members[0].lock("k")
			w.wantBetween("the first lock", time.Since(w.began), 300*time.Millisecond, 800*time.Millisecond)
		})
	})
	t.Run("one address refuses", func(t *testing.T) {
		virtual(t, 1, func(w *world) {
			addOnLoopback(w)
			startAll(w.members[:3])
			w.grantsAfterGrace(w.members[0], 1500*time.Millisecond)
		})
	})
	t.Run("an earlier cluster is named", func(t *testing.T) {
		virtual(t, 1, func(w *world) {
			addOnLoopback(w)
			w.startVoters(3)
			voters := w.members[:3]
			w.members[3].lock("k")
			for _, m := range voters {
				m.crash()
			}
			startAll(voters)
			w.grantsAfterGrace(voters[0], 3*time.Second)
		})
	})
}

// awaitVoters waits until exactly the given members vote.
func (w *world) awaitVoters(limit time.Duration, want ...*member) {
	w.t.Helper()
	w.within(limit, fmt.Sprint("the voters are ", addressesOf(want)), func() bool { return slices.Equal(w.withRole(distlock.Voter), want) })
}

func TestVirtualAListedProcessGetsItsVoteBack(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(4, restarts)
		listed, away := w.members[:3], w.members[w.seed%3]
		discover(w.members).list(listed...)
		w.start()
		w.awaitVoters(10*time.Second, listed...)
		held := w.members[3].lock("k")
		w.leaveInTurn(away)
		w.awaitVoters(5*time.Second, w.running()...)
		w.start()
		w.awaitVoters(10*time.Second, listed...)
		w.unlock(held)
	})
}

func TestVirtualAnUnlistedLeaderHandsOver(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4)
		unlisted, listed := w.members[0], w.members[1:]
		discover(w.members).list(listed...)
		w.joinAll(w.members[:3]...)
		if leader := w.leader(); leader != unlisted {
			w.fatalf("%s leads, and not the process with the lowest name", leader.cfg.Name)
		}
		held := unlisted.lock("k")
		w.start()
		w.awaitVoters(10*time.Second, listed...)
		w.leader(listed...)
		w.unlock(held)
	})
}

// The list changes to three other processes. An address counts as listed for 30 s more.
func TestLongVotesFollowTheList(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(6, restarts, defaultSessionTTL)
		old, next, listed := w.members[:3], w.members[3:], discover(w.members)
		listed.list(old...)
		w.start()
		w.awaitVoters(10*time.Second, old...)
		held := old[0].lock("k")
		listed.list(next...)
		w.awaitVoters(50*time.Second, next...)
		w.unlock(held)
	})
}

// Each process lists all others. So every leader misses itself in its list, and must still stay.
func TestVirtualListsWithoutTheirOwnerMoveNoVote(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4)
		for i, m := range w.members {
			m.cfg.Peers = slices.Delete(slices.Clone(w.peers), i, i+1)
		}
		w.startVoters(3)
		leader, voters := w.leader(), w.withRole(distlock.Voter)
		for range byTier(60, 400) {
			time.Sleep(100 * time.Millisecond)
			if w.leader() != leader || !slices.Equal(w.withRole(distlock.Voter), voters) {
				w.fatalf("the leadership or a vote has moved")
			}
		}
	})
}

// side is one of two clusters of a group. Its last member is a client.
type side struct {
	members []*member
	listed  *directory
	cluster wire.UUID
	held    []*distlock.Lock
}

// addSide adds two voters and a client that list only each other.
func (w *world) addSide(durable bool, opts ...func(*member)) *side {
	s := &side{members: []*member{w.newMember(), w.newMember(), w.newMember()}}
	for i, m := range s.members {
		restarts(m)
		m.cfg.SessionTTL, m.cfg.NoVote = fixture.DefaultSessionTTL, i == 2
		if durable && !m.cfg.NoVote {
			onDisk(m)
		}
		for _, o := range opts {
			o(m)
		}
	}
	s.listed = discover(s.members)
	return s
}

// ready waits for the first grant of s to be possible. With grants, each member then takes a lock.
func (w *world) ready(s *side, grants bool) {
	w.t.Helper()
	for _, m := range s.members {
		w.waitReady(m.cluster())
		if grants {
			s.held = append(s.held, m.lock(m.cfg.Name))
		}
	}
	s.cluster = s.members[0].clusterID()
}

// wantWinner checks the outcome for two clusters that can reach each other from now on.
func (w *world) wantWinner(winner, loser *side) {
	w.t.Helper()
	w.awaitCluster(15*time.Second, winner.cluster)
	next := loser.members[len(loser.members)-1].lock("next")
	for _, l := range loser.held {
		wantDone(w.t, l, distlock.ErrSessionLost)
		if next.Fence() <= l.Fence() {
			w.errorf("fence %d after the loser's fence %d", next.Fence(), l.Fence())
		}
	}
	for _, l := range winner.held {
		w.unlock(l)
	}
	for _, m := range loser.members {
		if kept, _ := filepath.Glob(filepath.Join(m.cfg.DataDir, "given-up-*", "*")); m.cfg.DataDir != "" && len(kept) == 0 {
			w.errorf("%s keeps no copy of its log", m.cfg.Name)
		}
	}
	level := slog.LevelError
	if len(loser.held) == 0 { // no lock is lost, and none had two holders
		level = slog.LevelInfo
	}
	lines := w.logs.take()
	for outcome, s := range map[string]*side{"the other cluster is dissolving": winner, "this cluster is dissolving": loser} {
		if !slices.ContainsFunc(lines, func(l logLine) bool {
			return l.record != nil && l.record.Level == level && slices.Contains(s.members, w.members[l.member]) &&
				strings.Contains(l.record.Message, clustersMet+": "+outcome)
		}) {
			w.errorf("none of %s logs %q at the level %s", addressesOf(s.members), outcome, level)
		}
	}
}

func wallAhead(d time.Duration) func(*member) {
	return func(m *member) { m.hooks.Wall = func() time.Time { return time.Now().Add(d) } }
}

// Two clusters bootstrap with lists of their own, and then both lists name all processes. In each
// case one difference decides against all later ones. The loser's clock is an hour ahead if its
// bootstrap is to be the later one.
func TestVirtualTwoClustersMeet(t *testing.T) {
	type traits struct{ granted, durable bool }
	cases := []struct {
		name          string
		winner, loser traits
		loserAhead    time.Duration
	}{
		{"the earlier one wins in memory", traits{true, false}, traits{true, false}, time.Hour},
		{"the earlier one wins on disk", traits{true, true}, traits{true, true}, time.Hour},
		{"the one that has granted wins", traits{true, false}, traits{false, true}, -time.Hour},
		{"the durable one wins", traits{true, true}, traits{true, false}, -time.Hour},
		{"the lower ID wins", traits{true, false}, traits{true, false}, 0},
	}
	virtual(t, 5, func(w *world) {
		c := cases[w.seed%5]
		w.note("%s", c.name)
		winner, loser := w.addSide(c.winner.durable), w.addSide(c.loser.durable, wallAhead(c.loserAhead))
		if c.loserAhead == 0 { // both bootstrap at the same time
			for _, m := range w.members {
				m.hooks.Wall = func() time.Time { return w.began }
			}
		}
		startAll(w.members)
		w.ready(winner, c.winner.granted)
		w.ready(loser, c.loser.granted)
		if c.loserAhead == 0 && loser.cluster.Less(winner.cluster) {
			winner, loser = loser, winner
		}
		winner.listed.list(w.members...)
		loser.listed.list(w.members...)
		w.wantWinner(winner, loser)
	})
}

// Processes that start at the same moment can found two clusters, which meet before any grant.
func TestVirtualTwoUnusedClustersMeetWithoutAnError(t *testing.T) {
	virtual(t, 1, func(w *world) {
		winner, loser := w.addSide(false), w.addSide(false, wallAhead(time.Hour))
		startAll(w.members)
		w.within(5*time.Second, "both clusters are in their grace periods", func() bool {
			return !slices.ContainsFunc(w.members, func(m *member) bool { return !m.ownNode().HasSession() })
		})
		winner.cluster = winner.members[0].clusterID()
		winner.listed.list(w.members...)
		loser.listed.list(w.members...)
		w.wantWinner(winner, loser)
		for _, harm := range []string{"ERROR", "locks are lost", "peer rejected"} {
			if strings.Contains(w.logs.String(), harm) {
				w.errorf("the log has %q", harm)
			}
		}
	})
}

// An operator calls Reform on a voter that is only partitioned. Both clusters grant locks. The new
// one names the old one as its predecessor, and so wins although it is younger.
func TestLongAReformedClusterBeatsItsPredecessor(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(5, restarts, defaultSessionTTL, func(m *member) {
			m.cfg.NoVote = m.i == 1 || m.i == 4
			if w.seed%2 == 0 && !m.cfg.NoVote {
				onDisk(m)
			}
		})
		w.startVoters(3)
		winner, loser := &side{members: w.members[:2]}, &side{members: w.members[2:]}
		w.net.Partition([]string{w.members[0].ip, w.members[1].ip})
		time.Sleep(15 * time.Second)
		w.succeeds(w.members[0].cluster().Reform(w.until(10 * time.Second)))
		w.ready(winner, true)
		w.ready(loser, true)
		w.net.HealAll()
		w.wantWinner(winner, loser)
	})
}

// A cluster in memory has lost a voter and its majority, and nothing proves the death. Its other
// processes join another cluster, but only after a SessionTTL without a leader.
func TestVirtualLeaderlessProcessJoinsAnotherCluster(t *testing.T) {
	virtual(t, 2, func(w *world) {
		const ttl = 4 * time.Second
		short := func(m *member) { m.cfg.SessionTTL = ttl }
		old, next := w.addSide(false, short), w.addSide(false, short)
		startAll(w.members)
		w.ready(old, true)
		w.ready(next, false)
		dead := old.members[w.seed%2]
		w.isolate(dead)
		dead.crash()
		began := time.Now()
		old.listed.list(w.members...)
		next.listed.list(w.members...)
		w.awaitCluster(ttl+10*time.Second, next.cluster)
		if took := time.Since(began); took < ttl {
			w.errorf("the processes have changed their cluster after %s", took)
		}
		for _, m := range w.running() {
			w.unlock(m.lock("k"))
		}
		wantDone(w.t, old.held[2], distlock.ErrSessionLost)
	})
}

// A durable cluster needs only its majority to resume, and has no grace period.
func TestVirtualSilentAddressesDoNotStopAResumedCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, restarts, onDisk, defaultSessionTTL)
		voters, listed := w.members[:3], discover(w.members)
		listed.list(voters...)
		w.joinAll(voters...)
		w.awaitThreeVoters(voters)
		first := w.clusterID()
		for _, m := range voters {
			m.crash()
		}
		listed.list(w.members...)
		w.isolate(w.members[3:]...)
		time.Sleep(time.Second)
		startAll(voters)
		w.awaitCluster(5*time.Second, first)
		voters[0].lock("k")
	})
}

// A second cluster has started during the outage of a durable one. The durable cluster resumes and
// wins. A client of the loser is isolated, and so holds its lock until its session expires.
func TestVirtualResumedClusterWaitsForTheLosersLocks(t *testing.T) {
	virtual(t, 2, func(w *world) {
		old, next := w.addSide(true), w.addSide(true, wallAhead(time.Hour))
		startAll(w.members)
		w.ready(old, true)
		w.ready(next, false)
		time.Sleep(2 * time.Second)
		for _, m := range old.members {
			m.crash()
		}
		holder := next.members[2]
		held := holder.lock("k")
		w.isolate(holder)
		old.listed.list(w.members...)
		startAll(old.members)
		w.heldUntilGranted(held, old.members[0])
		if s, err := old.members[0].cluster().Stats(w.until(time.Second)); err != nil || s.LastFence <= held.Fence() {
			w.errorf("fence %d after fence %d; error: %v", s.LastFence, held.Fence(), err)
		}
		w.net.HealAll()
		next.listed.list(w.members...)
		w.awaitCluster(15*time.Second, old.cluster)
	})
}

// A second cluster grants a lock and is gone before the first one has heard of it.
func TestVirtualFencesOvertakeAClusterThatWasNeverMet(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 1 })
		first, second := w.members[0], w.members[1]
		first.cfg.Peers, second.cfg.Peers = w.peers[:1], w.peers[1:]
		w.joinAll(first)
		w.joinAll(second)
		foreign := second.lock("k").Fence()
		second.crash()
		if l := first.lock("before"); l.Fence() > foreign {
			w.fatalf("fence %d is above fence %d too early for this test", l.Fence(), foreign)
		}
		time.Sleep(time.Minute)
		if l := first.lock("k"); l.Fence() <= foreign {
			w.errorf("fence %d a minute after fence %d", l.Fence(), foreign)
		}
	})
}

// The only voter is restored from a backup. Before the holder of a lost grant reaches it, it raises
// its fences many times, far above that grant's.
func TestVirtualRaisedFencesHideNoRestoredDirectory(t *testing.T) {
	virtual(t, 1, func(w *world) {
		alone := func(m *member) { m.cfg.Expect, m.cfg.Voters, m.cfg.SessionTTL = 3, 1, time.Minute }
		w.add(1, onDisk, restarts, alone)
		w.add(2, longSessionClient, alone)
		w.startVoters(1)
		voter, first, second := w.members[0], w.members[1], w.members[2]
		clock := time.Now()
		passMinutes := func(n int) { // for the fences alone, so that the sessions last
			for range n {
				clock = clock.Add(time.Minute)
				w.within(10*time.Second, "the voter leads", voter.ownNode().IsLeader)
				w.succeeds(voter.ownNode().Term().RaiseFences(w.until(time.Second), uint64(clock.UnixMicro())))
				s, err := second.cluster().Stats(w.until(10 * time.Second))
				if err != nil || s.LastFence < distlock.Fence(clock.UnixMicro()) {
					w.fatalf("fence %d was not raised; error: %v", s.LastFence, err)
				}
			}
		}
		voter.crash()
		backup := voter.backUp()
		voter.startOn(voter.cfg.DataDir)
		passMinutes(3)
		held := first.lock("k")
		voter.crash()
		w.isolate(first)
		voter.startOn(backup)
		passMinutes(byTier(10, 30))
		again := second.lock("k")
		w.succeeds(held.Err())
		w.net.HealAll()
		w.noticesRollback(held, again, voter)
	})
}

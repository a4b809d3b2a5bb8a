package simulation_test

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
)

// overload makes each goroutine of m wait for about lag when the network wakes it, or when it
// yields the processor. A real process does that if its application computes in many goroutines.
// Its readers then poll, so lag stands for about half of its scheduling delay. 0 ends the overload.
func (m *member) overload(lag time.Duration) {
	m.lag.Store(int64(lag))
	for _, o := range m.w.members {
		if o != m {
			m.w.net.SetDelay(o.ip, m.ip, simnet.DefaultDelay+lag/2, lag)
		}
	}
}

// startHolders starts three voters with the default SessionTTL. Each holds a lock.
func (w *world) startHolders(changes ...func(*member)) map[*member]*distlock.Lock {
	w.add(3, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
	for _, m := range w.members {
		for _, change := range changes {
			change(m)
		}
	}
	w.startVoters(3)
	held := map[*member]*distlock.Lock{}
	for _, m := range w.members {
		held[m] = m.lock(m.cfg.Name)
	}
	return held
}

func (w *world) stillHeld(held map[*member]*distlock.Lock) {
	w.t.Helper()
	for m, l := range held {
		if err := l.Err(); err != nil {
			w.errorf("%s has lost its lock: %v", m.cfg.Name, err)
		}
	}
}

func (w *world) elections() int { return strings.Count(w.logs.String(), "became leader") }

// latestTerm returns the greatest Raft term of the members, which must all be voters.
func (w *world) latestTerm() (term uint64) {
	for _, m := range w.members {
		term = max(term, m.raftServer().Raft.CurrentTerm())
	}
	return term
}

func TestVirtualBusyProcessesKeepLeaderAndLocks(t *testing.T) {
	virtual(t, 3, func(w *world) {
		held, before := w.startHolders(), w.elections()
		for _, m := range w.members {
			m.overload(500 * time.Millisecond)
		}
		for range 3 {
			for _, m := range w.members {
				l, err := m.cluster().Lock(w.until(8*time.Second), "k")
				if err != nil {
					w.fatalf("%s: got error %v, want a lock", m.cfg.Name, err)
				}
				w.unlock(l)
			}
		}
		if more := w.elections() - before; more > 0 {
			w.errorf("%d elections", more)
		}
		w.stillHeld(held)
	})
}

func TestVirtualGrantsResumeSoonAfterAHeavyOverload(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.startHolders()
		const lag = 2 * time.Second
		for _, m := range w.members {
			m.overload(lag)
		}
		time.Sleep(30 * time.Second)
		for _, m := range w.members {
			m.overload(0)
		}
		time.Sleep(3 * lag / 2) // the simulated network still delays what was sent before
		w.recovers(3 * time.Second)
	})
}

func TestVirtualABusyLeaderIsReplaced(t *testing.T) {
	for _, lag := range []time.Duration{500 * time.Millisecond, 2 * time.Second} {
		t.Run(lag.String(), func(t *testing.T) {
			virtual(t, 3, func(w *world) {
				held, busy, before := w.startHolders(), w.leader(), w.elections()
				busy.overload(lag)
				w.within(3*time.Second, "another voter leads", func() bool { return w.elections() > before })
				time.Sleep(20 * time.Second)
				if more := w.elections() - before; more > 1 {
					w.errorf("%d elections", more)
				}
				delete(held, busy)
				w.stillHeld(held)
			})
		})
	}
}

func TestVirtualBusyProcessesKeepTheirLocksThroughAFailover(t *testing.T) {
	virtual(t, 3, func(w *world) {
		held, leader := w.startHolders(), w.leader()
		for _, m := range w.members {
			m.overload(200 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		sleepUpTo(w.rng, 2*time.Second)
		leader.crash()
		delete(held, leader)
		time.Sleep(fixture.DefaultSessionTTL)
		w.stillHeld(held)
	})
}

// A reader that polls waits for any part of a turn. So one pre-vote can be much faster than the
// next, and a follower cannot tell from its own how long the other follower needs.
func TestVirtualBusyProcessesReplaceASilentLeaderInOneTerm(t *testing.T) {
	const turn = 300 * time.Millisecond
	virtual(t, 20, func(w *world) {
		held := w.startHolders()
		for _, m := range w.members {
			m.lag.Store(int64(turn))
		}
		time.Sleep(2 * time.Second)
		w.net.SetDelays(simnet.DefaultDelay, turn)
		time.Sleep(3*time.Second + randomDuration(w.rng, 2*time.Second))
		leader, before := w.leader(), w.latestTerm()
		leader.pause()
		defer leader.thaw()
		delete(held, leader)
		time.Sleep(fixture.DefaultSessionTTL)
		if more := w.others(leader)[0].raftServer().Raft.CurrentTerm() - before; more != 1 {
			w.errorf("the election took %d terms", more)
		}
		w.stillHeld(held)
	})
}

// An election among busy voters takes seconds. A caller that is sent away meanwhile needs a new
// handshake, and may then be too late for its renewal.
func TestVirtualABusyVoterLetsCallersWaitForTheElection(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startHolders()
		leader := w.leader()
		caller, voter := w.others(leader)[0].ownNode(), w.others(leader)[1].ownNode()
		call := wire.LeaderCall{LastLeader: leader.ownNode().Identity.ServerID(), Term: w.latestTerm()}
		began := time.Now()
		voter.Peers.Lag.Note(began.Add(-100 * time.Millisecond))
		_, err := caller.Peers.Call(w.until(5*time.Second), voter.Identity.ServerID(), wire.CallLeader, call.Encode())
		w.succeeds(err)
		w.wantBetween("the reply", time.Since(began), 1800*time.Millisecond, 1900*time.Millisecond)
	})
}

// A Lock waits for the request that is under way to a follower, and goes into the next one.
func TestVirtualACommitTakesAtMostTwoRoundTrips(t *testing.T) {
	const rtt = 100 * time.Millisecond
	virtual(t, 1, func(w *world) {
		w.startHolders()
		leader := w.leader()
		w.setRTT([]*member{leader}, w.others(leader), rtt)
		var calls sync.WaitGroup
		for i := range 30 {
			calls.Go(func() {
				began := time.Now()
				leader.lock(strconv.Itoa(i))
				w.wantBetween("Lock", time.Since(began), rtt, 2*rtt+10*time.Millisecond)
			})
			time.Sleep(rtt * 2 / 5)
		}
		calls.Wait()
	})
}

// A follower that was paused a moment ago has a large lag. The other follower needs its vote when
// the leader stops, and must not wait for that lag.
func TestVirtualARecentPauseDelaysNoElection(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.startHolders()
		leader, before := w.leader(), w.elections()
		paused := w.others(leader)[w.seed%2]
		lag := &testhook.Inspect(paused.cluster()).Node.Peers.Lag
		sleepUpTo(w.rng, time.Second)
		lag.Note(time.Now().Add(-2 * time.Second))
		leader.pause()
		w.within(time.Second, "another voter leads", func() bool { return w.elections() > before })
		leader.thaw()
	})
}

// Only the follower with the lag has the last entry. Its first pre-vote comes too early.
func TestVirtualARecentPauseDelaysNoSecondPreVote(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.startHolders()
		leader, before := w.leader(), w.elections()
		paused, behind := w.others(leader)[w.seed%2], w.others(leader)[1-w.seed%2]
		time.Sleep(time.Second)
		w.net.Cut(leader.ip, behind.ip)
		paused.lock("k")
		testhook.Inspect(paused.cluster()).Node.Peers.Lag.Note(time.Now().Add(-2 * time.Second))
		leader.crash()
		w.within(time.Second, "another voter leads", func() bool { return w.elections() > before })
	})
}

// The winner of a pre-vote gives a silent leader more time, but not one whose process is gone.
func TestVirtualNobodyWaitsForALeaderThatIsGone(t *testing.T) {
	const rtt = 100 * time.Millisecond
	virtual(t, 3, func(w *world) {
		w.startHolders()
		leader := w.leader()
		rest := w.others(leader)
		w.setRTT(rest[:1], rest[1:], rtt)
		time.Sleep(time.Second)
		before := w.elections()
		leader.crash()
		// The election and the first commits take 5 round trips. That wait would add 2, and new streams
		// between the followers at least 1.
		w.within(11*rtt/2, "another voter leads", func() bool { return w.elections() > before })
	})
}

// A CPU limit lets each process run for a tenth of its period.
func TestVirtualThrottledProcessesKeepTheirLocks(t *testing.T) {
	for _, stop := range []time.Duration{450 * time.Millisecond, 900 * time.Millisecond} {
		t.Run(stop.String(), func(t *testing.T) {
			virtual(t, 3, func(w *world) {
				held := w.startHolders()
				term, elections := w.latestTerm(), w.elections()
				var throttled sync.WaitGroup
				for _, m := range w.members {
					phase := randomDuration(w.rng, stop)
					throttled.Go(func() { m.throttle(phase, stop) })
				}
				time.Sleep(stop) // all processes are throttled now
				beganDuringElection := w.latestTerm() > term && w.elections() == elections
				throttled.Wait()
				if beganDuringElection && stop > fixture.DefaultSessionTTL/20 {
					w.t.Log("the limit began during an election, as in TestVirtualThrottlingBeginsDuringAnElection")
					return
				}
				w.stillHeld(held)
			})
		})
	}
}

// throttle waits for phase, and then lets m run for only a tenth of each of 30 periods.
func (m *member) throttle(phase, stop time.Duration) {
	time.Sleep(phase)
	m.w.note("%s is throttled", m.cfg.Name)
	m.lag.Store(int64(stop / 2)) // how late a timer is on average
	for step := range 30 * 10 {  // input waits for the next turn
		m.w.net.SetInputDelay(m.ip, stop-time.Duration(step%10)*stop/9)
		time.Sleep(stop / 9)
	}
}

// The CPU limit hits the leader first, and the followers just as they begin to elect another one.
// They must not split their votes. Each round trip then takes a second, and a process needs about
// nine until its next renewal. So a stop may last at most a twentieth of SessionTTL.
func TestVirtualThrottlingBeginsDuringAnElection(t *testing.T) {
	const stop = 900 * time.Millisecond
	virtual(t, 20, func(w *world) {
		held := w.startHolders(func(m *member) { m.cfg.SessionTTL = 20 * stop })
		leader, before := w.leader(), w.latestTerm()
		preVote := make(chan struct{}, 1)
		w.net.Tap(func(x simnet.Write) (int, simnet.Action) {
			if x.Kind == wire.KindRaft && x.From != leader.ip && x.To != leader.ip {
				base.Wake(preVote)
			}
			return 0, simnet.Deliver
		})
		var throttled sync.WaitGroup
		throttled.Go(func() { leader.throttle(0, stop) })
		select {
		case <-preVote:
		case <-time.After(2 * stop):
			w.errorf("the followers do not suspect the leader")
		}
		for _, m := range w.others(leader) {
			// The delay of throttle falls in steps, so a later message can overtake an earlier one by up
			// to a step. Entries that overtake a request for a vote cost a term without any split.
			w.net.SetDelay(leader.ip, m.ip, stop/9, 0)
			phase := randomDuration(w.rng, 5*time.Millisecond)
			throttled.Go(func() { m.throttle(phase, stop) })
		}
		throttled.Wait()
		if more := w.latestTerm() - before; more > 1 {
			w.errorf("the election took %d terms", more)
		}
		w.stillHeld(held)
	})
}

// One voter hears nothing for longer than Raft's own timeout. The other still hears the leader.
func TestVirtualOneSuspicionDeposesNoLeader(t *testing.T) {
	virtual(t, 1, func(w *world) {
		held := w.startHolders()
		leader, before := w.leader(), w.elections()
		deaf := w.others(leader)[0]
		w.net.Cut(leader.ip, deaf.ip)
		time.Sleep(20 * time.Second)
		w.net.HealAll()
		time.Sleep(3 * time.Second)
		w.stillHeld(held) // through a relay
		if more := w.elections() - before; more > 0 {
			w.errorf("%d elections", more)
		}
	})
}

// All processes stop at once. The leader has an entry that nobody will confirm.
func TestVirtualALeaderWithoutFollowersClosesAtOnce(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startHolders()
		leader := w.leader()
		for _, m := range w.others(leader) {
			m.crash()
		}
		if _, err := leader.cluster().Lock(w.until(10*time.Millisecond), "k"); err == nil {
			w.fatalf("a lock without a majority")
		}
		began := time.Now()
		w.succeeds(leader.cluster().Close())
		w.wantBetween("Close", time.Since(began), 0, 200*time.Millisecond)
	})
}

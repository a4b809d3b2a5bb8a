package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
)

// These tests cover processes that do not respond or have run out of a resource.

// answersNoCalls makes members accept connections, follow the log, and answer no call.
func (w *world) answersNoCalls(silent ...*member) {
	w.net.Tap(func(x simnet.Write) (int, simnet.Action) {
		for _, m := range silent {
			// The bytes at offset 0 are no reply, because they only accept the connection.
			isReply := x.Kind == wire.KindCall && !x.Dialer && x.Offset > 0
			if x.From == m.ip && isReply {
				return 0, simnet.Lose
			}
		}
		return len(x.Data), simnet.Deliver
	})
}

// withRole returns the running members with role r, oldest first.
func (w *world) withRole(r distlock.Role) (out []*member) {
	for _, m := range w.running() {
		if m.cluster().Status().Role == r {
			out = append(out, m)
		}
	}
	return out
}

// A lost voter is replaced in time by the next standby if the first one does not answer.
func TestLongAnUnresponsiveStandbyIsPassedOver(t *testing.T) {
	onlyInLongTier(t)
	t.Parallel()
	for name, fault := range map[string]func(*member, *fixture.Disk) (end func()){
		"answers no calls": func(m *member, _ *fixture.Disk) func() {
			m.w.answersNoCalls(m)
			return func() { m.w.net.Tap(nil) }
		},
		"is paused": func(m *member, _ *fixture.Disk) func() {
			m.pause()
			return m.thaw
		},
		"has a disk that hangs": func(m *member, d *fixture.Disk) func() { return d.Hang(m.w.t) },
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				disks := map[*member]*fixture.Disk{}
				w.add(5, func(m *member) {
					disks[m] = &fixture.Disk{}
					m.hooks = disks[m].Under(testhook.Environment{}).Hooks
				})
				w.start()
				w.awaitRoles(30*time.Second, 3, 2, 0)
				bad := w.withRole(distlock.Standby)[0] // it would be the next voter
				var lost *member
				for _, m := range w.withRole(distlock.Voter) {
					if m != w.leader() {
						lost = m
					}
				}
				w.note("%s %s, %s crashes", bad.cfg.Name, name, lost.cfg.Name)
				end := fault(bad, disks[bad])
				lost.crash()
				w.within(30*time.Second, "the other standby has the vote", func() bool {
					votes := 0
					for _, m := range w.others(bad) {
						if m.cluster().Status().Role == distlock.Voter {
							votes++
						}
					}
					return votes == 3
				})
				end()
				if bad.cluster().Err() == nil { // a disk that hangs for long stops its member
					w.recovers(20 * time.Second)
				}
			})
		})
	}
}

// Candidates that do not answer do not keep the next one from becoming a standby, however many they
// are.
func TestLongUnresponsiveCandidatesArePassedOver(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 1, func(w *world) {
		w.add(11)
		w.start()
		w.awaitRoles(30*time.Second, 3, 2, 6)
		clients := w.withRole(distlock.Client)
		var silent []*member
		for i := range 5 { // the leader tries the oldest candidates first
			silent = append(silent, clients[i])
		}
		w.answersNoCalls(silent...)
		w.withRole(distlock.Standby)[0].crash()
		w.within(40*time.Second, "the last client is a standby", func() bool { return len(w.withRole(distlock.Standby)) == 2 })
	})
}

// A leader without free file descriptors keeps its connections but cannot accept new ones. It
// therefore transfers leadership. If it stays unreachable, another process replaces it as a voter.
func TestVirtualALeaderWithoutFileDescriptorsHandsOver(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		exhausted, newcomer := w.leader(), w.withRole(distlock.Standby)[0]
		rest := w.others(exhausted)
		holder := rest[slices.IndexFunc(rest, func(m *member) bool { return m != newcomer })]
		held := holder.lock("held")
		newcomer.crash()
		w.net.LimitSockets(exhausted.ip, 1)
		w.note("%s can open no more sockets", exhausted.cfg.Name)
		if err := newcomer.join(w.until(10 * time.Second)); err != nil {
			w.fatalf("join: %v", err)
		}
		w.unlock(newcomer.lock("k"))
		next := w.leader(rest...)
		term := testhook.Inspect(next.cluster()).Node.Meta().Term
		w.within(40*time.Second, "another process has its vote", func() bool {
			return next.sees(newcomer).Role == distlock.Voter && next.sees(exhausted).Role != distlock.Voter
		})
		if now := testhook.Inspect(next.cluster()).Node.Meta().Term; now != term || next != w.leader(rest...) {
			w.errorf("the leadership moved again: term %d, then %d", term, now)
		}
		if err := held.Err(); err != nil {
			w.errorf("another process lost its lock: %v", err)
		}
		w.unlock(held)
		w.note("%s has dialed %d times", exhausted.cfg.Name, exhausted.instance.Dials())
		w.net.LimitSockets(exhausted.ip, 0)
		w.awaitRoles(30*time.Second, 3, 1, 0)
		w.recovers(20 * time.Second)
	})
}

// A leader without free file descriptors keeps its own locks when it transfers leadership.
func TestVirtualALeaderWithoutFileDescriptorsKeepsItsLocks(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		time.Sleep(time.Second)
		exhausted := w.leader()
		held := exhausted.lock("held")
		w.net.LimitSockets(exhausted.ip, w.net.Open(exhausted.ip))
		w.within(10*time.Second, "another process leads", func() bool { return w.leader() != exhausted })
		time.Sleep(10 * time.Second)
		if err := held.Err(); err != nil {
			w.errorf("the member lost its lock: %v", err)
		}
		w.unlock(held)
	})
}

// If all processes are out of file descriptors, the leader stays, because no process could connect
// to its successor.
func TestVirtualALeaderStaysIfNoOtherCanLead(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		leader := w.leader()
		held := w.others(leader)[0].lock("held")
		term := testhook.Inspect(leader.cluster()).Node.Meta().Term
		for _, m := range w.members {
			w.net.LimitSockets(m.ip, 1)
		}
		time.Sleep(time.Minute)
		if now := testhook.Inspect(leader.cluster()).Node.Meta().Term; now != term || leader != w.leader() {
			w.errorf("the leadership moved: term %d, then %d", term, now)
		}
		if err := held.Err(); err != nil {
			w.errorf("a lock is lost: %v", err)
		}
	})
}

// A fleet can need more connections than the leader may open. The next leader would have the same
// problem, so leadership must not keep moving.
func TestLongAFleetTooLargeForItsLeaderKeepsIt(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 1, func(w *world) {
		w.add(11, func(m *member) { m.cfg.NoVote, m.cfg.Expect = m.i >= 3, 3 })
		w.start()
		w.awaitRoles(30*time.Second, 3, 0, 8)
		leader := w.leader()
		term := testhook.Inspect(leader.cluster()).Node.Meta().Term
		most := w.net.Open(leader.ip) - 2
		for _, m := range w.members[:3] {
			w.net.LimitSockets(m.ip, most)
		}
		time.Sleep(time.Minute)
		if now := testhook.Inspect(w.leader(w.members[:3]...).cluster()).Node.Meta().Term; now > term+1 {
			w.errorf("the leadership moved %d times in a minute", now-term)
		}
	})
}

// A standby of an in-memory cluster dies. A moment later two of three voters are killed and
// restart. No new cluster is bootstrapped, because the standby may have become a voter. Status and
// the log say so, and Reform repairs the cluster.
func TestLongSilentStandbyIsNamed(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(4, restarts)
		w.start()
		w.awaitRoles(30*time.Second, 3, 1, 0)
		standby := w.standby()
		voters := w.others(standby)
		survivor, killed := voters[0], voters[1:]
		standby.crash()
		for _, m := range killed {
			m.crash()
		}
		for _, m := range killed {
			m.begin()
		}
		time.Sleep(time.Minute)
		reason := survivor.cluster().Status().Reason
		if !strings.Contains(reason, standby.cfg.Name+" ("+standby.cfg.Bind) || !strings.Contains(reason, "Reform") {
			w.errorf("Status does not say that the silent standby %s is missing: %s", standby.cfg.Name, reason)
		}
		if !strings.Contains(w.logs.String(), "missing="+killed[0].cfg.Name) || !strings.Contains(w.logs.String(), standby.cfg.Bind+", a process that may have become a voter") {
			w.errorf("the log does not say that the silent standby %s is missing", standby.cfg.Name)
		}
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		for _, m := range killed {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.recovers(20 * time.Second)
	})
}

// The only voter of a new cluster is killed and restarts. A process that has just joined dies at
// the same time. That process may have become a voter, so bootstrap waits, and the log names the
// process.
func TestVirtualSilentCandidateIsNamed(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, restarts, func(m *member) { m.cfg.Voters, m.cfg.Expect = 1, 3 })
		w.start()
		w.awaitRoles(30*time.Second, 1, 2, 1)
		var voter, candidate *member
		for _, m := range w.members {
			switch m.cluster().Status().Role {
			case distlock.Voter:
				voter = m
			case distlock.Client:
				candidate = m
			}
		}
		candidate.crash()
		voter.crash()
		voter.begin()
		time.Sleep(3 * time.Second)
		if !strings.Contains(w.logs.String(), candidate.cfg.Bind+", a process that may have become a voter") {
			w.errorf("the log does not say that %s is missing", candidate.cfg.Name)
		}
	})
}

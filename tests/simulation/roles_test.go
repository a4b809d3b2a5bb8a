package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// These tests check how roles change when processes join and leave.

// roles counts the living members by role, as m sees them.
func (m *member) roles() (voters, standbys, clients int) {
	for _, o := range m.cluster().Status().Members {
		if o.State != distlock.Alive && o.State != distlock.Suspect {
			continue
		}
		switch o.Role {
		case distlock.Voter:
			voters++
		case distlock.Standby:
			standbys++
		default:
			clients++
		}
	}
	return voters, standbys, clients
}

// sees returns the entry for o in m's Status.
func (m *member) sees(o *member) distlock.Member {
	for _, s := range m.cluster().Status().Members {
		if s.Name == o.cfg.Name {
			return s
		}
	}
	return distlock.Member{}
}

// awaitRoles waits until every running member sees the given number of live members in each role.
func (w *world) awaitRoles(limit time.Duration, voters, standbys, clients int) time.Duration {
	w.t.Helper()
	return w.within(limit, fmt.Sprintf("all see %d voters, %d standbys, %d clients", voters, standbys, clients), func() bool {
		for _, m := range w.running() {
			if v, s, c := m.roles(); v != voters || s != standbys || c != clients {
				return false
			}
		}
		return true
	})
}

// ready returns the status code and body of /readyz.
func (m *member) ready() (int, string) {
	answer := httptest.NewRecorder()
	m.cluster().Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	return answer.Code, answer.Body.String()
}

// Seven processes become three voters, two standbys and two clients without Raft. A NoVote process
// is always a client.
func TestVirtualRoles(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(2, func(m *member) { m.cfg.NoVote = true })
		w.add(5, restarts)
		w.start()
		w.awaitRoles(30*time.Second, 3, 2, 2)
		for i, m := range w.members {
			if runs := testhook.Inspect(m.cluster()).Node.LocalRaft.Runs(); i < 2 && (runs || m.cluster().Status().Role != distlock.Client) {
				w.errorf("%s may not vote, and is %s; Raft runs: %v", m.cfg.Name, m.cluster().Status().Role, runs)
			}
			if code, text := m.ready(); code != http.StatusOK {
				w.errorf("%s is settled, and /readyz says %d %s", m.cfg.Name, code, text)
			}
		}
	})
}

// A standby replaces a silent voter in seconds, even without proof of its death. This works twice
// in a row. The returning process is no longer a voter and causes no election.
func TestFeatureALostVoterIsReplaced(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(6)
		w.start()
		w.awaitRoles(30*time.Second, 3, 2, 1)
		held := w.leader().lock("held")
		for i := range 2 {
			var lost *member
			for _, m := range w.others(w.leader()) {
				if m.cluster().Status().Role == distlock.Voter {
					lost = m
				}
			}
			cut := w.rng.IntN(2) == 0
			if cut {
				w.note("cut off %s", lost.cfg.Name)
				w.net.Isolate(lost.ip)
			} else {
				w.note("crash %s", lost.cfg.Name)
				lost.crash()
			}
			rest := w.others(lost)
			took := w.within(30*time.Second, "a standby replaces the voter", func() bool {
				for _, m := range rest {
					if v, _, _ := m.roles(); v != 3 || m.sees(lost).Role == distlock.Voter {
						return false
					}
				}
				return true
			})
			if cut {
				w.wantBetween("the replacement of a silent voter", took, 750*time.Millisecond, 3*time.Second)
			} else {
				w.wantBetween("the replacement of a voter whose port is closed", took, 0, 2*time.Second)
			}
			term := testhook.Inspect(w.leader(rest...).cluster()).Node.Meta().Term
			if cut {
				w.net.HealAll()
			} else if err := lost.join(context.Background()); err != nil {
				w.fatalf("join: %v", err)
			}
			w.awaitRoles(60*time.Second, 3, 2, 1)
			w.within(10*time.Second, "clients run no Raft", func() bool {
				n := 0
				for _, m := range w.running() {
					if testhook.Inspect(m.cluster()).Node.LocalRaft.Runs() {
						n++
					}
				}
				return n == 5
			})
			if now := testhook.Inspect(w.leader().cluster()).Node.Meta().Term; now != term {
				w.errorf("round %d: term %d after the return, %d before: it made an election", i, now, term)
			}
		}
		if err := held.Err(); err != nil {
			w.errorf("a lock of the leader was lost meanwhile: %v", err)
		}
		w.unlock(held)
		w.recovers(20 * time.Second)
	})
}

// A leaving in-memory voter is replaced first, even if it is the leader. The number of voters never
// drops.
func TestFeatureLeavingVotersAreReplacedFirst(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(6)
		w.start()
		w.awaitRoles(30*time.Second, 3, 2, 1)
		for range 2 {
			leaver := w.leader()
			rest := w.others(leaver)
			held := rest[0].lock("held")
			began := time.Now()
			if err := leaver.leave(w.until(30 * time.Second)); err != nil {
				w.errorf("%s: Leave() = %v, want nil", leaver.cfg.Name, err)
			}
			w.note("%s left in %s", leaver.cfg.Name, time.Since(began))
			next := w.leader(rest...)
			if v, _, _ := next.roles(); v != 3 {
				w.errorf("%d voters when %s has left", v, leaver.cfg.Name)
			}
			if err := held.Err(); err != nil {
				w.errorf("another member's lock: %v", err)
			}
			w.unlock(held)
			if err := leaver.join(context.Background()); err != nil {
				w.fatalf("join: %v", err)
			}
			w.awaitRoles(30*time.Second, 3, 2, 1)
		}
	})
}

// leave calls Leave and marks the member as not running.
func (m *member) leave(ctx context.Context) error {
	err := m.cluster().Leave(ctx)
	m.mu.Lock()
	m.c = nil
	m.mu.Unlock()
	return err
}

// All members leave at once. They do not wait for each other and stop within seconds.
func TestVirtualAllLeaveAtOnce(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 6} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			virtual(t, 4, func(w *world) {
				w.add(n)
				w.start()
				w.awaitRoles(30*time.Second, min(n, 3), max(0, min(n-3, 2)), max(0, n-5))
				began := time.Now()
				var wg sync.WaitGroup
				for _, m := range w.running() {
					apart := time.Duration(w.rng.Int64N(int64(50 * time.Millisecond)))
					wg.Go(func() {
						time.Sleep(apart)
						if err := m.leave(context.Background()); err != nil {
							w.errorf("%s: Leave() = %v, want nil", m.cfg.Name, err)
						}
					})
				}
				wg.Wait()
				if took := time.Since(began); took > 5*time.Second {
					w.errorf("all left after %s", took)
				}
			})
		})
	}
}

// Without a quorum a leaving voter cannot be replaced. Leave still returns in bounded time.
func TestVirtualLeaveWithoutAMajority(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(5, func(m *member) { m.cfg.Voters = 5 })
		w.startVoters(5)
		for _, m := range w.others(w.leader())[:3] {
			m.crash()
		}
		began := time.Now()
		err := w.running()[w.rng.IntN(2)].leave(context.Background())
		if !errors.Is(err, distlock.ErrNoQuorum) {
			w.errorf("the member left with %v", err)
		}
		if took := time.Since(began); took > 30*time.Second {
			w.errorf("the member left after %s", took)
		}
	})
}

// Voters that call Leave at the same time leave in turn, so the remaining members always have a
// leader.
func TestVirtualVotersLeaveInTurn(t *testing.T) {
	virtual(t, 6, func(w *world) {
		n := []int{3, 4, 6}[w.rng.IntN(3)]
		w.add(n)
		w.start()
		w.awaitRoles(30*time.Second, 3, max(0, min(n-3, 2)), max(0, n-5))
		var going, staying []*member
		for _, m := range w.running() {
			needsMore := len(going) < min(n-1, 3) && (len(going) < 2 || n > 3)
			if m.cluster().Status().Role == distlock.Voter && needsMore {
				going = append(going, m)
			} else {
				staying = append(staying, m)
			}
		}
		stop := make(chan struct{})
		var load sync.WaitGroup
		var worst time.Duration
		load.Go(func() { // ends with stop
			for {
				select {
				case <-stop:
					return
				default:
				}
				began := time.Now()
				w.unlock(staying[0].lock("load"))
				worst = max(worst, time.Since(began))
				time.Sleep(5 * time.Millisecond)
			}
		})
		var wg sync.WaitGroup
		for _, m := range going {
			wg.Go(func() {
				if err := m.leave(w.until(time.Minute)); err != nil {
					w.errorf("%s: Leave() = %v, want nil", m.cfg.Name, err)
				}
			})
		}
		wg.Wait()
		close(stop)
		load.Wait()
		w.note("%d of %d left; the worst lock took %s", len(going), n, worst)
		if worst > time.Second {
			w.errorf("a lock took %s while voters left in turn", worst)
		}
		w.recovers(20 * time.Second)
	})
}

// Two of five durable voters leave. They stop being voters, so the cluster tolerates one more
// failure. They are promoted again when they return.
func TestVirtualLeavingDurableVotersStopVoting(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(5, onDisk, func(m *member) { m.cfg.Voters = 5 })
		w.startVoters(5)
		first, second := w.leader(), w.others(w.leader())[0]
		if err := first.leave(w.until(time.Minute)); err != nil {
			w.errorf("the first: %v", err)
		}
		began := time.Now()
		if err := second.leave(w.until(time.Minute)); err != nil {
			w.errorf("the second: %v", err)
		}
		if took := time.Since(began); took > 3*time.Second {
			w.errorf("the second left after %s", took)
		}
		third := w.leader()
		third.crash()
		w.recovers(20 * time.Second)
		for _, m := range []*member{first, second, third} {
			m.begin()
		}
		w.within(time.Minute, "all are voters again", func() bool { return w.voterCount() == 5 })
		w.recovers(20 * time.Second)
	})
}

// The only voter restarts with NoVote. It hands its vote and the leadership to another member.
func TestVirtualALeaderThatMayNotVoteStepsAside(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, func(m *member) { m.cfg.Voters = 1 })
		w.start()
		w.awaitRoles(30*time.Second, 1, 2, 0)
		was := w.leader()
		was.crash()
		was.cfg.NoVote = true
		if err := was.join(context.Background()); err != nil {
			w.fatalf("join: %v", err)
		}
		w.within(30*time.Second, "another leads, and it is a client", func() bool {
			return w.leader() != was && was.cluster().Status().Role == distlock.Client && !testhook.Inspect(was.cluster()).Node.LocalRaft.Runs()
		})
		w.awaitRoles(30*time.Second, 1, 1, 1)
		w.recovers(20 * time.Second)
	})
}

// The disk of a follower hangs. The other processes have a leader, so only the follower's /readyz
// can name the cause.
func TestVirtualReadyzNamesAHangingDisk(t *testing.T) {
	virtual(t, 1, func(w *world) {
		disks := map[*member]*fixture.Disk{}
		w.add(3, func(m *member) {
			disks[m] = &fixture.Disk{}
			m.hooks = disks[m].Under(testhook.Environment{}).Hooks
		})
		w.startVoters(3)
		follower := w.others(w.leader())[0]
		resume := disks[follower].Hang(w.t)
		w.within(5*time.Second, "/readyz names the disk", func() bool {
			code, text := follower.ready()
			return code == http.StatusServiceUnavailable && strings.Contains(text, "this process's disk is unresponsive")
		})
		resume()
		w.within(5*time.Second, "it is ready again", func() bool { code, _ := follower.ready(); return code == http.StatusOK })
	})
}

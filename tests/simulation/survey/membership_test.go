//go:build long || slowbuild

package survey_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The shortest timer that joining or leaving could wait for is 100 ms. These limits add up the
// steps instead, with four round trips for each new connection.
const (
	joinTrips         = 30   // gossip, the witness, finding the leader, a session and the lock
	clientLeaveTrips  = 6    // closing the session, and two pings
	voterLeaveTrips   = 40   // also a promotion, a removal, the witness and the leave notices
	leaderLeaveTrips  = 60   // also an election
	fullStopTrips     = 1500 // two checks for a process that stays, and two unanswered pings
	survivorsLearnIn  = 2 * time.Second
	beforeAnyFailures = 20 * time.Second // gossip has declared a silent process failed by then
)

// joinClient starts a process that doesn't vote, as "distlock run" does.
func (f *fleet) joinClient() (m *world.Member, roundTrips float64) {
	m = f.NewMember()
	f.configure(m)
	m.Config.NoVote, m.Config.Peers = true, f.Peers
	return m, f.roundTrips(func() error {
		if err := m.Join(f.ctx); err != nil {
			return err
		}
		return f.lock(m.Cluster()).Unlock(f.ctx)
	})
}

// leave measures m's Leave, and checks that no survivor mistakes it for a failure. Unplugged
// members aren't survivors, because they can't hear of it.
func (f *fleet) leave(what string, m *world.Member, most float64, unplugged ...*world.Member) {
	f.report(what, f.roundTrips(func() error { return m.Leave(f.ctx) }), most)
	for _, wait := range []time.Duration{survivorsLearnIn, beforeAnyFailures} {
		time.Sleep(wait)
		for _, survivor := range f.Running() {
			if slices.Contains(unplugged, survivor) {
				continue
			}
			members := survivor.Cluster().Status().Members
			if i := slices.IndexFunc(members, func(o distlock.Member) bool { return o.Name == m.Config.Name }); i >= 0 && members[i].State != "left" {
				f.Errorf("%s lists %s as %s, want left", survivor.Config.Name, m.Config.Name, members[i].State)
			}
		}
	}
}

func TestVirtualSurveyOfAClient(t *testing.T) {
	for _, size := range []int{3, 8, 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withFleet(t, size, func(f *fleet) {
				m, joined := f.joinClient()
				f.report("Join, Lock and Unlock of a client", joined, joinTrips)
				f.leave("Leave of a client", m, clientLeaveTrips)
			})
		})
	}
}

func TestVirtualSurveyOfAClientBesideADeadVoter(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		m, _ := f.joinClient()
		dead := f.LeaderFirst()[1]
		dead.Unplug()
		f.leave("Leave of a client, after a voter has died", m, clientLeaveTrips, dead)
	})
}

func TestVirtualSurveyOfVoters(t *testing.T) {
	withFleet(t, 6, func(f *fleet) {
		voters := f.WithRole(distlock.Voter)
		follower := voters[slices.IndexFunc(voters, func(m *world.Member) bool { return m != f.Leader() })]
		f.leave("Leave of a voter", follower, voterLeaveTrips)
		f.leave("Leave of the leader", f.Leader(), leaderLeaveTrips)
	})
}

// If nobody stays, the voters wait half a second to be sure of that, rather than pass their votes
// to each other.
func TestVirtualSurveyOfAFullStop(t *testing.T) {
	withFleet(t, 6, func(f *fleet) {
		f.stopAll("Leave of all six processes at once", func(i int) {
			world.SleepUpTo(f.RandFor(i, 0), 10*roundTrip)
		})
	})
}

// The next leader terminates the cluster for the other processes, while its own Leave is still
// waiting. It must not then look for a leader. Whether it notices the termination first depends on
// when the stop begins. The step isn't a multiple of the 100 ms timers, so that their phase varies.
func TestVirtualSurveyOfAFullStopThatTheLeaderBegins(t *testing.T) {
	for start := time.Duration(0); start < time.Second; start += 115 * time.Millisecond {
		t.Run(start.String(), func(t *testing.T) {
			withFleet(t, 3, func(f *fleet) {
				time.Sleep(start)
				leader := f.Leader()
				f.stopAll("Leave of all three, the leader first", func(i int) {
					if f.Members[i] != leader {
						time.Sleep(20 * roundTrip)
					}
				})
			})
		})
	}
}

// An entry that is pending when the leader sends its leave notice can never commit, so the shutdown
// must not wait for it. In a full stop, the term may have ended by then, because the leader closes
// its lease first. The test takes these last steps of Leave itself, because the window is narrow.
func TestVirtualSurveyOfAStopDuringACommit(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		leader := f.Leader()
		node := leader.Node()
		term := node.Term()
		var committer sync.WaitGroup
		defer committer.Wait()
		committer.Go(func() { _ = term.Barrier(f.ctx) }) // fails when the term ends
		time.Sleep(roundTrip / 4)
		term.EndAsync()
		f.report("Leave notice and Close during a commit", f.roundTrips(func() error {
			node.LeaveNotices.Send()
			return leader.Cluster().Close()
		}), leaderLeaveTrips)
	})
}

// Once a cluster has terminated, its followers may abandon it before its leader does. The leader
// must not wait for an entry that they will never acknowledge, because that would delay its Leave.
func TestVirtualSurveyOfATerminationDuringACommit(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		members := f.LeaderFirst()
		node := members[0].Node()
		term := node.Term()
		_, err := term.Propose(f.ctx, raftfsm.Retire{Term: term.Number})
		f.Succeeds(err)
		for _, follower := range members[1:] {
			follower.Unplug()
		}
		var committer sync.WaitGroup
		defer committer.Wait()
		committer.Go(func() { _ = term.Barrier(f.ctx) }) // fails when the term ends
		f.Within(time.Minute, "the leader abandons the cluster", func() bool { return !node.LocalRaft.Runs() })
		f.report("Stopping Raft during a commit", f.roundTrips(func() error {
			f.Within(time.Minute, "the leader stops Raft", func() bool { return node.LocalRaft.View() == nil })
			return nil
		}), leaderLeaveTrips)
	})
}

// stopAll measures how long all members take to leave. Each first calls delay with its index.
func (f *fleet) stopAll(what string, delay func(i int)) {
	took := f.roundTrips(func() error {
		return together(len(f.Members), func(i int) error {
			delay(i)
			return f.Members[i].Leave(f.ctx)
		})
	})
	f.report(what, took, fullStopTrips)
	if record := f.ReadRecord(f.witness); !record.HasEnded() {
		f.Errorf("the record is %+v, want a clean shutdown", record)
	}
}

package membership

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// Gossip needs seconds to notice a death, and a change that relies on a dead voter can cost the
// majority. So the leader judges servers by their answers to Raft. Just before a vote is given or
// taken, it checks again that the servers on which the change relies still answer.

// leaveWait is how long a voter that leaves waits for a silent one, in a memory cluster with a
// witness. It outlasts a usual stall, and leaves most of the time that a stop has.
const leaveWait = 5 * time.Second

// ReplacedAfter returns how long a voter must be silent before a listed standby gets its vote. A
// standby is listed if Peers or Discover gives its address.
func ReplacedAfter(term *leader.Term, voter wire.UUID) time.Duration {
	if term.View().Durable() {
		return LostAfter
	}
	return term.Replica.Patience(voter)
}

// responsiveness grades how long a server in the Raft configuration has not answered the leader.
type responsiveness struct {
	silent           bool // a closed port, or no answer for about a second (longer under load)
	leaveWaitExpired bool // silent, and no answer for leaveWait
	longSilent       bool // no answer for LostAfter
}

// responsivenessLocked judges the answers of a server in the Raft configuration. ts.mu must be
// held.
func (ts *termState) responsivenessLocked(term *leader.Term, server wire.UUID, now time.Time) responsiveness {
	silence := term.SilentFor(server, now)
	if added, ok := ts.added[server]; ok { // it could not answer before
		silence = min(silence, now.Sub(added))
	}
	// A closed port needs no patience. A rolling update may stop the next voter within a second.
	silent := silence > term.Replica.Patience(server) || term.Replica.HasRefused(server, term.Number)
	return responsiveness{silent: silent, leaveWaitExpired: silent && silence >= leaveWait, longSilent: silence >= LostAfter}
}

// noteAdded records that server enters the Raft configuration now.
func (ts *termState) noteAdded(server wire.UUID) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.added.note(server, LostAfter)
}

// addedWithin reports whether server has entered the Raft configuration within the last d. It has
// answered a call just before.
func (ts *termState) addedWithin(server wire.UUID, d time.Duration) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.added.within(server, d)
}

// othersAnswer reports whether the voters other than server that answer now are a majority of
// groupSize voters. A dead voter counts as alive for a while. Without this check, a voter that
// leaves just after another has died could cost the majority.
//
// A voter that stays shows that it lives by storing an entry, which costs no handshake. Before the
// quorum changes, a voter that leaves is asked, because its Raft still answers when it has given up
// waiting.
func (mg *Manager) othersAnswer(ctx context.Context, term *leader.Term, v planner.Situation, server wire.UUID, groupSize int) bool {
	losesVote := planner.SuffrageOf(v.Config, server) == planner.Voter
	var staying []wire.UUID
	var leaving []gossip.Member
	for _, voter := range v.VotersWithout(server) {
		switch {
		case voter == v.Leader:
		case losesVote && slices.ContainsFunc(v.Members, func(c planner.Candidate) bool { return c.Server == voter && c.Leaving }):
			leaving = append(leaving, gossip.Member{Meta: gossip.Meta{Server: voter}})
		default:
			staying = append(staying, voter)
		}
	}
	needed := groupSize / 2 // besides the leader
	needed -= mg.awaitAnswers(ctx, term, staying, needed)
	if needed <= 0 {
		return true
	}
	var answered atomic.Int32
	mg.peers.ForEach(leaving, func(m gossip.Member) {
		if mg.askInTime(ctx, term, m.Server) == nil {
			answered.Add(1)
		}
	})
	return int(answered.Load()) >= needed
}

// checkStandby returns an error unless standby accepts a connection and stores an entry now. A
// voter counts for the quorum even if it does neither.
func (mg *Manager) checkStandby(ctx context.Context, term *leader.Term, standby wire.UUID) error {
	var caller base.WaitGroup
	defer caller.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The call has its full time, because a busy standby needs long for a handshake. A dead one shows
	// sooner, by its silence. A busy leader does not repeat the call with which it has just added it.
	var answer error
	if !mg.stateOf(term).addedWithin(standby, 2*mg.peers.Backoff()) {
		answer = base.ErrPanic
		mg.cfg.Spawner.GoIn(&caller, func() { answer = mg.askToRunRaft(ctx, standby) }) // ends with ctx
	}
	if mg.awaitAnswers(ctx, term, []wire.UUID{standby}, 1) == 0 {
		return errors.New("it stores no entry")
	}
	caller.Wait()
	return answer
}

// awaitAnswers proposes an entry. It then waits until enough of servers have stored that, until the
// others are silent, or until ctx ends. It returns how many have stored it.
func (mg *Manager) awaitAnswers(ctx context.Context, term *leader.Term, servers []wire.UUID, enough int) int {
	began := time.Now()
	committed := term.Replica.Raft.CommitIndex()
	// The commit is not awaited, because it may be the planned change that restores the majority.
	var proposer base.WaitGroup
	defer proposer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mg.cfg.Spawner.GoIn(&proposer, func() { _ = term.Barrier(ctx) }) // ends with ctx
	for pause := time.Millisecond; ; pause = min(2*pause, base.RoundTrip) {
		answered, awaited := 0, 0
		for _, server := range servers {
			switch heard, matched := term.Replica.LastContact(server, term.Number); {
			case heard.After(began) && matched > committed:
				answered++
			case term.SilentFor(server, time.Now()) <= term.Replica.Patience(server):
				awaited++
			}
		}
		if answered >= enough || awaited == 0 {
			return answered
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return answered
		}
	}
}

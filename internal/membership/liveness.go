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

// Gossip takes seconds to detect a failure, and a change that relies on a dead voter can cost the
// cluster its quorum. The leader therefore determines a server's liveness from its Raft responses.
// Just before it adds or removes a voter, it checks again that the servers it relies on are still
// responding.

// leaveWait is how long a departing voter waits for an unresponsive one, in an in-memory cluster
// with a witness. It outlasts a typical stall while leaving most of the shutdown time available.
const leaveWait = 5 * time.Second

// ReplacedAfter returns how long a voter must be unresponsive before its vote goes to a standby in
// the seed list.
func ReplacedAfter(term *leader.Term, voter wire.UUID) time.Duration {
	if term.View().Durable() {
		return LostAfter
	}
	return term.Replica.ResponseTimeout(voter)
}

// responsiveness classifies a server in the Raft configuration by how long the leader has gone
// without a response from it.
type responsiveness struct {
	// unresponsive means that the server's port is closed, or that it hasn't responded for about a
	// second (longer under load).
	unresponsive     bool
	leaveWaitExpired bool // unresponsive for at least leaveWait
	longUnresponsive bool // no response for LostAfter
}

// responsivenessLocked classifies a server in the Raft configuration. ts.mu must be held.
func (ts *termState) responsivenessLocked(term *leader.Term, server wire.UUID, now time.Time) responsiveness {
	silence := term.UnresponsiveFor(server, now)
	if added, ok := ts.added[server]; ok { // don't count the time before the server was added
		silence = min(silence, now.Sub(added))
	}
	// If the port is closed, don't wait for the timeout. A rolling update may stop the next voter
	// within a second.
	silent := silence > term.Replica.ResponseTimeout(server) || term.Replica.HasRefused(server, term.Number)
	return responsiveness{unresponsive: silent, leaveWaitExpired: silent && silence >= leaveWait, longUnresponsive: silence >= LostAfter}
}

// noteAdded records that server is being added to the Raft configuration.
func (ts *termState) noteAdded(server wire.UUID) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.added.note(server, LostAfter)
}

// addedWithin reports whether server was added to the Raft configuration within the last d. If so,
// it responded to an RPC shortly before that.
func (ts *termState) addedWithin(server wire.UUID, d time.Duration) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.added.within(server, d)
}

// othersFormQuorum reports whether, without the given server, enough voters are responding right
// now to form a majority of groupSize voters. A dead voter appears alive for a while, so without
// this check, one voter leaving just after another died could cost the cluster its quorum.
//
// A voter that is staying proves that it's alive by storing a log entry, which needs no handshake.
// If the given server is losing its vote, voters that are themselves leaving get an RPC instead,
// because their Raft keeps responding even after they have stopped waiting and are about to exit.
func (mg *Manager) othersFormQuorum(ctx context.Context, term *leader.Term, v planner.Inputs, server wire.UUID, groupSize int) bool {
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
	needed := groupSize / 2 // the leader itself completes the majority
	needed -= mg.awaitAcks(ctx, term, staying, needed)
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

// checkStandby returns an error unless standby currently accepts a connection and stores an entry.
// Once promoted, it would count toward the quorum size even if it did neither.
func (mg *Manager) checkStandby(ctx context.Context, term *leader.Term, standby wire.UUID) error {
	var caller base.WaitGroup
	defer caller.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Test the connection by asking the standby to run Raft. The request runs in the background with
	// the full timeout, because a busy standby is slow to complete a handshake. If the standby is
	// dead, awaitAcks notices well before that timeout.
	//
	// A busy leader skips the request for a standby that was only just added, because the standby
	// answered the same request then.
	var answer error
	if !mg.stateOf(term).addedWithin(standby, 2*mg.peers.Backoff()) {
		answer = base.ErrPanic
		mg.cfg.Spawner.GoIn(&caller, func() { answer = mg.askToRunRaft(ctx, standby) })
	}
	if mg.awaitAcks(ctx, term, []wire.UUID{standby}, 1) == 0 {
		return errors.New("it did not acknowledge a new log entry")
	}
	caller.Wait()
	return answer
}

// awaitAcks proposes a log entry and waits until the required number of the given servers have
// stored it, the rest are unresponsive, or ctx is done. It returns the number that stored it.
func (mg *Manager) awaitAcks(ctx context.Context, term *leader.Term, servers []wire.UUID, enough int) int {
	began := time.Now()
	committed := term.Replica.Raft.CommitIndex()
	// Don't wait for the entry to commit: there may be no quorum until the planned change is made.
	var proposer base.WaitGroup
	defer proposer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mg.cfg.Spawner.GoIn(&proposer, func() { _ = term.Barrier(ctx) }) // exits when ctx is done
	for pause := time.Millisecond; ; pause = min(2*pause, base.RoundTrip) {
		answered, awaited := 0, 0
		for _, server := range servers {
			switch heard, matched := term.Replica.LastContact(server, term.Number); {
			case heard.After(began) && matched > committed:
				answered++
			case term.UnresponsiveFor(server, time.Now()) <= term.Replica.ResponseTimeout(server):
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

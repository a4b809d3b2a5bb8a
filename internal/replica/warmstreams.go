package replica

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// In Raft only the leader sends RPCs, so an election would have to start by opening new streams.
// Opening one takes more round trips than the election itself, and its handshake competes with
// those of every process searching for the new leader.
//
// To avoid this, each voting follower keeps streams open to the other followers. It opens and
// health-checks them with a no-op request, after which Raft's transport keeps them in its pool.

const (
	// warmStreams is the number of streams a new leader needs per follower: one for entries and one
	// for heartbeats.
	warmStreams = 2
	// warmInterval is the time between a follower's health checks of its streams to other followers. A
	// check replaces any dead streams. The interval is long because streams rarely die, and every
	// check wakes two idle processes.
	warmInterval = 5 * time.Second
)

// keepStreamsWarm opens or health-checks the streams to each of the other voting followers, at most
// once per warmInterval, so that an election doesn't have to dial them.
func (r *Replica) keepStreamsWarm() {
	_, leader := r.Raft.LeaderWithID()
	voters := r.voters()
	if leader == "" || !hasServer(voters, r.id()) || r.isStopping() {
		return
	}
	for _, v := range voters {
		if v.ID == r.id() || v.ID == leader {
			continue
		}
		if c := r.transport.contact(v.ID); time.Since(c.warmed) >= warmInterval {
			c.warmed = time.Now()
			r.startUnlessRunning(&c.warming, func() { r.warm(v) })
		}
	}
}

// isStopping reports whether this process is about to leave, and so shouldn't become the next
// leader.
func (r *Replica) isStopping() bool { return r.cfg.Stopping != nil && r.cfg.Stopping() }

// warm opens or health-checks the streams to a server by sending it warmStreams no-op RPCs. They
// run concurrently, so that each uses a separate stream.
func (r *Replica) warm(to raft.Server) {
	var calls base.WaitGroup
	for range warmStreams {
		r.cfg.Spawner.GoIn(&calls, func() { // exits when the RPC returns or times out
			// Ignore the result. If this fails, the election just dials a new stream.
			_ = r.transport.raftTransport.RequestVote(to.ID, to.Address, r.unwinnableVoteRequest(0), &raft.RequestVoteResponse{})
		})
	}
	calls.Wait()
}

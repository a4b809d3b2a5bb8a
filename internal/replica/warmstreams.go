package replica

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// In Raft only a leader calls other servers, so an election would begin with new streams. A stream
// costs more round trips than the election itself, and its handshake competes with those of all
// processes that look for the next leader.
//
// So a voter that follows keeps streams to the other followers. It opens and checks them with a
// request that changes nothing, and Raft's transport then keeps them in its pool.

const (
	// warmStreams is what a new leader needs for each follower: for entries and for heartbeats.
	warmStreams = 2
	// warmInterval is the pause between two checks. A check replaces a stream that has died. That is
	// rare, and each check wakes two idle processes.
	warmInterval = 5 * time.Second
)

// keepStreamsWarm checks the streams to each other follower for which that is due.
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

// isStopping reports whether this process will soon leave, so that it should not lead next.
func (r *Replica) isStopping() bool { return r.cfg.Stopping != nil && r.cfg.Stopping() }

// warm makes warmStreams calls to a server at once, so that each needs a stream of its own.
func (r *Replica) warm(to raft.Server) {
	var calls base.WaitGroup
	for range warmStreams {
		r.cfg.Spawner.GoIn(&calls, func() { // ends with the timeout of the call
			// After a failure the election dials, so the result does not matter.
			_ = r.transport.raftTransport.RequestVote(to.ID, to.Address, r.hopelessRequest(0), &raft.RequestVoteResponse{})
		})
	}
	calls.Wait()
}

package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// Bug (raft #695, hazard 31): the transport calls Raft's heartbeat handler on its own goroutine, so
// the handler can advance the term and step down concurrently with Raft's main loop. The deposed
// leader then writes its next entry under its successor's term, leaving two logs with different
// entries at the same index and term.
//
// Workaround: route heartbeats through Raft's main loop.
//
// Invariant: only the main loop changes Raft's term or role, so neither can change while that loop
// is appending an entry. The one exception is Raft.Shutdown, which sets the state to Shutdown from
// its caller's goroutine but leaves the term alone.

// SetHeartbeatHandler ignores Raft's handler, and installs one that forwards heartbeats to Raft's
// main loop instead.
func (v *validator) SetHeartbeatHandler(func(raft.RPC)) {
	v.raftTransport.SetHeartbeatHandler(v.heartbeat)
}

// heartbeat forwards a heartbeat to Raft's main loop. If the heartbeat wouldn't change the term,
// role or leader, we acknowledge it immediately, so that a follower keeps its leader while a slow
// disk blocks the main loop. This is safe because Raft would respond the same way: it accepts every
// heartbeat for the current term. The main loop still needs the request to update its last-contact
// time, but one queued heartbeat is enough for that.
func (v *validator) heartbeat(rpc raft.RPC) {
	// This runs on one of Raft's transport goroutines, which don't recover from panics.
	defer v.spawner.Catch(nil)
	// The assertion is safe, because the transport only calls this handler for heartbeats.
	req := rpc.Command.(*raft.AppendEntriesRequest)
	if last := v.lastHeartbeat.Load(); last == nil || req.Term >= last.term {
		v.lastHeartbeat.Store(&contactID{req.Term, time.Now(), raft.ServerID(req.ID)})
	}
	if !v.follows(raft.ServerID(req.ID), req.Term) {
		select {
		case v.heartbeats <- rpc:
		case <-v.stop: // the transport is closed and isn't waiting for a response
		}
		return
	}
	rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
	rpc.RespChan = make(chan raft.RPCResponse, 1) // already responded; drop Raft's response
	select {
	case v.heartbeats <- rpc:
	default:
	}
}

package replica

import (
	"io"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// loopback returns a raft.NetworkTransport, which has a separate path for heartbeats.
func loopback(t *testing.T) *raft.NetworkTransport {
	t.Helper()
	trans, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 1, time.Minute, hclog.NewNullLogger())
	mustDo(t, err)
	t.Cleanup(func() { trans.Close() })
	return trans
}

// agree accepts every request that trans gets, until stop is closed.
func agree(trans raft.Transport, stop <-chan struct{}) {
	for {
		select {
		case rpc := <-trans.Consumer():
			switch req := rpc.Command.(type) {
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: true}, nil)
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: true}, nil)
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
			}
		case <-stop:
			return
		}
	}
}

// startLeader starts Raft on trans with the voters of conf, and waits until it leads. The first
// server of conf is its own.
func startLeader(t *testing.T, trans raft.Transport, log store.Store, conf raft.Configuration) *raft.Raft {
	t.Helper()
	rc := raft.DefaultConfig()
	rc.LocalID = conf.Servers[0].ID
	rc.Logger = hclog.NewNullLogger()
	rc.HeartbeatTimeout = 100 * time.Millisecond
	rc.ElectionTimeout = 100 * time.Millisecond
	rc.LeaderLeaseTimeout = 100 * time.Millisecond
	mustDo(t, raft.BootstrapCluster(rc, log, log, store.MemorySnapshots(), trans, conf))
	r, err := raft.NewRaft(rc, &listFSM{}, log, log, store.MemorySnapshots(), trans)
	mustDo(t, err)
	t.Cleanup(func() { mustDo(t, r.Shutdown().Error()) })
	select {
	case <-r.LeaderCh():
	case <-time.After(30 * time.Second):
		t.Fatal("Raft does not become the leader")
	}
	return r
}

// Hazard 31. The heartbeat of a new leader ends the old leader's term before the old leader writes
// its next entry.
func TestDeposedLeaderWritesNothing(t *testing.T) {
	var r *raft.Raft // follows is first called by the new leader's heartbeat
	follows := func(leader raft.ServerID, term uint64) bool {
		_, known := r.LeaderWithID()
		return known == leader && r.State() == raft.Follower && r.CurrentTerm() == term
	}
	old := newValidator(nil, loopback(t), emptyLocalLog(), nil, follows)
	next := loopback(t)
	third := loopback(t)
	t.Cleanup(func() { mustDo(t, old.Close()) })
	stop := make(chan struct{})
	t.Cleanup(func() { close(stop) }) // after Raft has stopped, which waits for the answers
	go agree(next, stop)
	go agree(third, stop)
	log := store.Memory()
	r = startLeader(t, old, log, raft.Configuration{Servers: []raft.Server{
		{ID: "old", Address: old.LocalAddr()}, {ID: "next", Address: next.LocalAddr()}, {ID: "third", Address: third.LocalAddr()},
	}})
	mustDo(t, r.Apply(make([]byte, 8), 0).Error()) // afterwards the main loop has nothing left to do
	term := r.CurrentTerm()

	heartbeat := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("next"), Addr: []byte(next.LocalAddr())},
		Term:      term + 1,
	}
	mustDo(t, next.AppendEntries("old", old.LocalAddr(), heartbeat, &raft.AppendEntriesResponse{}))
	if err := r.Apply(make([]byte, 8), 0).Error(); err == nil {
		t.Error("the deposed leader commits an entry")
	}
	last, err := log.LastIndex()
	mustDo(t, err)
	var entry raft.Log
	mustDo(t, log.GetLog(last, &entry))
	if entry.Term > term {
		t.Errorf("the leader of term %d has written entry %d under term %d, which has another leader", term, entry.Index, entry.Term)
	}
}

// A follower whose main loop is blocked by its disk still answers its leader's heartbeats. All
// other heartbeats wait for the main loop, and Close ends that wait.
func TestHeartbeatsWhileTheMainLoopIsBlocked(t *testing.T) {
	_, inner := raft.NewInmemTransport("server")
	v := newValidator(nil, inner, emptyLocalLog(), nil, func(leader raft.ServerID, term uint64) bool { return leader == "leader" && term == 3 })
	send := func(leader string, term uint64) <-chan raft.RPCResponse {
		answer := make(chan raft.RPCResponse, 1)
		v.heartbeat(raft.RPC{
			Command:  &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte(leader)}, Term: term},
			RespChan: answer,
		})
		return answer
	}
	for range 10 {
		if got := (<-send("leader", 3)).Response.(*raft.AppendEntriesResponse); !got.Success || got.Term != 3 {
			t.Fatalf("the known leader's heartbeat is answered with %+v", got)
		}
	}
	newer := make(chan (<-chan raft.RPCResponse), 1)
	go func() { newer <- send("another", 4) }() // ends when the main loop has taken a request
	for {
		rpc := <-v.Consumer()
		term := rpc.Command.(*raft.AppendEntriesRequest).Term
		rpc.Respond(&raft.AppendEntriesResponse{Term: term}, io.EOF)
		if term == 4 {
			break
		}
	}
	if got := <-<-newer; got.Error != io.EOF {
		t.Errorf("the new leader's heartbeat is answered with %+v, and not by the main loop", got)
	}

	closed := make(chan struct{})
	go func() { // ends with Close
		defer close(closed)
		for range 3 { // more than the queue holds
			send("another", 5)
		}
	}()
	mustDo(t, v.Close())
	<-closed
}

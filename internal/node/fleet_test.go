package node_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/harness/nodetest"
)

// A connection may be admitted before its server is bound. Its later calls and messages are still
// refused if the name is wrong.
func TestCallsUnderAWrongNameAreRefused(t *testing.T) {
	p := node.NewPeerConn(wire.Hello{Server: wire.UUID{2}, Name: "web-2"}, "web-1")
	for _, kind := range []uint8{wire.CallLeader, wire.CallCreate, wire.CallCloseSession, wire.CallConfirm, wire.CallLeave, wire.CallRole, wire.CallStartRaft, wire.CallBootstrap, wire.CallWatch, wire.CallRelay, wire.CallFindLeader, wire.CallLog} {
		var got *state.WrongNameError
		if _, err := p.Call(t.Context(), nil, kind, nil); !errors.As(err, &got) {
			t.Errorf("call %d: %v", kind, err)
		}
	}
	near, far := net.Pipe()
	c := rpc.New(near, peers.NoHandler{}, rpc.Options{})
	defer c.Close()
	defer far.Close()
	lone, _ := nodetest.StartAlone(t, replica.Hooks{})
	l := nodetest.AwaitTerm(t, lone)
	if err := p.Bind(c, l); err != nil {
		t.Fatal(err)
	}
	p.Message(c, wire.MsgRenew, []byte{1, 1})
	select {
	case <-c.Done():
		if got := new(*state.WrongNameError); !errors.As(c.Err(), got) {
			t.Errorf("the connection ended with %v", c.Err())
		}
	case <-time.After(time.Minute):
		t.Error("the connection stays open")
	}
}

// A process was told that a cluster has ended, but joins it later. It must accept its members'
// calls.
func TestJoiningClearsAReportThatTheClusterEnded(t *testing.T) {
	t.Parallel()
	n, _ := nodetest.StartAlone(t, replica.Hooks{})
	nodetest.Await(t, n, "the cluster is open", n.Open)
	n.Local.EndedClusters.Add(n.Local.ClusterID())
	n.Local.SetCluster(n.Local.ClusterID(), true, time.Now())
	if w := n.Admit(n.Hello(wire.KindCall, n.Local.ServerID())); w.Refusal != wire.Welcomed {
		t.Errorf("a call of a member is refused: %d %s", w.Refusal, w.Text)
	}
}

// A process that is closed while it starts Raft has not failed: its log must show no error.
func TestCloseWhileRaftStarts(t *testing.T) {
	t.Parallel()
	started, closing := make(chan struct{}), make(chan (<-chan struct{}), 1)
	n, failed := nodetest.StartAlone(t, replica.Hooks{Store: func(s store.Store) store.Store {
		close(started)
		<-<-closing
		return s
	}})
	<-started
	closing <- n.Local.Ctx.Done()
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	select {
	case err := <-failed:
		t.Error(err)
	default:
	}
}

// Raft's channels merge and drop signals. The node must derive its leadership terms from Raft's
// state, even if it gets no signal.
func TestLeadershipFollowsRaftWithoutSignals(t *testing.T) {
	t.Parallel()
	n, _ := nodetest.StartAlone(t, replica.Hooks{})
	first := nodetest.AwaitTerm(t, n)
	g := n.Local.Replica.Load()
	hints := make(chan struct{})
	go func() { // consumes the signals whenever it is faster than the node
		for {
			select {
			case <-g.Raft.LeaderCh():
			case <-g.LeaderChanges:
			case <-hints:
				return
			}
		}
	}()
	defer close(hints)
	first.EndAsync() // as when a proposal failed
	second := nodetest.AwaitTerm(t, n)
	if second == first {
		t.Fatal("the node still uses a leadership term that has ended")
	}
	if err := second.Barrier(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := first.Propose(t.Context(), raftfsm.Noop{}); !errors.Is(err, leader.ErrNotLeader) {
		t.Errorf("the first leadership term returns %v", err)
	}
}

// After the leader has died, a member delays its reply until it knows the next leader or a timeout
// passes. Otherwise all processes of a large fleet would poll it.
func TestLeaderReplyWaitsForTheNextLeader(t *testing.T) {
	nodetest.Virtual(t, func(t *testing.T) {
		f := nodetest.StartFleet(t, 3, 3)
		leader, l := f.Leader(t)
		asked, asker := f.Others(leader)[0], f.Others(leader)[1]
		ask := func(call []byte) (wire.LeaderReply, time.Duration) {
			t.Helper()
			began := time.Now()
			body, err := asker.Peers.CallAddr(t.Context(), asked.Local.Config.Addr, asked.Server(), wire.CallLeader, call)
			if err != nil {
				t.Fatal(err)
			}
			reply, err := wire.DecodeLeaderReply(body)
			if err != nil {
				t.Fatal(err)
			}
			return reply, time.Since(began)
		}
		call := wire.LeaderCall{LastLeader: leader.Server(), Term: l.Number}
		if reply, took := ask(wire.LeaderCall{}.Encode()); reply.Leader != leader.Server() {
			t.Errorf("the leader is known, but after %s the reply is %+v", took, reply)
		}
		leader.Close()
		for news := false; !news; {
			reply, took := ask(call.Encode())
			news = reply.Leads || !reply.Leader.IsZero() && reply.Leader != leader.Server()
			if !news && took < node.MaxReplyDelay {
				t.Fatalf("a reply without a new leader after only %s: %+v", took, reply)
			}
		}
	})
}

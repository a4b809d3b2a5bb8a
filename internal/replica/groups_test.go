package replica_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// groupHost is one process's part in one of several Raft groups. The groups share the process's
// port and server ID. Each stream begins with the number of its group.
type groupHost struct {
	peers.Host // the methods that this test does not reach

	number   byte
	self     gossip.Member
	mux      *mux.Mux
	incoming chan *mux.Conn
	replica  *replica.Replica
	peers    *peers.Peers
	wg       *sync.WaitGroup
}

var sharedCluster = wire.UUID{9}

func (h *groupHost) ClusterID() wire.UUID { return sharedCluster }
func (h *groupHost) ServerID() wire.UUID  { return h.self.Server }

// LeaderFacts names no leader, so Peers must ask.
func (h *groupHost) LeaderFacts() peers.LeaderFacts { return peers.LeaderFacts{MayConnect: true} }
func (h *groupHost) Changed() <-chan struct{}       { return nil }
func (h *groupHost) Go(f func()) bool               { h.wg.Go(f); return true }

func (h *groupHost) Dial(ctx context.Context, addr string, kind wire.Kind, target wire.UUID) (net.Conn, wire.Welcome, error) {
	conn, welcome, err := h.mux.Dial(ctx, addr, kind, target)
	if err == nil {
		_, err = conn.Write([]byte{h.number})
	}
	return conn, welcome, err
}

// leaderHandler answers CallFindLeader for one group.
type leaderHandler struct {
	peers.NoHandler
	replica *replica.Replica
}

func (h leaderHandler) Call(context.Context, *rpc.Conn, uint8, []byte) ([]byte, error) {
	leads := h.replica.Raft.State() == raft.Leader
	return wire.EncodeLeaderReply(wire.LeaderReply{Leads: leads, Leader: h.replica.Leader()}), nil
}

// startGroups starts one process with a replica of each of two groups.
func startGroups(t *testing.T, network *simnet.Net, self gossip.Member, members []gossip.Member) (hosts [2]*groupHost) {
	machine := network.Host(self.Name)
	logger := slog.New(slog.DiscardHandler)
	wg := &sync.WaitGroup{}
	listener, packets, err := machine.Listen(self.Addr)
	if err != nil {
		t.Fatal(err)
	}
	port := mux.New(mux.Config{Listener: listener, Dial: machine.Dial, Self: func(wire.Kind, wire.UUID) wire.Hello {
		return wire.Hello{Group: "g", Name: self.Name, Server: self.Server, Cluster: sharedCluster}
	}})
	t.Cleanup(func() { port.Close(); packets.Close(); wg.Wait() })
	var voters []wire.UUID
	addrs := make(map[wire.UUID]wire.Peer)
	for _, m := range members {
		voters = append(voters, m.Server)
		addrs[m.Server] = wire.Peer{Name: m.Name, Addr: m.Addr}
	}
	for i := range hosts {
		h := &groupHost{number: byte(i), self: self, mux: port, incoming: make(chan *mux.Conn, 64), wg: wg}
		h.peers = peers.New(t.Context(), h, peers.Config{Addr: self.Addr, SelfAddr: self.Addr, Logger: logger})
		h.peers.Gossip = &gossip.Gossip{}
		h.peers.LearnPeers(addrs)
		h.replica, err = replica.Start(replica.Config{
			Server: self.Server, Memory: replica.NewMemory(), FSM: raftfsm.New(), Logger: base.NewRaftLog(logger),
			OnResult: func(*raftfsm.Result) {},
			Streams: replica.NewStreams(self.Server, replica.Network{
				Incoming: h.incoming, Dial: h.peers.Dial, Resolve: h.peers.AddrOf, Changed: h.Changed,
				CloseAll: func() { port.CloseStreams(wire.KindRaft) },
			}),
		}, replica.FirstConfiguration(true, voters))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { h.replica.Shutdown() })
		hosts[i] = h
	}
	raftStreams, calls := port.Accept(wire.KindRaft), port.Accept(wire.KindCall)
	wg.Go(func() {
		for {
			var conn *mux.Conn
			select {
			case conn = <-raftStreams:
			case conn = <-calls:
			case <-t.Context().Done():
			}
			if conn == nil {
				return
			}
			var number [1]byte
			if _, err := io.ReadFull(conn, number[:]); err != nil {
				continue
			}
			if h := hosts[number[0]]; conn.Hello().Kind == wire.KindRaft {
				h.incoming <- conn
			} else {
				rpc.New(conn, leaderHandler{replica: h.replica}, nil)
			}
		}
	})
	return hosts
}

// Two groups run over one port, with different leaders, and need no change in peers or transport.
func TestTwoGroupsShareOnePort(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		var members []gossip.Member
		for i := range byte(3) {
			ip := fmt.Sprint("10.0.0.", i+1)
			meta := gossip.Meta{Name: ip, Addr: ip + ":7950", Server: wire.UUID{i + 1}, Cluster: sharedCluster, Voter: true}
			members = append(members, gossip.Member{Meta: meta, State: gossip.Alive})
		}
		var processes [][2]*groupHost
		for _, m := range members {
			processes = append(processes, startGroups(t, network, m, members))
		}
		for group := range 2 {
			leader := processes[group][group]
			if err := leader.replica.CampaignNow(); err != nil {
				t.Fatal(err)
			}
			<-leader.replica.Raft.LeaderCh()
		}
		for group := range 2 {
			if err := processes[group][group].replica.Raft.Barrier(time.Second).Error(); err != nil {
				t.Errorf("group %d commits nothing: %v", group, err)
			}
			if got, err := processes[2][group].peers.FindLeader(t.Context()); got != members[group].Server {
				t.Errorf("the leader of group %d is %v (%v), want %v", group, got, err, members[group].Server)
			}
		}
	})
}

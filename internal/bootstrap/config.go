package bootstrap

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Config holds the settings of this process that decide which cluster it is in.
type Config struct {
	Name     string
	Group    string
	Instance wire.UUID
	Addr     string // the address that peers dial
	SelfAddr string // where this process reaches its own port

	Dir      string         // the DataDir; "" keeps the state in memory
	Identity store.Identity // as stored in Dir; zero for a newcomer
	Expect   int
	Voters   int
	MayVote  bool

	SessionTTL time.Duration // for this process's session

	Witness        witnessio.Store // nil if there is none
	WitnessTimeout time.Duration
	Platform       witnessio.Platform // nil if there is none
	ChoosesTimeout bool               // see witness.Settings
	Proof          wire.Proof         // where this process runs
	Clock          base.Clock         // measures the lease of the witness

	Alone     bool // no Peers and no Discover
	Loopback  bool // bound to loopback
	OnlyLocal bool // Peers names other machines, but they cannot reach Addr

	Spawner *base.Spawner
	Logger  *slog.Logger // must neither block nor call back; see base.LogQueue
	Hooks   replica.Hooks
}

// Host is the node that runs the bootstrap. Package node documents the methods of the interfaces in
// this file.
type Host interface {
	witnessio.Node
	Failure() error
}

// RaftHost connects the local replica with the port and with the leadership terms.
type RaftHost interface {
	Mux() *mux.Mux
	PauseTerms() (resume func())
	RouteResult(*raftfsm.Result)
	Throttle(hostmemory.Locks)
	FreeOldState(raftfsm.Size)
}

// Session is the session of this process, which ends with its cluster.
type Session interface {
	HasSession() bool
	EndSession()
}

// Node is what the bootstrap uses of the rest of the process.
type Node struct {
	Host       Host
	RaftHost   RaftHost
	Session    Session
	Peers      *peers.Peers
	Membership *membership.Manager
	FenceClock *leader.FenceClock
	Started    uint64 // the start time of this process, as in gossip.Meta
}

// env is what most parts need from outside the package. It does not change, and holds no state of
// this package.
type env struct {
	ctx        context.Context // ends when the node closes
	cfg        Config
	host       Host
	peers      *peers.Peers
	membership *membership.Manager
	fenceClock *leader.FenceClock
}

// isOwnAddr reports whether addr is an address of this process.
func (e *env) isOwnAddr(addr string) bool { return addr == e.cfg.SelfAddr || e.announces(addr) }

// announces reports whether addr is where this process tells the others to reach it.
func (e *env) announces(addr string) bool {
	return addr == e.cfg.Addr || addr == e.peers.Gossip.Advertised().String()
}

// isOtherLive reports whether gossip lists m as alive, and m is not this process.
func (e *env) isOtherLive(m gossip.Member) bool {
	return gossip.IsLive(m) && m.Instance != e.cfg.Instance
}

package self

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness"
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

// Config holds the settings that determine which cluster this process belongs to.
type Config struct {
	Name     string
	Group    string
	Instance wire.UUID
	Addr     string // the address that peers dial
	SelfAddr string // where this process reaches its own port

	Dir      string         // the DataDir; "" keeps the state in memory
	Identity store.Identity // as stored in Dir; zero on first start
	Expect   int
	Voters   int
	MayVote  bool

	SessionTTL time.Duration // the TTL of this process's own session

	Witness        witness.Store // nil if there is none
	WitnessTimeout time.Duration
	ValueKeys      [][]byte         // seal the values that the witness stores; nil without a secret
	Platform       witness.Platform // nil if there is none
	// ChoosesTimeout means that the leader may raise the witness timeout. It is set if there is a
	// Platform and WitnessTimeout wasn't configured.
	ChoosesTimeout bool
	Proof          wire.Proof // kernel resources that let others prove that this process has died
	Clock          base.Clock // the clock that times the witness lease

	NoSeeds    bool // neither Peers nor Discover is set
	Loopback   bool // this process listens on a loopback address
	MeantAlone bool // the user explicitly set Expect to 1
	OnlyLocal  bool // Addr is a loopback address, although Peers names other machines

	Spawner *base.Spawner
	Logger  *slog.Logger // must not block or call back into the library; see base.LogQueue
	Hooks   replica.Hooks
}

// Host is the node that this package runs in. Package node documents the methods of the interfaces
// in this file.
type Host interface {
	witness.Node
	Failure() error
}

// RaftHost connects the local replica to the node's listener and its leadership terms.
type RaftHost interface {
	Mux() *mux.Mux
	PauseTerms() (resume func())
	RouteResult(*raftfsm.Result)
	Throttle(hostmemory.Locks)
	FreeOldState(raftfsm.Size)
}

// Session is this process's session, which is closed when the process abandons its cluster.
type Session interface {
	HasSession() bool
	EndSession()
}

// Env holds the external dependencies that most components share. It is immutable, and contains
// none of their state.
type Env struct {
	Ctx        context.Context // cancelled when the node closes
	Config     Config
	Host       Host
	Peers      *peers.Peers
	Membership *membership.Manager
	FenceClock *leader.FenceClock
}

// IsOwnAddr reports whether addr is one of this process's addresses.
func (e *Env) IsOwnAddr(addr string) bool { return addr == e.Config.SelfAddr || e.Announces(addr) }

// Announces reports whether this process advertises addr to its peers.
func (e *Env) Announces(addr string) bool {
	return addr == e.Config.Addr || addr == e.Peers.Gossip.Advertised().String()
}

// IsOtherLive reports whether m is another process that gossip considers alive.
func (e *Env) IsOtherLive(m gossip.Member) bool {
	return gossip.IsLive(m) && m.Instance != e.Config.Instance
}

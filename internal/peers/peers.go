package peers

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// Host is the node that uses Peers.
type Host interface {
	// ServerID returns the Raft server ID of this process.
	ServerID() wire.UUID
	// ClusterID returns the ID of this process's cluster, or zero.
	ClusterID() wire.UUID
	// LeaderFacts returns what this process knows of the leader without asking. It does not block.
	LeaderFacts() LeaderFacts
	// Changed returns a channel that is closed when the results above may have changed.
	Changed() <-chan struct{}

	// Dial opens a stream to addr. A zero target accepts any server at that address.
	Dial(ctx context.Context, addr string, kind wire.Kind, target wire.UUID) (net.Conn, wire.Welcome, error)
	// DialAsOutsider opens a stream for calls to addr, and names no cluster in the handshake.
	DialAsOutsider(ctx context.Context, addr string) (net.Conn, wire.Welcome, error)
	// CampaignEarly tells the local Raft that the process of a server is gone.
	CampaignEarly(gone wire.UUID)
	// Go runs a function on a goroutine that the node waits for. It returns false if the node stops.
	Go(func()) bool
}

// LeaderFacts is a snapshot of what the Host knows of the leader.
type LeaderFacts struct {
	RaftLeader wire.UUID // the leader that the local Raft follows; zero if there is none
	RaftTerm   uint64    // the term of RaftLeader
	Leads      bool      // this process is the leader, and is ready to serve
	MayConnect bool      // this process may have a session
}

// Config holds the settings of Peers.
type Config struct {
	Addr       string // the address that other processes dial
	SelfAddr   string // the address at which this process reaches itself
	SessionTTL time.Duration
	Seeds      func(context.Context) (discovery.Listing, error) // looks up the configured addresses
	Spawner    *base.Spawner
	Logger     *slog.Logger
}

// Peers connects this process to the members of one Raft group. It is safe for concurrent use.
type Peers struct {
	Gossip *gossip.Gossip // set by the caller of New, before any search or dial
	Lag    base.Lag       // how overloaded this process is; all its parts share it
	Fences fenceRecord

	GrantEnds GrantEnds

	ctx        context.Context // ends when the node closes
	cfg        Config
	logger     *slog.Logger
	host       Host
	listing    atomic.Pointer[datedListing] // nil before the first lookup
	stalledAt  atomic.Pointer[time.Time]    // see StreamsStall
	handover   atomic.Pointer[handover]     // nil if no next leader is expected
	list       leaderList
	dialTimes  dialTimes
	linkedOnce atomic.Bool                // the session has been connected to a leader
	linked     atomic.Pointer[RemoteLink] // the session's link, if the leader is another process

	mu          sync.Mutex // guards the fields below
	addrs       addressBook
	last        wire.UUID                  // the leader of the last link
	lastTerm    uint64                     // the term of that leader
	attempts    map[*attempt]time.Duration // pending calls, each with its first queue time
	relayed     int                        // connections that this process relays
	relayRoutes map[wire.UUID]relayRoute   // servers that were reached through a relay
}

// New returns a Peers whose background work ends with ctx.
func New(ctx context.Context, host Host, cfg Config) *Peers {
	return &Peers{
		ctx: ctx, cfg: cfg, logger: cfg.Logger, host: host,
		attempts: make(map[*attempt]time.Duration), relayRoutes: make(map[wire.UUID]relayRoute),
	}
}

// Backoff returns how much longer a retry waits, because retries at a fixed rate make a short
// overload permanent. It is nearly zero while processors are free, and always leaves the session
// time for several retries.
func (ps *Peers) Backoff() time.Duration {
	const hops = 8 // the messages of a connection, its handshake and one call
	return min(ps.Lag.Extension(hops), ps.cfg.SessionTTL/4)
}

// KnownServers returns the last known name and address of each remembered server.
func (ps *Peers) KnownServers() map[wire.UUID]wire.Peer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.addrs.peers()
}

// NoteConnected records that the session has been connected to a leader.
func (ps *Peers) NoteConnected() {
	ps.linkedOnce.Store(true)
	ps.handover.Store(nil)
}

// EverConnected reports whether NoteConnected was called.
func (ps *Peers) EverConnected() bool { return ps.linkedOnce.Load() }

// LeaderConn returns the session's connection to a remote leader, or nil.
func (ps *Peers) LeaderConn() *rpc.Conn {
	if k := ps.linked.Load(); k != nil {
		return k.conn
	}
	return nil
}

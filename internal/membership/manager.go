package membership

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// Config holds the settings of a Manager.
type Config struct {
	Name       string
	Instance   wire.UUID
	Addr       string // the address that this process advertises
	MayVote    bool   // this process does not have NoVote
	Durable    bool   // this process has a DataDir
	HasPeers   bool   // this process has Peers or Discover
	Expect     int
	SessionTTL time.Duration
	Spawner    *base.Spawner
	Logger     *slog.Logger
}

// Manager changes the Raft configuration on the leader, and asks for changes on other members.
type Manager struct {
	ctx   context.Context // ends when the node closes
	cfg   Config
	host  Host
	peers *peers.Peers

	delayMeter delayMeter

	obstacleLog base.KeyedRepeats // see ServersRead

	stopping atomic.Bool // BeginStop was called
	leaving  atomic.Bool // BeginLeave was called
	overdue  atomic.Bool // see Overdue
	mayGo    atomic.Bool // EndLeave was called

	mu           sync.Mutex // guards the fields below
	terms        map[*leader.Term]*termState
	lastTransfer time.Time // the last attempt to transfer the leadership
	stableAt     time.Time // when the leader last confirmed that this process's role is stable
}

// NewManager returns a Manager whose work ends with ctx.
func NewManager(ctx context.Context, host Host, cfg Config, ps *peers.Peers) *Manager {
	return &Manager{ctx: ctx, cfg: cfg, host: host, peers: ps, terms: make(map[*leader.Term]*termState)}
}

// askLeader makes one call to the leader. It prefers the session's connection, because a new search
// and dial can take too long for a distant or busy process.
func (mg *Manager) askLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	if conn := mg.peers.LeaderConn(); conn != nil {
		// The connection may have died unnoticed. But a busy leader may make some other changes first.
		const changes = 4
		ctx, cancel := context.WithTimeout(ctx, base.CallTimeout+changes*mg.peers.Backoff())
		defer cancel()
		if reply, err := conn.Call(ctx, kind, body); err == nil {
			return reply, nil
		}
	}
	return mg.host.AskLeader(ctx, kind, body)
}

// termState holds what the Manager remembers during one leadership term.
type termState struct {
	settled planner.Situation // the last one that needed nothing; only Run uses it

	ttlSince time.Time // when this term began, or last committed a SessionTTL; only Run uses it

	plannedMu    sync.Mutex // guards the next field
	plannedRoles plannedRoles

	mu sync.Mutex // guards the fields below
	// The server whose role is being changed; zero if there is none.
	changing wire.UUID
	// Servers that asked to leave, with the instance if it is known.
	leaving   map[wire.UUID]gossip.Meta
	backoff   map[wire.UUID]backoffState // candidates that did not answer
	dialBacks map[wire.UUID]dialBack     // by instance
	listed    events                     // when the roll call last found each server
	listKnown bool                       // a roll call has ended, so listed is complete
	assumed   wire.UUID                  // the leader, while it only assumes that it is listed
	shrunkAt  time.Time                  // see ShrunkAt

	stopping  events // instances that have begun to stop
	added     events // servers that this term has added
	wasSilent events // servers of a cluster in memory that have been silent
}

// events has the time of the latest event for each server or instance.
type events map[wire.UUID]time.Time

// note records an event of id, and forgets those that are older than keep.
func (e events) note(id wire.UUID, keep time.Duration) {
	e.forgetOlder(keep)
	e[id] = time.Now()
}

func (e events) forgetOlder(age time.Duration) {
	now := time.Now()
	maps.DeleteFunc(e, func(_ wire.UUID, at time.Time) bool { return now.Sub(at) > age })
}

func (e events) within(id wire.UUID, age time.Duration) bool {
	return e.has(id) && time.Since(e[id]) < age
}

func (e events) has(id wire.UUID) bool { return !e[id].IsZero() }

// plannedRoles holds the current and the planned role of each server at one moment.
type plannedRoles struct {
	at      time.Time     // before the facts were gathered
	of      []raft.Server // the configuration
	now     map[wire.UUID]planner.Suffrage
	planned map[wire.UUID]planner.Suffrage
	servers map[wire.UUID]wire.UUID // the server of each live instance of this cluster
	// awaitsWitness has the servers that can get no role until the witness lets them.
	awaitsWitness map[wire.UUID]bool
	lacksWitness  map[wire.UUID]bool // those that can get a role only after its release
	cannotRead    map[wire.UUID]bool // those that may vote, but cannot read the log
	cannotVote    map[wire.UUID]bool // those that the plan bars from voting
	hasSpare      bool               // see planner.HasSpare
}

// backoffState is the backoff state of a candidate that did not answer.
type backoffState struct {
	times int
	until time.Time
}

// stateOf returns the state for term. The first call for a term drops the states of ended terms.
func (mg *Manager) stateOf(term *leader.Term) *termState {
	mg.mu.Lock()
	defer mg.mu.Unlock()
	if mg.terms[term] == nil {
		maps.DeleteFunc(mg.terms, func(old *leader.Term, _ *termState) bool { return old.HasEnded() })
		mg.terms[term] = &termState{
			ttlSince: term.Began,
			leaving:  make(map[wire.UUID]gossip.Meta), backoff: make(map[wire.UUID]backoffState), dialBacks: make(map[wire.UUID]dialBack),
			listed: make(events), stopping: make(events), added: make(events), wasSilent: make(events),
		}
	}
	return mg.terms[term]
}

// dropTerm drops the state for a term that has ended.
func (mg *Manager) dropTerm(term *leader.Term) {
	mg.mu.Lock()
	defer mg.mu.Unlock()
	delete(mg.terms, term)
}

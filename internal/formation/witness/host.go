package witness

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Config holds this process's witness-related settings.
type Config struct {
	Store    Store    // nil if the process has no witness
	Platform Platform // nil if there is none
	Group    string   // the record's key in the store
	// ValueKeys seal the values of stored locks. There is one for each secret.
	ValueKeys [][]byte

	// These fields describe this process. They are passed to package record as record.Settings, and
	// some are stored in the record.
	Name, Addr                   string
	Proof                        wire.Proof
	WitnessTimeout, SessionTTL   time.Duration
	MayVote, NoSeeds, HasDataDir bool
	ChoosesTimeout               bool

	Instance  wire.UUID        // identifies this process in gossip
	Clock     base.Clock       // measures the lease's remaining time
	WallClock func() time.Time // timestamps the saved jobs
	Spawner   *base.Spawner
	Logger    *slog.Logger
}

// Deps holds the other components that a Witness depends on.
type Deps struct {
	Host       Host
	Node       Node
	Replica    Replica
	Peers      *peers.Peers
	Membership *membership.Manager
	FenceClock *leader.FenceClock
}

// env holds the dependencies that the parts of a Witness share. It is immutable, and contains none
// of this package's state.
type env struct {
	ctx        context.Context // cancelled when the node closes
	cfg        Config
	host       Host
	node       Node
	raft       Replica
	peers      *peers.Peers
	membership *membership.Manager
	fenceClock *leader.FenceClock
}

// IsConfigured reports whether this process has a witness.
func (e *env) IsConfigured() bool { return e.cfg.Store != nil }

// usesPlatform reports whether this process queries a platform. Only a possible voter needs to.
func (e *env) usesPlatform() bool { return e.cfg.Platform != nil && e.cfg.MayVote }

// Host owns this process's cluster membership. A Witness never changes the membership itself.
//
// Identity and AddFacts don't block. The other methods are called while the Witness holds its call
// lock, so they must not wait for a call to the store.
type Host interface {
	// Identity returns this process's current IDs.
	Identity() Identity
	// AddFacts fills in what the process knows about its cluster, its leader and its roll call.
	AddFacts(f *record.Facts)

	// Reconcile acts on a record that was just read. It abandons this process's cluster if f shows
	// that another cluster has replaced it.
	Reconcile(ctx context.Context, f record.Facts) error
	// Inquire probes all known processes before a takeover, and returns their responses. This includes
	// the servers listed in r and this process itself.
	Inquire(r record.Record) []rules.TakeoverStatus
	// HurryRecovery makes a leaderless process probe its voters immediately.
	HurryRecovery(ctx context.Context) error

	// Bootstrap starts the new cluster that this process wrote to the record in a takeover. Just
	// beforehand, it calls the given function to get the new cluster ID and server ID. That call runs
	// on the goroutine that updates the process's Identity.
	Bootstrap(useClaim func() record.Claim) error
	// FindServers contacts some of the servers listed in r through gossip, so that this process can
	// join their cluster.
	FindServers(r record.Record)
	// GiveUpUnrecorded abandons the given cluster because it lost its leader before the witness record
	// ever named it.
	GiveUpUnrecorded(cluster wire.UUID) error
}

// Identity holds this process's server ID and cluster ID.
type Identity struct {
	Server  wire.UUID
	Cluster wire.UUID // zero if the process knows no cluster
	Open    bool      // true if the cluster is known to have formed
}

// Node owns this process's goroutines and leadership term. Package node documents the methods.
type Node interface {
	Go(func()) bool
	Fail(error)

	Changed() <-chan struct{}
	Notify()
	Announce()

	Term() *leader.Term
	AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error)

	CheckRestoreJobs(r record.Record) error
	RestoreJobs(ctx context.Context, term *leader.Term, r record.Record)
	IsRestoringJobs() bool
}

// Replica gives read access to the local Raft server, if one is running. self.LocalRaft
// documents the methods.
type Replica interface {
	Runs() bool
	Roles() (map[wire.UUID]planner.Suffrage, bool)
	Witnessed() bool
	View() *raftfsm.View
}

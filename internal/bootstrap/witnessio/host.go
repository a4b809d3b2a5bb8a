package witnessio

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Config holds the settings of this process that concern its witness.
type Config struct {
	Store    Store    // nil if the process has no witness
	Platform Platform // nil if there is none
	Group    string   // the key of the record

	// These describe this process in the record and to the rules. See witness.Settings.
	Name, Addr                 string
	Proof                      wire.Proof
	WitnessTimeout, SessionTTL time.Duration
	MayVote, Alone, HasDataDir bool
	ChoosesTimeout             bool

	Instance  wire.UUID        // identifies this process in gossip
	Clock     base.Clock       // measures the lease
	WallClock func() time.Time // dates the saved jobs
	Spawner   *base.Spawner
	Logger    *slog.Logger
}

// Deps is what a Witness uses of the rest of the process.
type Deps struct {
	Host       Host
	Node       Node
	Replica    Replica
	Peers      *peers.Peers
	Membership *membership.Manager
	FenceClock *leader.FenceClock
}

// Host owns the membership of this process in a cluster. A Witness never changes that itself.
//
// Identity and AddFacts do not block. The other methods are called while the Witness holds its call
// lock, so they must not wait for a call of the store.
type Host interface {
	// Identity returns the current IDs of this process.
	Identity() Identity
	// AddFacts completes f with what the process knows of its cluster, its leader and its roll call.
	AddFacts(f *witness.Facts)

	// Reconcile acts on a record that has just been read. It gives up the cluster of this process if
	// f shows that another cluster has replaced it.
	Reconcile(ctx context.Context, f witness.Facts) error
	// Inquire asks all known processes, with the servers of r and this one, whether a cluster runs.
	Inquire(r witness.Record) []rules.Statement
	// HurryRecovery makes a process without a leader probe its voters now.
	HurryRecovery(ctx context.Context) error

	// Bootstrap founds the cluster that useClaim returns. It calls useClaim just before that, on the
	// goroutine that changes the Identity.
	Bootstrap(useClaim func() witness.Claim) error
	// FindServers introduces servers of r to gossip, so that this process can join their cluster.
	FindServers(r witness.Record)
	// GiveUpUnrecorded gives up cluster, which lost its leader before the record named it.
	GiveUpUnrecorded(cluster wire.UUID) error
}

// Identity says which server of which cluster this process is.
type Identity struct {
	Server  wire.UUID
	Cluster wire.UUID // zero if the process knows no cluster
	Open    bool      // Cluster is known to have opened
}

// Node owns the goroutines and the leadership term of this process. Package node documents the
// methods.
type Node interface {
	Go(func()) bool
	Fail(error)

	Changed() <-chan struct{}
	Notify()
	Announce()

	Term() *leader.Term
	AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error)

	CheckRestoreJobs(r witness.Record) error
	RestoreJobs(ctx context.Context, term *leader.Term, r witness.Record)
	IsRestoringJobs() bool
}

// Replica reads the local Raft server, if one runs. bootstrap.LocalRaft documents the methods.
type Replica interface {
	Runs() bool
	Roles() (map[wire.UUID]planner.Suffrage, bool)
	Witnessed() bool
	View() *raftfsm.View
}

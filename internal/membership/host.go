package membership

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

// Host is the node that runs a Manager.
type Host interface {
	// Facts returns this process's current local state. It is cheap and makes no RPCs.
	Facts() Facts

	// MissingVoters returns the voters that aren't alive according to gossip. Like VoterPeers, it
	// scans the member list, so it is too slow to be part of Facts.
	MissingVoters() []gossip.Member
	// VoterPeers returns the names and addresses of all voters.
	VoterPeers() map[wire.UUID]wire.Peer
	// LatestInstances returns the last known state of each of servers, excluding this process. It
	// remembers voters for longer than gossip does.
	LatestInstances(servers []wire.UUID) []gossip.Member
	// SaidGoodbye reports whether server sent a leave notice, promising never to vote again.
	SaidGoodbye(server wire.UUID) bool

	// ConnectedTo returns the instances whose sessions are directly connected to this leader in the
	// given term.
	ConnectedTo(term *leader.Term) map[wire.UUID]bool
	// ConnectedSince returns when one of those instances last connected.
	ConnectedSince(term *leader.Term, instance wire.UUID) (since time.Time, isConnected bool)
	// Changed returns a channel that is closed on the node's next state change, such as a new
	// connection to a leader.
	Changed() <-chan struct{}

	// AskLeader makes one call to the leader, which may be this process.
	AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error)
	// Announce gossips this process's state.
	Announce()
	// RolesChanged notifies the node that a Raft configuration change was committed.
	RolesChanged()
	// PauseTerms prevents this process from starting a new leadership term until resume is called.
	PauseTerms() (resume func())
	// CloseRaftStreams closes the connections that Raft has open.
	CloseRaftStreams()
	// Record returns the witness record.
	Record() Record
}

// Record provides the witness record operations that membership changes depend on.
type Record interface {
	// NoteDescription keeps what the record must say about server, taken from that server's response
	// to a wire.CallStartRaft.
	NoteDescription(server wire.UUID, response []byte) error
	// NameServers blocks until the record lists every server in Manager.ServersToRecord.
	NameServers(ctx context.Context, term *leader.Term) error
	// CheckRelease returns the reason Release would currently fail, or nil.
	CheckRelease(term *leader.Term) error
	// Release commits the decision to continue without the witness. ctx must not be cancelled before
	// term is over.
	Release(ctx context.Context, term *leader.Term) error
}

// Facts is a snapshot of what the Host knows about this process.
type Facts struct {
	Server      wire.UUID
	Cluster     wire.UUID        // zero if the process knows no cluster
	Replica     *replica.Replica // nil while Raft isn't running here
	Leaderless  bool             // no leader is known, or it lacks the witness lease
	Unreachable bool             // other processes cannot connect to this one
	DiskErr     error            // non-nil while the local disk is hung

	WitnessFails    bool  // this process's witness calls are failing
	VerificationErr error // non-nil until we've confirmed that our witness is the cluster's
}

// roles returns the role of each server in the local Raft configuration. known is false if this
// process has no configuration.
func (f Facts) roles() (roles map[wire.UUID]planner.Suffrage, known bool) {
	if f.Replica == nil {
		return nil, false
	}
	return f.Replica.Roles()
}

// voters returns the voters in the local Raft configuration. known is false if this process has no
// configuration.
func (f Facts) voters() (voters map[wire.UUID]bool, known bool) {
	roles, known := f.roles()
	voters = make(map[wire.UUID]bool)
	for server, role := range roles {
		if role == planner.Voter {
			voters[server] = true
		}
	}
	return voters, known
}

// witnessed reports whether the local replica knows that its cluster uses a witness.
func (f Facts) witnessed() bool {
	if f.Replica == nil {
		return false
	}
	_, witnessed := f.Replica.FSM.NeedsLease()
	return witnessed
}

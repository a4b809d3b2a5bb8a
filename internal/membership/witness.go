package membership

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// The witness is an external store, such as a database, whose record identifies the current cluster
// and its servers. A leader needs a lease from it to serve requests. This file determines which
// members have a witness and which servers the record must list. It also moves leadership away from
// a process that can't write the record.

// WithoutWitness reports whether some member that may vote has no witness. It considers every
// server in the Raft configuration, even absent ones, and the live processes that could be added.
// The second result is true if the answer may be incomplete, because this process has no
// configuration or gossip doesn't know one of the servers.
func (mg *Manager) WithoutWitness() (some, unknown bool) {
	members := mg.peers.Gossip.Members()
	self := mg.host.Facts()
	some = slices.ContainsFunc(members, func(m gossip.Member) bool {
		candidate := gossip.IsLive(m) && m.MayVote && m.Cluster == self.Cluster
		return candidate && !m.Witness
	})
	roles, known := self.roles()
	for server := range roles {
		if m, listed := gossip.LatestInstance(server, members); listed {
			some = some || !m.Witness
		} else {
			unknown = unknown || server != self.Server
		}
	}
	return some, unknown || !known
}

// NoVoterHasWitness reports whether all other voters are known to have no witness.
func (mg *Manager) NoVoterHasWitness() bool {
	self := mg.host.Facts()
	voters, known := self.voters()
	members := mg.peers.Gossip.Members()
	for server := range voters {
		if m, listed := gossip.LatestInstance(server, members); server != self.Server && (!listed || m.Witness) {
			return false
		}
	}
	return known
}

// ServersToRecord returns the servers that the witness record must list: the voters, the standbys,
// and any server that is about to be added.
func (mg *Manager) ServersToRecord(term *leader.Term) ([]wire.UUID, error) {
	ts := mg.stateOf(term)
	// Read ts.changing first and the Raft configuration second. A server that is being added enters
	// the configuration before ts.changing is cleared, so in the opposite order we could miss it in
	// both places.
	ts.mu.Lock()
	changing := ts.changing
	ts.mu.Unlock()
	conf, _, err := term.Replica.Configuration()
	if err != nil {
		return nil, err
	}
	var voters, others []wire.UUID
	for _, s := range conf.Servers {
		id, err := wire.ParseUUID(string(s.ID))
		switch {
		case err != nil:
			return nil, err
		case s.Suffrage == raft.Voter:
			voters = append(voters, id)
		default:
			others = append(others, id)
		}
	}
	if !changing.IsZero() && !inConfiguration(conf, changing) {
		others = append(others, changing)
	}
	return slices.Concat(voters, others), nil
}

// ShrunkAt returns when term last demoted or removed an unresponsive voter without a replacement.
// It returns zero if the cluster has since returned to its full number of voters.
func (mg *Manager) ShrunkAt(term *leader.Term) time.Time {
	ts := mg.stateOf(term)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.shrunkAt
}

func (ts *termState) setShrunkAt(at time.Time) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.shrunkAt = at
}

// HandOverToWitness transfers leadership to a voter that can currently write to the witness. It
// does nothing if no voter can, since a transfer would disrupt the cluster for no gain, or if
// stillFails reports that this leader's own writes have recovered. ctx must be cancelled when term
// is over.
func (mg *Manager) HandOverToWitness(ctx context.Context, term *leader.Term, stillFails func() bool) {
	began := time.Now()
	successor := mg.voterWithWitness(ctx, term)
	if successor.IsZero() { // wait before the next attempt, to go easy on a struggling witness
		select {
		case <-time.After(time.Until(began.Add(base.RefreshInterval))):
		case <-ctx.Done():
		}
		return
	}
	if ctx.Err() != nil || !stillFails() {
		return
	}
	if !mg.tryBeginTransfer() {
		return
	}
	mg.cfg.Logger.Warn("this leader cannot write to a witness; it is transferring leadership; "+
		"if this persists, check this process's access to the witness", "member", mg.cfg.Name)
	mg.transferLeadership(term, successor)
}

// voterWithWitness asks the other voters to try a witness write. It returns the first that
// succeeds, or zero.
func (mg *Manager) voterWithWitness(ctx context.Context, term *leader.Term) wire.UUID {
	ctx, cancel := context.WithTimeout(ctx, base.TaskTimeout)
	defer cancel()
	var first atomic.Pointer[wire.UUID]
	mg.peers.ForEach(mg.successorCandidates(term, func(m gossip.Member) bool { return m.Witness }), func(m gossip.Member) {
		if _, err := mg.peers.Call(ctx, m.Server, wire.CallTryWitness, nil); err == nil {
			first.CompareAndSwap(nil, &m.Server)
			cancel()
		}
	})
	if server := first.Load(); server != nil {
		return *server
	}
	return wire.UUID{}
}

package state

import (
	"context"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// RaftLeader returns the leader and the term that the local Raft knows, or zeros.
func (st *Local) RaftLeader() (wire.UUID, uint64) {
	if rep := st.Replica.Load(); rep != nil && !st.DiskHangs.Load() {
		if u := rep.Leader(); !u.IsZero() {
			return u, rep.Raft.CurrentTerm()
		}
	}
	return wire.UUID{}, 0
}

// IsLeader reports whether this process leads and is ready to serve.
func (st *Local) IsLeader() bool {
	term := st.Term.Load()
	return term != nil && term.IsReady()
}

// RouteResult passes the result of an applied entry to the leadership term, if there is one.
func (st *Local) RouteResult(r *raftfsm.Result) {
	if term := st.Term.Load(); term != nil {
		term.Deliver(r)
	}
	if st.OnNotice != nil && (r.Opened || len(r.Notices) > 0) {
		st.OnNotice(r)
	}
	if r.Opened {
		st.Notify() // wakes bootstrap.Driver
	}
}

// AwaitTerm waits until this process's leadership term is ready, and returns it. It returns nil if
// this process is not the leader, or if the term or ctx ends first.
func (st *Local) AwaitTerm(ctx context.Context) *leader.Term {
	term := st.Term.Load()
	if term == nil {
		return nil
	}
	select {
	case <-term.Ready():
		return term
	case <-term.Done():
	case <-ctx.Done():
	case <-st.Ctx.Done():
	}
	return nil
}

// CampaignEarly lets this follower start an election early because the process of its leader,
// server, is gone. Otherwise followers wait for the heartbeat timeout, and the first candidate is
// often refused because the other timeouts have not expired.
//
// This is as safe as any election, since the candidate needs a majority. It could depose a live
// leader, so the leader must also have been silent.
func (st *Local) CampaignEarly(server wire.UUID) {
	rep := st.Replica.Load()
	if rep == nil || rep.Leader() != server || st.campaigning.Swap(true) {
		return
	}
	if !st.Go(func() { // ends after the wait, or with Stop
		defer st.campaigning.Store(false)
		rep.CampaignAfter(st.Ctx, server, st.Logger)
	}) {
		st.campaigning.Store(false)
	}
}

// Roles returns the role of each server in the local Raft configuration. It returns false if this
// process runs no Raft.
func (st *Local) Roles() (map[wire.UUID]planner.Suffrage, bool) {
	rep := st.Replica.Load()
	if rep == nil {
		return nil, false
	}
	return rep.Roles()
}

// VoterSet returns the voters among Roles.
func (st *Local) VoterSet() (map[wire.UUID]bool, bool) {
	roles, known := st.Roles()
	out := make(map[wire.UUID]bool)
	for u, s := range roles {
		if s == planner.Voter {
			out[u] = true
		}
	}
	return out, known
}

// Meta returns the description of this process that gossip publishes.
func (st *Local) Meta() gossip.Meta {
	leads := false
	if term := st.Term.Load(); term != nil {
		leads = term.IsReady()
	}
	roles, _ := st.Roles()
	var raftTerm uint64
	if rep := st.Replica.Load(); rep != nil {
		raftTerm = rep.Raft.CurrentTerm()
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	server := st.ident.Server
	if !st.IdentityChecked.Load() {
		server = wire.UUID{}
	}
	return gossip.Meta{
		Instance: st.Config.Instance, Server: server, Cluster: st.ident.Cluster, Name: st.Config.Name, Addr: st.Config.Addr,
		Term: raftTerm, Expect: uint8(min(st.Config.Expect, 255)), Voters: uint8(st.Config.Voters), Format: st.Config.Hooks.MaxFormat(),
		MayVote: st.Config.MayVote, Durable: st.Config.Dir != "", Open: st.ident.Open, Leader: leads,
		Voter:   roles[st.ident.Server] == planner.Voter,
		Standby: roles[st.ident.Server] == planner.Nonvoter,
		Leaving: st.Leaving.Load(), Exhausted: st.Exhausted.Load(), DiskHangs: st.DiskHangs.Load(), Started: st.Started,
		SessionTTL: st.Config.SessionTTL,
	}
}

// RunsRaft reports whether this process has a Raft replica.
func (st *Local) RunsRaft() bool { return st.Replica.Load() != nil }

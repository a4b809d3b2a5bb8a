package self

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/protocol"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

const (
	// awaitRaftTimeout is how long the first election waits for the other voters to start Raft. It is
	// longer than they normally need, but shorter than the time that a failed election would cost.
	awaitRaftTimeout = replica.SuspectAfter / 3
	// awaitRaftPause is the interval between dials while waiting for another voter to start Raft. It
	// is short because it delays the first election.
	awaitRaftPause = 5 * time.Millisecond
)

// RaftRunner starts, stops and wipes this process's replica, and publishes it through LocalRaft.
// Only some members run Raft, and the leader decides which, so replicas come and go while the
// process lives. Only the driver loop may use a RaftRunner.
//
// Invariant: a server keeps its log and votes for as long as it keeps its ID, even while its
// replica is stopped. Otherwise it could vote twice in one term, and the cluster could elect two
// leaders.
type RaftRunner struct {
	Env
	raftHost RaftHost
	identity *Identity
	raft     *LocalRaft

	replica            *replica.Replica // nil while this process runs no Raft
	memory             *replica.Memory  // in-memory Raft storage; unused with a DataDir
	wroteConfiguration bool             // we bootstrapped the replica's first Raft configuration
	ledAt              time.Time        // when the replica started or last had a leader
	startRequests      uint64           // number of requests from the leader to start Raft
	checkingRole       bool             // a CheckRole request is in flight
	roleReplies        chan RoleReply   // delivers the leader's response to CheckRole
	startFailureLog    base.LogLimiter  // rate-limits the warning that Raft failed to start
}

// NewRaftRunner returns a RaftRunner with an empty in-memory log and no replica.
func NewRaftRunner(e Env, identity *Identity, local *LocalRaft) *RaftRunner {
	return &RaftRunner{
		Env: e, raftHost: local.raftHost, identity: identity, raft: local, roleReplies: make(chan RoleReply, 1), memory: replica.NewMemory(),
	}
}

// Replica returns the running replica, or nil.
func (r *RaftRunner) Replica() *replica.Replica { return r.replica }

// SampleLeader reports whether the replica knows a leader, and remembers that for HearsLeader. A
// replica must be running.
func (r *RaftRunner) SampleLeader() bool {
	led := !r.replica.Leader().IsZero()
	if led {
		r.ledAt = time.Now()
	}
	return led
}

// HearsLeader reports whether a replica is running that has recently started or had a leader.
func (r *RaftRunner) HearsLeader() bool {
	return r.replica != nil && time.Since(r.ledAt) < membership.ReplicaIdleTimeout
}

// Resume starts a replica of cluster if the DataDir holds a log.
func (r *RaftRunner) Resume(cluster wire.UUID) error {
	if r.replica != nil || r.Config.Dir == "" || !store.HasLog(r.Config.Dir) {
		return nil
	}
	return r.Start(protocol.StartRaft{Cluster: cluster})
}

// Start starts a replica of a.Cluster, unless one is running. If a.Bootstrap is true, it writes the
// first Raft configuration from a.Voters and starts the first election early.
func (r *RaftRunner) Start(a protocol.StartRaft) error {
	if r.replica != nil {
		return nil
	}
	r.identity.setRaftCluster(a.Cluster)
	rep, err := r.openReplica(a.Bootstrap, a.Voters)
	if err != nil {
		r.identity.setRaftCluster(wire.UUID{}) // stop accepting Raft streams that no replica would read
		r.raft.fsm.Store(nil)
		return fmt.Errorf("raft did not start: %w", err)
	}
	r.replica = rep
	r.wroteConfiguration = a.Bootstrap
	r.ledAt = time.Now()
	r.Host.Notify()
	if a.Bootstrap || r.isOnlyServer(rep) {
		r.Host.Go(func() { // exits within awaitRaftTimeout plus the call's timeout
			r.awaitRaft(a.Voters)
			if err := rep.CampaignNow(); err != nil {
				r.Config.Logger.Debug("the first election waits for its timeout", "error", err)
			}
		})
	}
	return nil
}

// awaitRaft waits up to awaitRaftTimeout for the other voters to accept Raft streams.
func (r *RaftRunner) awaitRaft(voters []wire.UUID) {
	ctx, cancel := context.WithTimeout(r.Ctx, awaitRaftTimeout)
	defer cancel()
	for _, v := range voters {
		for v != r.identity.ServerID() && ctx.Err() == nil {
			addr, _ := r.Peers.AddrOf(v)
			conn, _, err := r.Peers.Dial(ctx, addr, wire.KindRaft, v)
			if err == nil {
				conn.Close()
				break
			}
			select {
			case <-time.After(awaitRaftPause):
			case <-ctx.Done():
			}
		}
	}
}

func (r *RaftRunner) isOnlyServer(rep *replica.Replica) bool {
	conf, _, err := rep.Configuration()
	return err == nil && len(conf.Servers) == 1 && string(conf.Servers[0].ID) == r.identity.ServerID().String()
}

// Stop stops the replica, if there is one, and keeps its log. It reports whether that replica's log
// held nothing but our own first configuration.
func (r *RaftRunner) Stop() (isEmpty bool, _ error) {
	rep := r.replica
	if rep == nil {
		return true, nil
	}
	err := r.stopReplica()
	last := rep.Raft.LastIndex()
	return last == 0 || last == 1 && r.wroteConfiguration, err
}

// Wipe deletes the log and the votes. The replica must have stopped.
func (r *RaftRunner) Wipe() error {
	r.memory = replica.NewMemory()
	if r.Config.Dir == "" {
		return nil
	}
	return store.Wipe(r.Config.Dir)
}

// stopReplica stops the running replica.
func (r *RaftRunner) stopReplica() error {
	rep := r.replica
	r.replica = nil
	r.raft.replica.Store(nil)
	r.identity.setRaftCluster(wire.UUID{})
	r.Host.Notify()
	// End our leadership term before shutting Raft down, because Raft never responds to a proposal it
	// receives while shutting down. Step down first, or pending entries could keep the term waiting
	// for voters that have abandoned the cluster too.
	if term := r.Host.Term(); term != nil && term.Replica == rep {
		defer r.raftHost.PauseTerms()()
		rep.Resign(term.Number)
		term.End()
	}
	err := rep.Shutdown()
	r.raft.fsm.Store(nil) // don't serve state that will no longer be updated
	return err
}

// StartFollower handles the leader's request to start a replica of cluster. own is the cluster that
// this process belongs to.
func (r *RaftRunner) StartFollower(cluster, own wire.UUID) error {
	r.startRequests++
	switch {
	case cluster.IsZero() || cluster != own:
		return fmt.Errorf("this process does not belong to cluster %s", cluster)
	case r.Membership.MayGo():
		// The leader may not know that we left, because its gossip may still show an earlier instance of
		// this server.
		return errors.New("this process has left")
	case r.replica != nil:
		return nil
	case !r.Config.MayVote:
		return errors.New("this process may not vote")
	case r.Membership.Leaving():
		return errors.New("this process is leaving")
	}
	err := r.Start(protocol.StartRaft{Cluster: cluster})
	// Skip the warning below if the node is stopping, because it has already reported why.
	if err == nil || r.Host.Failure() != nil || r.Ctx.Err() != nil {
		return err
	}
	// Rate-limit the warning, because the leader keeps repeating its request.
	if r.startFailureLog.Allow(time.Now(), err.Error()) {
		r.Config.Logger.Warn("this process cannot start Raft, so the cluster lacks a voter or a standby; the leader will retry; "+
			"if this persists, check the DataDir disk, since it is usually full or read-only", "error", err)
	}
	return err
}

// openReplica starts and publishes the local replica.
func (r *RaftRunner) openReplica(bootstrap bool, voters []wire.UUID) (*replica.Replica, error) {
	// The previous replica may have stopped while its disk was hung. Clear that state, since the new
	// replica does its own detection.
	if r.raft.diskHangs.CompareAndSwap(true, false) {
		r.raft.mute(false)
	}
	cfg := r.ReplicaConfig()
	r.raft.fsm.Store(cfg.FSM)
	rep, err := replica.Start(cfg, replica.FirstConfiguration(bootstrap, voters))
	if err != nil {
		return nil, err
	}
	r.raft.replica.Store(rep)
	if err := r.Ctx.Err(); err != nil { // Close may already have returned, so stop Raft ourselves
		return nil, errors.Join(err, rep.Shutdown())
	}
	return rep, nil
}

// ReplicaConfig returns the configuration of a new replica.
func (r *RaftRunner) ReplicaConfig() replica.Config {
	server := r.identity.ServerID()
	// Don't warn about these two errors. ErrPoisoned follows a fatal failure that was already logged,
	// and ErrReleased means that the storage was closed during an orderly shutdown.
	log := base.NewRaftLog(r.Config.Logger, replica.ErrPoisoned, replica.ErrReleased)
	fsm := raftfsm.New()
	fsm.OnRestore(func(error) { r.raftHost.FreeOldState(fsm.Size()) })
	return replica.Config{
		Server: server, Dir: r.Config.Dir, Memory: r.memory, Logger: log, FSM: fsm,
		Streams: replica.NewStreams(server, replica.Network{
			Incoming: r.raftHost.Mux().Accept(wire.KindRaft),
			CloseAll: func() { r.raftHost.Mux().CloseStreams(wire.KindRaft) },
			Dial:     r.Peers.Dial, Resolve: r.Peers.AddrOf, Changed: r.Host.Changed, Lag: &r.Peers.Lag,
			Spawner: r.Config.Spawner,
		}),
		OnResult: r.raftHost.RouteResult, OnFailure: r.Host.Fail, Hooks: r.Config.Hooks, Stopping: r.Membership.Stopping,
		OnDiskHang: r.raft.setDiskHangs, LogWrites: &r.raft.LogWrites, Lag: &r.Peers.Lag, Spawner: r.Config.Spawner,
		Throttle: r.raftHost.Throttle,
	}
}

// RoleReply is the leader's response to CheckRole.
type RoleReply struct {
	Replica       *replica.Replica // the replica that was running when we asked
	StartRequests uint64           // the leader's requests until then, to detect a stale reply
	Role          membership.RaftRole
	Err           error
}

// CheckRole asks the leader in the background whether the local replica is still needed. Without
// this check, a removed server would start elections forever. The request is only sent when this
// server is missing from the local Raft configuration, or when no leader has made contact for a
// while.
func (r *RaftRunner) CheckRole() {
	rep := r.replica
	if rep == nil || r.checkingRole || rep.Raft.State() == raft.Leader {
		return
	}
	roles, known := r.raft.Roles()
	if known && roles[r.identity.ServerID()] != 0 && time.Since(rep.Raft.LastContact()) < membership.ReplicaIdleTimeout {
		return
	}
	r.checkingRole = true
	reply := RoleReply{Replica: rep, StartRequests: r.startRequests}
	r.Host.Go(func() { // exits when the call times out
		ctx, cancel := context.WithTimeout(r.Ctx, base.CallTimeout)
		defer cancel()
		const first = false
		reply.Role, reply.Err = r.Membership.AskRole(ctx, first)
		r.roleReplies <- reply // never blocks: the capacity is 1, and only one call runs at a time
	})
}

// RoleReplies delivers the responses to CheckRole. Pass each to StopIfRemoved.
func (r *RaftRunner) RoleReplies() <-chan RoleReply { return r.roleReplies }

// StopIfRemoved stops the local replica if the leader replied that this process has no Raft role
// and none is planned. The log and recorded votes are kept, on disk or in memory. If the leader
// adds this process again, Raft resumes from them under the same server ID.
func (r *RaftRunner) StopIfRemoved(reply RoleReply) {
	r.checkingRole = false
	isRemoved := reply.Err == nil && reply.Role.Suffrage == 0 && !reply.Role.IsChanging()
	isOutdated := r.replica != reply.Replica || r.startRequests != reply.StartRequests
	if !isRemoved || isOutdated {
		return
	}
	r.Config.Logger.Debug("this process is not in the Raft group any more and takes its locks as a client", "member", r.Config.Name)
	if err := r.stopReplica(); err != nil {
		r.Host.Fail(err)
		return
	}
	r.Host.Announce()
}

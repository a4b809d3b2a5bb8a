package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Only some members run Raft, and the leader decides which. This file starts and stops the local
// replica.
//
// Invariant: a server keeps its log and votes for as long as it keeps its ID, even while its
// replica is stopped. Otherwise it could vote twice in one term, and the cluster could elect two
// leaders.

const (
	// awaitRaftTimeout is how long the first election waits for the other voters to start Raft. It is
	// longer than they normally need, but shorter than the time that a failed election would cost.
	awaitRaftTimeout = replica.SuspectAfter / 3
	// awaitRaftPause is the interval between dials while waiting for another voter to start Raft. It
	// is short because it delays the first election.
	awaitRaftPause = 5 * time.Millisecond

	// removalTimeout limits how long we wait for this process's previous server ID to be removed from
	// the Raft configuration. Other membership changes may be ahead of it.
	removalTimeout = 30 * time.Second
)

func (dr *Driver) startRaft(a protocol.StartRaft) error {
	if dr.replica != nil {
		return nil
	}
	return dr.startReplica(a)
}

// startReplica starts the local replica of a.Cluster. If a.Bootstrap is true, it writes the first
// Raft configuration from a.Voters and starts the first election early. It must run on the driver
// loop.
func (dr *Driver) startReplica(a protocol.StartRaft) error {
	dr.identity.setRaftCluster(a.Cluster)
	rep, err := dr.openReplica(a.Bootstrap, a.Voters)
	if err != nil {
		dr.identity.setRaftCluster(wire.UUID{}) // stop accepting Raft streams that no replica would read
		dr.raft.fsm.Store(nil)
		return fmt.Errorf("raft did not start: %w", err)
	}
	dr.replica = rep
	dr.wroteConfiguration = a.Bootstrap
	dr.ledAt = time.Now()
	dr.host.Notify()
	if a.Bootstrap || dr.isOnlyServer(rep) {
		dr.host.Go(func() { // exits within awaitRaftTimeout plus the call's timeout
			dr.awaitRaft(a.Voters)
			if err := rep.CampaignNow(); err != nil {
				dr.cfg.Logger.Debug("the first election waits for its timeout", "error", err)
			}
		})
	}
	return nil
}

// awaitRaft waits up to awaitRaftTimeout for the other voters to accept Raft streams.
func (dr *Driver) awaitRaft(voters []wire.UUID) {
	ctx, cancel := context.WithTimeout(dr.ctx, awaitRaftTimeout)
	defer cancel()
	for _, v := range voters {
		for v != dr.identity.ServerID() && ctx.Err() == nil {
			addr, _ := dr.peers.AddrOf(v)
			conn, _, err := dr.peers.Dial(ctx, addr, wire.KindRaft, v)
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

func (dr *Driver) isOnlyServer(rep *replica.Replica) bool {
	conf, _, err := rep.Configuration()
	return err == nil && len(conf.Servers) == 1 && string(conf.Servers[0].ID) == dr.identity.ServerID().String()
}

// stopRaft stops the local replica. Then it deletes the log if a.Wipe is set, and otherwise posts
// protocol.Stopped. It must run on the driver loop.
func (dr *Driver) stopRaft(a protocol.StopRaft) error {
	empty := true
	if rep := dr.replica; rep != nil {
		err := dr.stopReplica()
		last := rep.Raft.LastIndex()
		empty = last == 0 || last == 1 && dr.wroteConfiguration
		if err != nil {
			return err
		}
	}
	if a.Wipe {
		dr.memory = replica.NewMemory()
		if dr.cfg.Dir == "" {
			return nil
		}
		return store.Wipe(dr.cfg.Dir)
	}
	// Post from another goroutine: the driver loop must not block on its own queue.
	dr.host.Go(func() { dr.post(protocol.Stopped{Cluster: a.Cluster, Empty: empty}) })
	return nil
}

// stopReplica stops the local replica, if there is one.
func (dr *Driver) stopReplica() error {
	rep := dr.replica
	if rep == nil {
		return nil
	}
	dr.replica = nil
	dr.raft.replica.Store(nil)
	dr.identity.setRaftCluster(wire.UUID{})
	dr.host.Notify()
	// End our leadership term before shutting Raft down, because Raft never responds to a proposal it
	// receives while shutting down.
	if term := dr.host.Term(); term != nil && term.Replica == rep {
		defer dr.raftHost.PauseTerms()()
		term.End()
	}
	err := rep.Shutdown()
	dr.raft.fsm.Store(nil) // don't serve state that will no longer be updated
	return err
}

// join makes this process a member of an existing cluster. If the DataDir holds a log, Raft resumes
// with that log.
func (dr *Driver) join(a protocol.Join) error {
	if server := a.Renounced; !server.IsZero() {
		dr.host.Go(func() { // exits within removalTimeout
			ctx, cancel := context.WithTimeout(dr.ctx, removalTimeout)
			defer cancel()
			if err := dr.membership.RequestLeave(ctx, server); err != nil {
				dr.cfg.Logger.Debug("an earlier instance of this process is still in the Raft configuration", "server", server, "error", err)
			}
		})
	}
	if dr.replica != nil || dr.cfg.Dir == "" || !store.HasLog(dr.cfg.Dir) {
		return nil
	}
	return dr.startReplica(protocol.StartRaft{Cluster: a.Cluster})
}

// HandleStartRaft handles the leader's request to start a replica of cluster. It blocks until the
// driver loop has done so or ctx is done.
func (dr *Driver) HandleStartRaft(ctx context.Context, cluster wire.UUID) error {
	return dr.onLoop(ctx, func() error { return dr.startFollower(cluster) })
}

// startFollower starts a replica that follows the leader of this process's cluster.
func (dr *Driver) startFollower(cluster wire.UUID) error {
	dr.startRequests++
	switch {
	case cluster.IsZero() || cluster != dr.machine.Cluster():
		return fmt.Errorf("this process does not belong to cluster %s", cluster)
	case dr.membership.MayGo():
		// The leader may not know that we left, because its gossip may still show an earlier instance of
		// this server.
		return errors.New("this process has left")
	case dr.replica != nil:
		return nil
	case !dr.cfg.MayVote:
		return errors.New("this process may not vote")
	case dr.membership.Leaving():
		return errors.New("this process is leaving")
	}
	err := dr.startReplica(protocol.StartRaft{Cluster: cluster})
	// Skip the warning below if the node is stopping, because it has already reported why.
	if err == nil || dr.host.Failure() != nil || dr.ctx.Err() != nil {
		return err
	}
	// Rate-limit the warning, because the leader keeps repeating its request.
	if dr.startFailureLog.Allow(time.Now(), err.Error()) {
		dr.cfg.Logger.Warn("this process cannot start Raft, so the cluster lacks a voter or a standby; the leader will retry; "+
			"if this persists, check the DataDir disk, since it is usually full or read-only", "error", err)
	}
	return err
}

// openReplica starts and publishes the local replica. It runs on the driver loop.
func (dr *Driver) openReplica(bootstrap bool, voters []wire.UUID) (*replica.Replica, error) {
	// The previous replica may have stopped while its disk was hung. Clear that state, since the new
	// replica does its own detection.
	if dr.raft.diskHangs.CompareAndSwap(true, false) {
		dr.raft.mute(false)
	}
	cfg := dr.replicaConfig(dr.memory)
	dr.raft.fsm.Store(cfg.FSM)
	rep, err := replica.Start(cfg, replica.FirstConfiguration(bootstrap, voters))
	if err != nil {
		return nil, err
	}
	dr.raft.replica.Store(rep)
	if err := dr.ctx.Err(); err != nil { // Close may already have returned, so stop Raft ourselves
		return nil, errors.Join(err, rep.Shutdown())
	}
	return rep, nil
}

// replicaConfig returns the configuration of a new replica. The replica only uses the given
// in-memory storage if there is no DataDir.
func (dr *Driver) replicaConfig(memory *replica.Memory) replica.Config {
	server := dr.identity.ServerID()
	// Don't warn about these two errors. ErrPoisoned follows a fatal failure that was already logged,
	// and ErrReleased means that the storage was closed during an orderly shutdown.
	log := base.NewRaftLog(dr.cfg.Logger, replica.ErrPoisoned, replica.ErrReleased)
	fsm := raftfsm.New()
	fsm.OnRestore(func(error) { dr.raftHost.FreeOldState(fsm.Size()) })
	return replica.Config{
		Server: server, Dir: dr.cfg.Dir, Memory: memory, Logger: log, FSM: fsm,
		Streams: replica.NewStreams(server, replica.Network{
			Incoming: dr.raftHost.Mux().Accept(wire.KindRaft),
			CloseAll: func() { dr.raftHost.Mux().CloseStreams(wire.KindRaft) },
			Dial:     dr.peers.Dial, Resolve: dr.peers.AddrOf, Changed: dr.host.Changed, Lag: &dr.peers.Lag,
			Spawner: dr.cfg.Spawner,
		}),
		OnResult: dr.raftHost.RouteResult, OnFailure: dr.host.Fail, Hooks: dr.cfg.Hooks, Stopping: dr.membership.Stopping,
		OnDiskHang: dr.raft.setDiskHangs, LogWrites: &dr.raft.LogWrites, Lag: &dr.peers.Lag, Spawner: dr.cfg.Spawner,
		Throttle: dr.raftHost.Throttle,
	}
}

// roleReply is the leader's response to checkRole.
type roleReply struct {
	replica       *replica.Replica // the replica that was running when we asked
	startRequests uint64           // Driver.startRequests when we asked, to detect a stale reply
	role          membership.RaftRole
	err           error
}

// checkRole asks the leader in the background whether the local replica is still needed. Without
// this check, a removed server would start elections forever. The request is only sent when this
// server is missing from the local Raft configuration, or when no leader has made contact for a
// while.
func (dr *Driver) checkRole() {
	rep := dr.replica
	if rep == nil || dr.checkingRole || rep.Raft.State() == raft.Leader {
		return
	}
	roles, known := dr.raft.Roles()
	if known && roles[dr.identity.ServerID()] != 0 && time.Since(rep.Raft.LastContact()) < membership.ReplicaIdleTimeout {
		return
	}
	dr.checkingRole = true
	d := roleReply{replica: rep, startRequests: dr.startRequests}
	dr.host.Go(func() { // exits when the call times out
		ctx, cancel := context.WithTimeout(dr.ctx, base.CallTimeout)
		defer cancel()
		const first = false
		d.role, d.err = dr.membership.AskRole(ctx, first)
		dr.roleReplies <- d // never blocks: the capacity is 1, and only one call runs at a time
	})
}

// stopIfRemoved stops the local replica if the leader replied that this process has no Raft role
// and none is planned. The log and recorded votes are kept, on disk or in memory. If the leader
// adds this process again, Raft resumes from them under the same server ID.
func (dr *Driver) stopIfRemoved(d roleReply) {
	dr.checkingRole = false
	isRemoved := d.err == nil && d.role.Suffrage == 0 && !d.role.IsChanging()
	isOutdated := dr.replica != d.replica || dr.startRequests != d.startRequests
	if !isRemoved || isOutdated {
		return
	}
	dr.cfg.Logger.Debug("this process is not in the Raft group any more and takes its locks as a client", "member", dr.cfg.Name)
	if err := dr.stopReplica(); err != nil {
		dr.host.Fail(err)
		return
	}
	dr.host.Announce()
}

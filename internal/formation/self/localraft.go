package self

import (
	"fmt"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// LocalRaft gives other goroutines access to this process's replica. Only the RaftRunner starts
// and stops replicas.
type LocalRaft struct {
	Env
	raftHost RaftHost

	LogWrites metrics.Timer // cumulative over all of this process's replicas

	// replica and fsm are nil while this process isn't running Raft.
	replica   atomic.Pointer[replica.Replica]
	fsm       atomic.Pointer[raftfsm.FSM] // set before the replica opens its first stream
	diskHangs atomic.Bool                 // if set, Raft's state may be stale
}

// NewLocalRaft returns a LocalRaft that has no replica yet.
func NewLocalRaft(e Env, raftHost RaftHost) *LocalRaft { return &LocalRaft{Env: e, raftHost: raftHost} }

// Replica returns the local replica, or nil while this process runs no Raft.
func (r *LocalRaft) Replica() *replica.Replica { return r.replica.Load() }

// Runs reports whether this process has a replica.
func (r *LocalRaft) Runs() bool { return r.replica.Load() != nil }

// Locks estimates the memory used by the locks in the local replica.
func (r *LocalRaft) Locks() hostmemory.Locks {
	if rep := r.replica.Load(); rep != nil {
		return rep.Locks(r.Config.Name)
	}
	return hostmemory.Locks{Restoring: r.fsm.Load() != nil} // still loading its last snapshot
}

// Close stops the local replica for good. The driver loop must have stopped.
func (r *LocalRaft) Close() error {
	rep := r.replica.Load()
	if rep == nil {
		return nil
	}
	defer r.replica.Store(nil)
	return rep.Shutdown()
}

// Leader returns the leader and term according to the local Raft, or zeros if there is no leader.
func (r *LocalRaft) Leader() (wire.UUID, uint64) {
	if rep := r.replica.Load(); rep != nil && !r.diskHangs.Load() {
		if u := rep.Leader(); !u.IsZero() {
			return u, rep.Raft.CurrentTerm()
		}
	}
	return wire.UUID{}, 0
}

// Roles returns the role of each server in the local Raft configuration. It returns false if this
// process runs no Raft.
func (r *LocalRaft) Roles() (map[wire.UUID]planner.Suffrage, bool) {
	rep := r.replica.Load()
	if rep == nil {
		return nil, false
	}
	return rep.Roles()
}

// VoterSet returns the voters in the local Raft configuration. It returns false if this process
// runs no Raft.
func (r *LocalRaft) VoterSet() (map[wire.UUID]bool, bool) {
	roles, known := r.Roles()
	out := make(map[wire.UUID]bool)
	for u, role := range roles {
		if role == planner.Voter {
			out[u] = true
		}
	}
	return out, known
}

// View returns the state of the local replica, or nil while this process runs no Raft.
func (r *LocalRaft) View() *raftfsm.View {
	if fsm := r.fsm.Load(); fsm != nil {
		return fsm.View()
	}
	return nil
}

// Witnessed reports whether the local replica has applied the entry that enables the witness.
func (r *LocalRaft) Witnessed() bool {
	fsm := r.fsm.Load()
	if fsm == nil {
		return false
	}
	_, witnessed := fsm.NeedsLease()
	return witnessed
}

// CampaignEarly tells the local replica that the given server's process is gone. If that server was
// the leader, the voters can start an election without waiting for a timeout.
func (r *LocalRaft) CampaignEarly(server wire.UUID) {
	if rep := r.replica.Load(); rep != nil {
		rep.SuspectGone(server)
	}
}

// DiskHangs reports whether one of the local replica's writes is taking too long.
func (r *LocalRaft) DiskHangs() bool { return r.diskHangs.Load() }

// setDiskHangs mutes Raft's traffic while the disk is hung, so that the other voters elect a
// leader. If this process is the leader, it steps down.
func (r *LocalRaft) setDiskHangs(on bool) {
	r.diskHangs.Store(on)
	r.mute(on)
	if on {
		r.Config.Logger.Warn(fmt.Sprintf("disk does not respond: this process cannot vote or lead until the disk recovers, and will stop after %v; "+
			"check the DataDir disk", replica.DefaultPoisonAfter),
			"reason", "a write to "+r.Config.Dir+" takes too long")
		if term := r.Host.Term(); term != nil {
			term.EndAsync()
		}
	} else {
		r.Config.Logger.Info("disk responds again")
	}
	r.Host.Notify()
}

// mute stops or resumes Raft's traffic. A process that has failed or sent its leave notice stays
// muted.
func (r *LocalRaft) mute(on bool) { r.raftHost.Mux().Mute(wire.KindRaft, on) }

// MuteForever permanently stops Raft's traffic. A leader also steps down, because its pending
// entries can no longer commit. They would hold up the end of its term, and with it the shutdown,
// until it noticed that the voters are unresponsive.
func (r *LocalRaft) MuteForever() {
	r.raftHost.Mux().MuteForever(wire.KindRaft)
	if rep := r.replica.Load(); rep != nil {
		rep.Resign(rep.Raft.CurrentTerm())
	}
}

package replica

import (
	"context"
	"time"

	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// A follower learns that an entry is committed up to half a second after the leader has told the
// caller. If the cluster fails in between, the follower's state lacks a lock that its log has. A
// replica therefore keeps its unapplied entries when it shuts down.

const (
	// maxUnapplied bounds how many entries are kept. A follower that is further behind is catching up,
	// and its copy is out of date anyway.
	maxUnapplied = 1024
	// unappliedTimeout keeps a hanging disk from delaying the shutdown.
	unappliedTimeout = 100 * time.Millisecond
)

// keepUnapplied saves the entries that the state machine hasn't applied. It must be called before
// the store is released.
func (r *Replica) keepUnapplied() {
	applied, last := r.FSM.View().Index(), r.Raft.LastIndex()
	read := make(chan []*raft.Log, 1)
	r.cfg.Spawner.Go(func() { // exits at the latest when the store is released
		var entries []*raft.Log
		for index := applied + 1; index <= min(last, applied+maxUnapplied); index++ {
			entry := new(raft.Log)
			if r.parallel.GetLog(index, entry) != nil {
				break
			}
			entries = append(entries, entry)
		}
		read <- entries
	})
	select {
	case r.unapplied = <-read:
	case <-time.After(unappliedTimeout):
	}
}

// LastState blocks until the replica has been shut down or ctx is done. It returns the state as it
// would be if the whole log were committed, and when the replica last was in contact with a leader,
// or led. That time is zero if the log was only loaded from disk.
func (r *Replica) LastState(ctx context.Context) (_ *raftfsm.View, asOf time.Time, _ error) {
	select {
	case <-r.drained:
		return r.FSM.Preview(r.unapplied), r.Raft.LastContact(), nil
	case <-ctx.Done():
		return nil, time.Time{}, ctx.Err()
	}
}

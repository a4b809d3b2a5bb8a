package witnessio

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// After a crash, the next cluster must wait until the lease and the locks of the old one have
// expired. An orderly stop can spare it that wait.
//
// This file has what the last processes of a cluster write, so that the next cluster waits less.

// lastAttempts allows all servers to write at once, because each round has one winner.
const lastAttempts = witness.MaxServers

// EndCleanly asks the leader to end the cluster, because no process stays that may vote. It blocks
// for at most base.CallTimeout. Without a clean end, the next start is a takeover.
func (w *Witness) EndCleanly(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, base.CallTimeout)
	defer cancel()
	for round := 0; ; round++ {
		was := w.peers.LeaderState()
		view := w.raft.View()
		if view == nil {
			return
		}
		c := clusterOf(view)
		leaderRecordsIt := c.Ended && w.node.Term() == nil
		hasNews := c.MayEndCleanly() || c.MayRecordStop()
		if !hasNews || leaderRecordsIt {
			return
		}
		if _, err := w.node.AskLeader(ctx, wire.CallEnd, nil); err == nil {
			return
		}
		if err := w.peers.WaitRetry(ctx, was, peers.RetryPause(round)); err != nil {
			return // ctx has ended, or the node
		}
	}
}

// endingCluster is clusterOf with HoldsLocks. A grant that has outlived its session is detached,
// and ends with its cluster.
func endingCluster(view *raftfsm.View) witness.Cluster {
	c := clusterOf(view)
	view.EachHolder("", true, func(g raftfsm.GrantInfo) bool {
		c.HoldsLocks = g.Session != 0
		return !c.HoldsLocks
	})
	return c
}

// cleanEnd is an end that this process has committed, and that may go into the record.
type cleanEnd struct {
	cluster witness.Cluster
	jobs    []byte
}

// AnswerEnd answers wire.CallEnd. It ends the cluster if this process leaves too and no process
// holds a lock, and then records the end. A durable cluster only records that it stops.
func (w *Witness) AnswerEnd(ctx context.Context, term *leader.Term) error {
	if err := term.Barrier(ctx); err != nil {
		return err
	}
	if !w.IsConfigured() || !w.membership.Leaving() {
		return nil
	}
	switch c := endingCluster(term.View()); {
	case c.MayRecordStop():
		return w.withCallLock(ctx, func() error { return w.beat(ctx, term) })
	case !c.MayEndCleanly() || c.HoldsLocks:
		return nil
	case w.node.IsRestoringJobs(): // the end would replace the saved jobs with a part of them
		return nil
	}
	if _, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number}); err != nil {
		return err
	}
	saved, lost := jobs.Save(term.View(), w.cfg.WallClock())
	lost.Log(w.cfg.Logger, jobs.RecordFull)
	w.cleanEnd.Store(&cleanEnd{cluster: endingCluster(term.View()), jobs: saved})
	return w.withCallLock(ctx, func() error { return w.recordEnd(ctx) })
}

// recordEnd writes the clean end, if there is one that the record can take.
func (w *Witness) recordEnd(ctx context.Context) error {
	end := w.cleanEnd.Load()
	if end == nil || w.LastSeen().HasEnded() {
		return nil
	}
	err := w.update(ctx, lastAttempts, func(was witness.Seen) (write, error) {
		r := end.cluster.EndRecord(was.Record, w.settings())
		r.Jobs, r.UnsavedJobs = end.jobs, false
		return writeOf(witness.Ending, end.cluster, r), nil
	})
	if err != nil && !errors.Is(err, errOtherCluster) {
		return fmt.Errorf("the end of the cluster is not recorded: %w", err)
	}
	return nil
}

// WriteLast is the last write of a process that leaves without a removal, so that a takeover need
// not wait for its lease. It records the clean end, or else its marks. It waits for a slow witness
// until ctx ends, and at least for the time least. An error of the store ends it at once.
func (w *Witness) WriteLast(ctx context.Context, least time.Duration) {
	if !w.IsConfigured() || w.cfg.HasDataDir {
		return
	}
	if !w.raft.Witnessed() && !w.Facts().MayBeNamed() {
		return
	}
	brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), least)
	defer cancel()
	err := w.writeLastBy(ctx)
	if err != nil && ctx.Err() != nil {
		err = w.writeLastBy(brief)
	}
	if err != nil {
		w.cfg.Logger.Debug("the witness does not know that this server has left, so a takeover waits for its lease", "error", err)
	}
}

func (w *Witness) writeLastBy(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return w.withCallLock(ctx, func() error {
		w.beatLast(ctx)
		w.Lease.Close()
		for {
			err := w.recordEnd(ctx)
			if err == nil {
				err = w.markAsLeft(ctx)
			}
			isSlow := err != nil && len(w.runningCalls()) > 0
			if !isSlow || base.Sleep(ctx, base.PollInterval, nil) != nil {
				return err
			}
		}
	})
}

// beatLast drops the servers from the record that this leader has just removed. It waits only
// briefly, because the other voters may have gone.
func (w *Witness) beatLast(ctx context.Context) {
	if term := w.node.Term(); term != nil && term.IsReady() && w.cleanEnd.Load() == nil {
		ctx, cancel := context.WithTimeout(ctx, base.ProbeTimeout)
		defer cancel()
		_ = w.beat(ctx, term) // the mark helps without it
	}
}

// markAsLeft marks this server, and those whose end this process knows. The lease must be closed.
func (w *Witness) markAsLeft(ctx context.Context) error {
	if end := w.cleanEnd.Load(); end != nil && w.LastSeen().HasEnded() {
		return nil
	}
	w.distrustSeen() // the last read may not name this server yet
	return w.update(ctx, lastAttempts, func(was witness.Seen) (write, error) {
		return write{Change: was.MarkAsLeft(w.Facts().GoneAfterLeaving()...)}, nil
	})
}

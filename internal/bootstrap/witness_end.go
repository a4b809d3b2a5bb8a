package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file has what the last processes of a cluster write, so that the next cluster waits less.

// EndCleanly asks the leader to end the cluster, because no process stays that may vote. It blocks
// for at most base.CallTimeout. Without a clean end, the next start is a takeover.
func (w *Witness) EndCleanly(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, base.CallTimeout)
	defer cancel()
	for round := 0; ; round++ {
		was, fsm := w.peers.LeaderState(), w.raft.fsm.Load()
		if fsm == nil {
			return
		}
		c := clusterOf(fsm.View())
		leaderRecordsIt := c.Ended && w.host.Term() == nil
		hasNews := c.MayEndCleanly() || c.MayRecordStop()
		if !hasNews || leaderRecordsIt {
			return
		}
		if _, err := w.host.AskLeader(ctx, wire.CallEnd, nil); err == nil {
			return
		}
		if err := w.peers.WaitRetry(ctx, was, peers.RetryPause(round)); err != nil {
			return // ctx has ended, or the node
		}
	}
}

// endingCluster is clusterOf without the records of jobs. They are locks, but no process relies on
// them to be alone, because a job runs only under its own key.
func endingCluster(view *raftfsm.View) witness.Cluster {
	c := clusterOf(view)
	c.Holders = jobs.Counters(view).Holders
	return c
}

// AnswerEnd answers wire.CallEnd. It ends the cluster if this process leaves too and no process
// holds a lock, and then records the end. A durable cluster only records that it stops.
func (w *Witness) AnswerEnd(ctx context.Context, term *leader.Term) error {
	if err := term.Barrier(ctx); err != nil {
		return err
	}
	if !w.isConfigured() || !w.membership.Leaving() {
		return nil
	}
	switch c := endingCluster(term.View()); {
	case c.MayRecordStop():
		return w.inTurn(ctx, func() error { return w.beat(ctx, term) })
	case !c.MayEndCleanly() || c.MayHoldLocks():
		return nil
	}
	if _, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number}); err != nil {
		return err
	}
	c := endingCluster(term.View())
	saved, lost := jobs.Save(term.View(), w.cfg.Hooks.Now())
	lost.Log(w.cfg.Logger, "the record of the witness is full")
	err := w.inTurn(ctx, func() error {
		return w.update(ctx, beatAttempts, func(was witness.Seen) (write, error) {
			r := c.EndRecord(was.Record, w.settings())
			r.Jobs, r.UnsavedJobs = saved, false
			return writeOf(witness.Ending, c, r), nil
		})
	})
	if err != nil && !errors.Is(err, errOtherCluster) {
		return fmt.Errorf("the end of the cluster is not recorded: %w", err)
	}
	return nil
}

// MarkAsLeft tells the record that this server will never lead again. A server does that if it
// leaves without a removal, so that a takeover need not wait for its lease.
func (w *Witness) MarkAsLeft(ctx context.Context) {
	f, _ := w.gatherOwn()
	if !w.isConfigured() || !w.raft.Witnessed() || f.Settings.HasDataDir {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, membership.GoodbyeTimeout)
	defer cancel()
	err := w.inTurn(ctx, func() error {
		if w.lastSeen().HasEnded() {
			return nil
		}
		if term := w.host.Term(); term != nil && term.IsReady() {
			_ = w.beat(ctx, term) // it drops the servers that were just removed; the mark helps without that
		}
		w.Lease.Close()
		w.distrustSeen()
		// All servers may do this at once, and each round has one winner.
		return w.update(ctx, witness.MaxServers, func(was witness.Seen) (write, error) {
			return write{Change: was.MarkAsLeft(f.Settings.Server.ID)}, nil
		})
	})
	if err != nil {
		w.cfg.Logger.Debug("the witness does not know that this server has left, so a takeover waits for its lease", "error", err)
	}
}

package witnessio

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/raftfsm"
)

// A rolling update can add a witness to a running cluster, or remove it. The record and the Raft
// log cannot change atomically, so the order of the two writes is what keeps that safe.
//
// This file commits whether a cluster uses its witness. witness/adding.go decides.

// addIfReady is the round of a leader whose cluster does not use the witness yet.
func (w *Witness) addIfReady(ctx context.Context, term *leader.Term, clashLog *base.Repeats) (added bool, err error) {
	if err := w.readAndReconcile(ctx); err != nil {
		return false, err
	}
	c := clusterOf(term.View())
	seen := w.LastSeen()
	if c.Clashes(seen) && !seen.HasEnded() && !c.InGracePeriod {
		if clashLog.Due(time.Now()) {
			w.cfg.Logger.Warn("another cluster uses the record of the witness, so this one goes on without it; give each service its own Group, "+
				"and do not delete the record, which the other cluster needs",
				"reason", advice.RecordedCluster(seen.Record))
		}
	}
	someLack, someUnknown := w.membership.WithoutWitness()
	if !c.ReadyToAdd(!someLack && !someUnknown) {
		return false, nil
	}
	err = w.add(ctx, term, seen)
	return err == nil, err
}

// warnOfUnusedAfter is much longer than a cluster needs to add a witness that all its members have.
const warnOfUnusedAfter = 10 * time.Second

// unusedLog limits the warnings of warnIfUnused.
type unusedLog struct {
	since   time.Time // zero while the witness is in use
	repeats base.Repeats
}

// warnIfUnused warns if the cluster of this process has been running without the witness.
func (w *Witness) warnIfUnused() {
	f := w.Facts()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !f.RunsWithout() {
		w.unused.since = time.Time{}
		return
	}
	w.unused.since = cmp.Or(w.unused.since, f.Now)
	if f.Now.Sub(w.unused.since) < warnOfUnusedAfter {
		return
	}
	if w.unused.repeats.Due(f.Now) {
		w.cfg.Logger.Warn("this cluster runs without its witness, so a lost majority may need an operator; set Witness or NoVote on every process")
	}
}

// add commits the witness in a cluster that has begun without it. It replaces only seen.
func (w *Witness) add(ctx context.Context, term *leader.Term, seen witness.Seen) error {
	c := clusterOf(term.View())
	began := w.cfg.Clock.Now()
	adding := c.Adding(seen)
	switch adding {
	case witness.AwaitOtherCluster:
		return errOtherCluster
	case witness.JoinOtherCluster:
		return errors.Join(errOtherCluster, SetWitness(ctx, term, true))
	case witness.WriteBlank:
		if err := w.replace(ctx, seen, writeOf(witness.Reserving, c, c.Blank(seen.Record, w.settings()))); err != nil {
			return err
		}
	}
	if err := term.RaiseFences(ctx, seen.Ceiling); err != nil {
		return err
	}
	if adding == witness.WriteBlank {
		ttl, _ := term.Replica.FSM.SessionTTL()
		w.Lease.Extend(began, clusterOf(term.View()).Provisional(w.cfg.WitnessTimeout, ttl))
	}
	if err := SetWitness(ctx, term, true); err != nil {
		return err
	}
	w.cfg.Logger.Info("this cluster uses its witness from now on")
	return nil
}

// SetWitness commits whether the leader needs a lease.
func SetWitness(ctx context.Context, term *leader.Term, on bool) error {
	term.RaiseFormat(raftfsm.WitnessVersion)
	_, err := term.Propose(ctx, raftfsm.SetWitness{Term: term.Number, On: on})
	return err
}

// PrepareFirstGrant carries out p. judged is the record from which p has followed.
func (w *Witness) PrepareFirstGrant(ctx context.Context, term *leader.Term, p rules.Preparation, judged witness.Seen) error {
	if p == rules.NoPreparation {
		return nil
	}
	return w.withCallLock(ctx, func() error {
		if p == rules.AddWitness {
			// If the record has changed, the next check judges that.
			if err := w.readAndReconcile(ctx); err != nil {
				return err
			}
			if err := w.add(ctx, term, judged); err != nil {
				return err
			}
		}
		return w.coverFences(ctx, term)
	})
}

// coverFences raises the fences of a new cluster above those of all earlier clusters, restores
// their jobs, and beats.
func (w *Witness) coverFences(ctx context.Context, term *leader.Term) error {
	if !w.beats.isAboutToGrant(term.Leadership()) {
		if err := term.RaiseFences(ctx, w.LastSeen().Ceiling); err != nil {
			return err
		}
		seen := w.LastSeen()
		if err := w.node.CheckRestoreJobs(seen.Record); err != nil {
			return err
		}
		w.node.RestoreJobs(ctx, term, seen.Record)
		w.beats.setAboutToGrant(term.Leadership())
	}
	if err := w.beat(ctx, term); err != nil {
		return err
	}
	return w.node.CheckRestoreJobs(w.LastSeen().Record) // Leave may have cancelled the requests since
}

// CheckRelease returns why Release would fail now, or nil.
func (w *Witness) CheckRelease(term *leader.Term) error {
	switch {
	case w.hasOldMember(): // as a deposed leader it would beat in the released record
		return errors.New("a member with a witness runs an earlier release")
	case !clusterOf(term.View()).MayRelease(w.fenceClock.Now()):
		return errors.New("the fencing tokens are ahead of the clock, which is normal for up to WitnessTimeout after a takeover")
	}
	return w.Failure()
}

// Release lets the cluster of term go on without the witness, so that processes without one may
// vote. ctx must last as long as term, because no beat may come between the swap and the commit.
func (w *Witness) Release(ctx context.Context, term *leader.Term) error {
	if err := w.CheckRelease(term); err != nil {
		return err
	}
	return w.withCallLock(ctx, func() error {
		err := w.update(ctx, beatAttempts, func(was witness.Seen) (write, error) {
			c, err := confirmedCluster(ctx, term)
			return writeOf(witness.Releasing, c, c.Released(was.Record, w.settings())), err
		})
		if err != nil {
			return err
		}
		if err := SetWitness(ctx, term, false); err != nil {
			return err
		}
		w.cfg.Logger.Warn("only a process without a Config.Witness can replace a voter, so this cluster no longer uses the witness; " +
			"unless you are removing the witness, set Witness or NoVote on every process")
		return nil
	})
}

// handOverPause separates the attempts of leadWithoutWitness. It is short, because the cluster
// grants nothing meanwhile.
const handOverPause = 250 * time.Millisecond

// leadWithoutWitness finds a way out if the cluster needs a lease that this process cannot get.
func (w *Witness) leadWithoutWitness(ctx context.Context, term *leader.Term) {
	for term.View().Witnessed() {
		if clusterOf(term.View()).MayRemove(w.membership.NoVoterHasWitness()) {
			if err := SetWitness(ctx, term, false); err == nil {
				w.cfg.Logger.Warn("no voter has a Config.Witness, so this cluster no longer uses one; " +
					"set it again on all processes, or delete its record if you have removed the witness on purpose")
				term.CheckLease()
			}
			return
		}
		w.membership.HandOverToWitness(ctx, term, func() bool { return true })
		if base.Sleep(ctx, handOverPause, nil) != nil {
			return
		}
	}
}

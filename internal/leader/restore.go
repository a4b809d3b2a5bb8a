package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// reportSlack is added to the time of a lock that a survivor reports. Each survivor measures that
	// time separately, and without slack, every report that is a millisecond longer would be news.
	reportSlack = time.Second
	// reportTimeout is how long the grace period waits for the next part of a survivor's report.
	reportTimeout = base.TaskTimeout
	// maxRestoring is how many locks are proposed without waiting for a commit.
	maxRestoring = 16 * wire.MaxRestored
)

// Restore commits stand-ins for the locks that the witness has of an earlier cluster. It does
// nothing if the grace period is over.
func (t *Term) Restore(ctx context.Context, locks []wire.Restored) error {
	return t.restore(ctx, locks, 0)
}

// ReportLocks is like Restore, for one part of a survivor's report. The grace period waits for the
// rest.
func (t *Term) ReportLocks(ctx context.Context, call wire.LockReport) error {
	t.restorer.noteReport(call.Report, true)
	defer t.restorer.noteReport(call.Report, call.HasMore)
	if call.IsFinal && !t.View().IsNew() { // that cluster has run beside this one
		return t.commitLocks(ctx, call.Locks, func(some []wire.Restored) raftfsm.Command { return raftfsm.Merge{Locks: some} })
	}
	return t.restore(ctx, call.Locks, reportSlack)
}

// AwaitsReports reports whether a survivor is in the middle of a report.
func (t *Term) AwaitsReports() bool { return t.restorer.awaitsReports() }

// ForgetRestored frees what the term remembers of the restored locks. Call it when the grace period
// is over.
func (t *Term) ForgetRestored() { t.restorer.forget() }

func (t *Term) restore(ctx context.Context, locks []wire.Restored, slack time.Duration) error {
	return t.restorer.restore(ctx, locks, slack, func(news []wire.Restored) error {
		return t.commitLocks(ctx, news, func(some []wire.Restored) raftfsm.Command { return raftfsm.Restore{Locks: some} })
	})
}

// commitLocks commits the given locks in as many commands as they need.
func (t *Term) commitLocks(ctx context.Context, locks []wire.Restored, command func([]wire.Restored) raftfsm.Command) error {
	t.keepValuesIfPossible(locks)
	for many := range slices.Chunk(locks, maxRestoring) {
		var items []item
		for some := range slices.Chunk(many, wire.MaxRestored) {
			size := wire.NewWriter()
			wire.EncodeRestored(size, some)
			items = append(items, item{cmd: command(some), size: wire.Cost{Ops: len(some), Bytes: size.Len()}, done: func(raftfsm.Reply, error) {}})
		}
		// Commands are committed in order, and none after one has failed, so we only wait for the last.
		for _, it := range items[:len(items)-1] {
			t.batch.add(it)
		}
		if _, err := t.propose(ctx, items[len(items)-1]); err != nil {
			return err
		}
	}
	return nil
}

// keepValuesIfPossible raises the log format if any of locks has a value. If a member couldn't
// follow, it drops the values instead, because the locks matter more.
func (t *Term) keepValuesIfPossible(locks []wire.Restored) {
	hasValue := func(l wire.Restored) bool { return len(l.Value) > 0 }
	if !slices.ContainsFunc(locks, hasValue) || t.TryFormat(raftfsm.ValueVersion) {
		return
	}
	t.cfg.Logger.Warn("detached locks are restored without their values, because a process may run a release that cannot read those; " +
		"finish the rolling update")
	for i := range locks {
		locks[i].Value = nil
	}
}

// A restorer keeps a lock from being restored twice. During a new cluster's grace period, several
// sources may report the same lock: the witness, its holder, and each survivor that has a copy of
// the old log. They don't know of each other, so a report can arrive after the holder has unlocked
// the stand-in. The restorer therefore remembers what the term has restored, and drops a report
// that says nothing new. If the leader changes meanwhile, the lock may come back, which only delays
// the next holder.
//
// It is safe for concurrent use, and doesn't need Term.mu.
type restorer struct {
	fsm *raftfsm.FSM

	// turn is a mutex that guards until. It is held until a Restore has been applied, so that the
	// state shows all locks in the map.
	turn  base.Semaphore
	until map[uint64]time.Time // when the keys were to become free, by original token

	mu      sync.Mutex           // guards reports
	reports map[uint64]time.Time // when the latest part of each unfinished report was handled
}

func newRestorer(fsm *raftfsm.FSM) restorer {
	return restorer{fsm: fsm, turn: make(base.Semaphore, 1), until: map[uint64]time.Time{}, reports: map[uint64]time.Time{}}
}

// restore calls commit with those of the locks that are news, unless the grace period is over.
// commit must only succeed once they are applied.
func (r *restorer) restore(ctx context.Context, locks []wire.Restored, slack time.Duration, commit func([]wire.Restored) error) error {
	if err := r.turn.Acquire(ctx); err != nil {
		return err
	}
	defer r.turn.Release()
	view := r.fsm.View()
	if !view.Open() {
		return errors.New("the cluster has not formed yet")
	}
	if !view.InGracePeriod() {
		return nil
	}
	now := time.Now()
	news := r.newsAmong(locks, view, now, slack)
	if err := commit(news); err != nil {
		return err
	}
	for _, l := range news {
		r.until[l.Fence] = now.Add(ms(l.Lasts()))
	}
	return nil
}

// newsAmong returns the locks that still have to be restored, with slack added.
func (r *restorer) newsAmong(locks []wire.Restored, view *raftfsm.View, now time.Time, slack time.Duration) (news []wire.Restored) {
	for _, l := range locks {
		until := r.until[l.Fence]
		isCovered := !until.Before(now.Add(ms(l.Lasts())))
		wasUnlocked := now.Before(until) && !view.HasStandIn(l.Fence)
		if !isCovered && !wasUnlocked {
			l.Left += slack.Milliseconds()
			news = append(news, l)
		}
	}
	return news
}

// noteReport records whether more parts of a survivor's report are to come.
func (r *restorer) noteReport(report uint64, isUnfinished bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.reports, report)
	if isUnfinished {
		r.reports[report] = time.Now()
	}
}

func (r *restorer) awaitsReports() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.reports, func(_ uint64, last time.Time) bool { return time.Since(last) > reportTimeout })
	return len(r.reports) > 0
}

func (r *restorer) forget() {
	r.turn <- struct{}{}
	defer r.turn.Release()
	r.until = map[uint64]time.Time{}
}

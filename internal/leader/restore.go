package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// During a new cluster's grace period, several sources report the same lock: its holder, each
// survivor that has a copy of the old log, and the witness record. They don't know of each other,
// so a report can arrive after the holder has unlocked the stand-in. The term therefore remembers
// what it has restored, and drops a report that says nothing new. If the leader changes meanwhile,
// the lock may come back, which only delays the next holder.

// RestoreSlack is added to a restored lock's time. Each source measures that time separately, and
// without slack, every report that is a millisecond longer would count as news.
const RestoreSlack = time.Second

// ErrOldServer means that a voter or standby can't read the log format that restores locks.
var ErrOldServer = errors.New("a voter or standby runs a release that can't restore them")

// restoredLocks is what a term remembers of the locks that it has restored.
type restoredLocks struct {
	// turn is a mutex that guards until. It is held until a Restore has been applied, so that the
	// state shows all locks in the map.
	turn  chan struct{}
	until map[uint64]time.Time // when the keys were to become free, by original token
}

// Restore commits stand-ins for an earlier cluster's locks. It returns false if the grace period is
// over, and ErrOldServer if the log format can't be upgraded.
func (t *Term) Restore(ctx context.Context, locks []wire.Restored) (inTime bool, _ error) {
	r := &t.restored
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	view := t.View()
	if !view.Open() {
		return false, errors.New("the cluster has not formed yet")
	}
	if !view.InGracePeriod() {
		return false, nil
	}
	now := time.Now()
	news := r.newsAmong(locks, view, now)
	if len(news) == 0 {
		return true, nil
	}
	if !t.TryFormat(raftfsm.RestoreVersion) {
		t.logger.Warn("detached locks and cooldowns of the previous cluster are lost: finish the rolling update", "locks", len(news), "error", ErrOldServer)
		return false, ErrOldServer
	}
	for some := range slices.Chunk(news, wire.MaxRestored) {
		size := wire.NewWriter()
		wire.EncodeRestored(size, some)
		reply, err := t.propose(ctx, item{cmd: raftfsm.Restore{Locks: some}, size: wire.Cost{Ops: len(some), Bytes: size.Len()}})
		if err != nil || reply.Code != wire.CodeOK {
			return false, err
		}
		for _, l := range some {
			r.until[l.Fence] = now.Add(time.Duration(l.Lasts()) * time.Millisecond)
		}
	}
	return true, nil
}

// newsAmong returns the locks that still have to be restored, with RestoreSlack added.
func (r *restoredLocks) newsAmong(locks []wire.Restored, view *raftfsm.View, now time.Time) (news []wire.Restored) {
	for _, l := range locks {
		until := r.until[l.Fence]
		isCovered := !until.Before(now.Add(time.Duration(l.Lasts()) * time.Millisecond))
		wasUnlocked := now.Before(until) && !view.HasStandIn(l.Fence)
		if !isCovered && !wasUnlocked {
			l.Left += RestoreSlack.Milliseconds()
			news = append(news, l)
		}
	}
	return news
}

// ForgetRestored frees what the term remembers of the restored locks. Call it when the grace period
// is over.
func (t *Term) ForgetRestored() {
	t.restored.turn <- struct{}{}
	defer func() { <-t.restored.turn }()
	t.restored.until = map[uint64]time.Time{}
}

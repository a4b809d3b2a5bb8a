package carryover

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// maxReportBytes is the size at which a part of a report is full.
const maxReportBytes = 256 << 10

// A report is what a Caller or Survivor has yet to tell one cluster.
type report struct {
	locks   []wire.Restored
	date    time.Time // the locks' times count from here
	isFinal bool      // see wire.LockReport
}

// reportLocks sends r in parts, and returns the leader's last reply. The first part is small,
// because it usually finds that the leader has no use for the others. Those get more time than the
// timeout.
//
// Invariant: a part that has succeeded is removed from r. The grace period waits for a report, and
// would never end if one that takes longer than its connection lasts started over each time.
func (k leaderLink) reportLocks(ctx context.Context, r *report, timeout time.Duration) (wire.LockReportReply, error) {
	call := wire.LockReport{Report: rand.Uint64(), IsFinal: r.isFinal}
	for count, limit := min(len(r.locks), wire.MaxRestored), timeout; ; count, limit = nextPart(r.locks), timeout+base.TaskTimeout {
		call.Locks, call.HasMore = wire.Remaining(r.locks[:count], time.Since(r.date)), count < len(r.locks)
		reply, err := k.reportPart(ctx, call, limit)
		if err != nil {
			return reply, err
		}
		r.locks = r.locks[count:]
		if !call.HasMore || !reply.IsInTime && !r.isFinal {
			return reply, nil
		}
		if reply.IsComplete && !r.isFinal {
			r.locks = slices.DeleteFunc(slices.Clone(r.locks), needsWitness)
		}
	}
}

// nextPart returns how many of locks fit in one call.
func nextPart(locks []wire.Restored) (count int) {
	for size := 0; count < min(len(locks), wire.MaxReportedLocks) && size < maxReportBytes; count++ {
		size += locks[count].Size()
	}
	return count
}

func (k leaderLink) reportPart(ctx context.Context, call wire.LockReport, timeout time.Duration) (wire.LockReportReply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := k.ask(ctx, wire.CallLockReport, call.Encode())
	if err != nil {
		return wire.LockReportReply{}, err
	}
	return wire.DecodeLockReportReply(reply)
}

// needsWitness reports whether the witness stores l before its caller learns of it. A witness that
// has all such locks is more up to date than any report.
func needsWitness(l wire.Restored) bool {
	return l.Lasts() > wire.ShortLimit.Milliseconds() && !wire.IsGocronLock(l.Keys)
}

package carryover

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// maxRestateBytes is the size at which a part of a report is full.
const maxRestateBytes = 256 << 10

// A report is what a Caller or Survivor has yet to tell one cluster.
type report struct {
	locks   []wire.Restored
	date    time.Time // the locks' times count from here
	isFinal bool      // see wire.RestateCall
}

// restate sends r in parts, and returns the leader's last reply. The first part is small, because
// it usually finds that the leader has no use for the others. Those get more time than the timeout.
//
// Invariant: a part that has succeeded is removed from r. The grace period waits for a report, and
// would never end if one that takes longer than its connection lasts started over each time.
func (k leaderLink) restate(ctx context.Context, r *report, timeout time.Duration) (wire.RestateReply, error) {
	call := wire.RestateCall{Report: rand.Uint64(), IsFinal: r.isFinal}
	for count, limit := min(len(r.locks), wire.MaxRestored), timeout; ; count, limit = nextPart(r.locks), timeout+base.TaskTimeout {
		call.Locks, call.HasMore = wire.Remaining(r.locks[:count], time.Since(r.date)), count < len(r.locks)
		reply, err := k.restatePart(ctx, call, limit)
		if err != nil {
			return reply, err
		}
		r.locks = r.locks[count:]
		if !call.HasMore || !reply.IsInTime && !r.isFinal {
			return reply, nil
		}
		if reply.IsListed && !r.isFinal {
			r.locks = slices.DeleteFunc(slices.Clone(r.locks), needsWitness)
		}
	}
}

// nextPart returns how many of locks fit in one call.
func nextPart(locks []wire.Restored) (count int) {
	for size := 0; count < min(len(locks), wire.MaxRestated) && size < maxRestateBytes; count++ {
		size += locks[count].Size()
	}
	return count
}

func (k leaderLink) restatePart(ctx context.Context, call wire.RestateCall, timeout time.Duration) (wire.RestateReply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := k.ask(ctx, wire.CallRestate, call.Encode())
	if err != nil {
		return wire.RestateReply{}, err
	}
	return wire.DecodeRestateReply(reply)
}

// needsWitness reports whether the witness stores l before its caller learns of it. A witness that
// has all such locks is more up to date than any report.
func needsWitness(l wire.Restored) bool {
	return l.Lasts() > wire.ShortLimit.Milliseconds() && !wire.IsGocronLock(l.Keys)
}

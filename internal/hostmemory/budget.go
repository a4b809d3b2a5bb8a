package hostmemory

import "time"

// MaxState limits the bytes that the locks take, so that they cannot exhaust the memory which they
// share with the application. Its default follows from the memory limit of the process, less "the
// rest": the live heap without the locks. Each garbage collection measures that rest, so it
// includes the application, and all that the estimate of the locks omits.
//
// A lower MaxState frees no memory, but only stops the locks from growing. So it never falls below
// what the locks take at that moment, plus some headroom. The application's own peak then stops no
// traffic. The headroom only slows a fall and never raises MaxState, so the locks cannot creep up.

const (
	// leastRest is what the log of a busy replica takes. It counts from the start, so that traffic
	// alone does not lower MaxState.
	leastRest = 16 << 20

	// peakPeriod is the least time for which a peak of the rest counts. The locks must not take the
	// room that a swinging heap needs again. Go collects at least once in this time.
	peakPeriod = 2 * time.Minute
)

// Locks describes the memory of the locks in this process. It is zero without a replica.
type Locks struct {
	State     int64 // the bytes that MaxState limits
	Heap      int64 // the part of State that is in use now
	Restoring bool  // the replica reads a snapshot, which takes an unknown part of the heap
}

// A Budget computes the default MaxState. It is not safe for concurrent use.
type Budget struct {
	maxLive  int64
	durable  bool
	maxState int64

	// A collection may see the locks of any moment since the end of the previous one.
	collections uint64
	lastLocks   Locks // as given to the last Update
	mostLocks   Locks // since the Update before the last collection ended

	peak, earlierPeak int64 // of the rest, since periodBegan and in the period before
	periodBegan       time.Time
}

// NewBudget returns the Budget of a process that has a limit. durable says that it has a DataDir.
func NewBudget(l Limits, durable bool) *Budget {
	b := &Budget{maxLive: l.maxLive(), durable: durable}
	b.maxState = b.Capacity()
	return b
}

// Capacity returns the greatest MaxState, which applies beside a small application.
func (b *Budget) Capacity() int64 { return b.fitsBeside(0) }

// headroom returns the bytes that new locks may take however large the application becomes.
func (b *Budget) headroom() int64 { return max(b.maxLive/16, MinState) }

// fitsBeside returns the MaxState for a rest of the heap. A replica that has fallen behind keeps
// its old locks until it has read the leader's snapshot, so a second copy must fit too. Without a
// DataDir that copy is about half of the state, because the state then includes the snapshots.
func (b *Budget) fitsBeside(rest int64) int64 {
	free := b.maxLive - max(rest, leastRest)
	if b.durable {
		return max(free/2, b.headroom())
	}
	return max(free/3*2, b.headroom())
}

// Update takes a measurement, and returns MaxState. The result changes only in notable steps,
// because gossip carries each change to all processes.
func (b *Budget) Update(now time.Time, h HeapSize, locks Locks) int64 {
	b.mostLocks = greater(b.mostLocks, locks)
	if h.Collections != b.collections {
		if !b.mostLocks.Restoring {
			b.noteRest(now, h.Live-b.mostLocks.Heap)
		}
		b.collections = h.Collections
		b.mostLocks = greater(b.lastLocks, locks)
	}
	b.lastLocks = locks

	fits := b.fitsBeside(max(b.peak, b.earlierPeak))
	lowered := max(fits, locks.State+b.headroom())
	switch {
	case fits >= min(b.maxState+b.headroom(), b.Capacity()):
		b.maxState = fits
	case lowered <= b.maxState-b.headroom()/4:
		b.maxState = lowered
	}
	return b.maxState
}

func (b *Budget) noteRest(now time.Time, rest int64) {
	if now.Sub(b.periodBegan) >= peakPeriod {
		b.earlierPeak = b.peak
		b.peak = 0
		b.periodBegan = now
	}
	b.peak = max(b.peak, rest)
}

func greater(a, b Locks) Locks {
	return Locks{State: max(a.State, b.State), Heap: max(a.Heap, b.Heap), Restoring: a.Restoring || b.Restoring}
}

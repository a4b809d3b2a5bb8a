package hostmemory

import "time"

// MaxState limits the memory used by locks, so that they can't exhaust the heap they share with the
// application. Its default is derived from the process's memory limit minus the "other heap",
// meaning the live heap excluding locks. We measure that after each garbage collection, so it
// covers both the application and anything that our estimate for the locks misses.
//
// Lowering MaxState frees no memory; it only stops the locks from growing. We therefore never lower
// it below the locks' current usage plus some headroom, so that a spike in the application's memory
// doesn't block lock traffic. The headroom only slows a decrease and never increases MaxState, so
// the locks can't creep upward.

const (
	// minOtherHeap is the minimum that we assume for the live heap excluding locks. It is roughly the
	// size of a busy replica's log. We reserve this memory from the start, so that MaxState doesn't
	// drop merely because traffic fills the log.
	minOtherHeap = 16 << 20

	// peakPeriod is the minimum time that we remember a peak in the live heap excluding locks, so that
	// locks don't take memory that a fluctuating application will soon need again. Go collects garbage
	// at least every two minutes, so every period includes a measurement.
	peakPeriod = 2 * time.Minute
)

// Locks describes the memory used by locks in this process. It is zero if there is no replica.
type Locks struct {
	State     int64 // bytes counted against MaxState
	Heap      int64 // the part of State that occupies the heap right now
	Restoring bool  // the replica is loading a snapshot, whose heap usage is unknown
}

// A Budget computes the default MaxState. It is not safe for concurrent use.
type Budget struct {
	maxLive  int64
	durable  bool
	maxState int64

	// collections is the number of garbage collections completed as of the last Update. When it
	// changes, there is a new measurement of the live heap, which may have been taken at any time
	// since the previous collection finished. To exclude the locks from that measurement, we therefore
	// subtract their peak usage over the whole interval (peakLocks).
	collections uint64
	lastLocks   Locks // memory used by locks at the last Update
	// peakLocks is the most memory that locks have used since just before the last garbage collection
	// finished, as sampled by Update.
	peakLocks Locks

	// peak and earlierPeak are the largest sizes, in bytes, of the live heap excluding locks. peak
	// covers the current peakPeriod, which started at periodBegan, and earlierPeak the previous one.
	peak, earlierPeak int64
	periodBegan       time.Time
}

// NewBudget returns the Budget for a process with a memory limit. durable is true if the process
// keeps its state on disk, in a DataDir.
func NewBudget(l Limits, durable bool) *Budget {
	b := &Budget{maxLive: l.maxLive(), durable: durable}
	b.maxState = b.Capacity()
	return b
}

// Capacity returns the highest possible MaxState, which applies if the application uses little
// memory.
func (b *Budget) Capacity() int64 { return b.maxStateFor(0) }

// headroom returns how many bytes must remain available for new locks when MaxState is lowered, no
// matter how much memory the application uses.
func (b *Budget) headroom() int64 { return max(b.maxLive/16, MinState) }

// maxStateFor returns the MaxState that fits in memory, given the size in bytes of the heap
// excluding locks.
//
// A lagging replica keeps its old locks while it loads the leader's snapshot, so there must be
// space for a second copy of the locks. Without a DataDir, that copy needs only about half of
// MaxState, because MaxState then also covers in-memory snapshots.
func (b *Budget) maxStateFor(rest int64) int64 {
	free := b.maxLive - max(rest, minOtherHeap)
	if b.durable {
		return max(free/2, b.headroom())
	}
	return max(free/3*2, b.headroom())
}

// Update records the current size of the heap and of the locks, and returns the new MaxState. Small
// changes to MaxState are suppressed, because each change is gossiped to every process.
func (b *Budget) Update(now time.Time, h HeapSize, locks Locks) int64 {
	b.peakLocks = maxLocks(b.peakLocks, locks)
	if h.Collections != b.collections {
		if !b.peakLocks.Restoring {
			b.recordOtherHeap(now, h.Live-b.peakLocks.Heap)
		}
		b.collections = h.Collections
		b.peakLocks = maxLocks(b.lastLocks, locks)
	}
	b.lastLocks = locks

	fits := b.maxStateFor(max(b.peak, b.earlierPeak))
	lowered := max(fits, locks.State+b.headroom())
	switch {
	case fits >= min(b.maxState+b.headroom(), b.Capacity()):
		b.maxState = fits
	case lowered <= b.maxState-b.headroom()/4:
		b.maxState = lowered
	}
	return b.maxState
}

func (b *Budget) recordOtherHeap(now time.Time, rest int64) {
	if now.Sub(b.periodBegan) >= peakPeriod {
		b.earlierPeak = b.peak
		b.peak = 0
		b.periodBegan = now
	}
	b.peak = max(b.peak, rest)
}

func maxLocks(a, b Locks) Locks {
	return Locks{State: max(a.State, b.State), Heap: max(a.Heap, b.Heap), Restoring: a.Restoring || b.Restoring}
}

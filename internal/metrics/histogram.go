package metrics

import (
	"sync"
	"time"
)

// bounds are the upper bounds of a Histogram's buckets. Each histogram metric exports only a
// contiguous range of these buckets.
var bounds = [...]time.Duration{
	100 * time.Microsecond, 300 * time.Microsecond, time.Millisecond, 3 * time.Millisecond,
	10 * time.Millisecond, 30 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond,
	time.Second, 3 * time.Second, 10 * time.Second, 30 * time.Second, 100 * time.Second, 300 * time.Second,
}

// Histogram counts durations in fixed buckets. The zero value is empty. It is not safe for
// concurrent use, because the session already holds a mutex when it records a value and atomics
// would only add cost.
type Histogram struct {
	// counts holds the number of durations in each bucket, and isn't cumulative. The last bucket has
	// no upper bound.
	counts [len(bounds) + 1]uint64
	// sum is the total of all durations, in nanoseconds. It is a float because the hold times of a
	// million locks would overflow an int64 within three hours.
	sum float64
}

// Add records d.
func (h *Histogram) Add(d time.Duration) {
	i := 0
	for i < len(bounds) && d > bounds[i] {
		i++
	}
	h.counts[i]++
	h.sum += float64(d)
}

// export sets m's sum, count and buckets, including only the buckets with bounds in [first, last].
func (h *Histogram) export(m *Metric, first, last time.Duration) {
	m.Value = h.sum / float64(time.Second)
	m.Buckets = make(map[float64]uint64, len(bounds))
	for i, n := range h.counts {
		m.Count += n
		if i < len(bounds) && first <= bounds[i] && bounds[i] <= last {
			m.Buckets[bounds[i].Seconds()] = m.Count
		}
	}
}

// recentSeconds is how long a Timer remembers its slowest operation.
const recentSeconds = 60

// Timer measures the latency of one kind of operation. It is safe for concurrent use, and the zero
// value is ready to use.
type Timer struct {
	mu     sync.Mutex // guards the fields below
	all    Histogram
	recent [recentSeconds]slowest // ring buffer, indexed by second
}

// slowest is the longest operation that completed during a given second of Unix time.
type slowest struct {
	second uint64
	took   time.Duration
}

// Since records the duration of an operation that has just completed, given its start time. It does
// nothing if t is nil.
func (t *Timer) Since(began time.Time) {
	if t == nil {
		return
	}
	now := time.Now()
	op := slowest{uint64(now.Unix()), now.Sub(began)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all.Add(op.took)
	if s := &t.recent[op.second%recentSeconds]; s.second != op.second || s.took < op.took {
		*s = op
	}
}

// Histogram returns the durations of all operations so far.
func (t *Timer) Histogram() Histogram {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all
}

// Slowest returns the duration of the longest operation completed in the last minute, or 0.
func (t *Timer) Slowest() (took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := uint64(time.Now().Unix())
	for _, s := range &t.recent {
		if now-s.second < recentSeconds {
			took = max(took, s.took)
		}
	}
	return took
}

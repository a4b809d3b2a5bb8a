package wire

import (
	"math"
	"math/bits"
	"time"
)

// This file has what a process reports about its lock calls, so that the dashboard can add up all
// processes. The types travel as JSON, so fields may be added, but not renamed.

// MaxReported bounds the length of WorstKeys, and of Holdings.Watched. The lock of an election that
// is not reported may count as a stuck key.
const MaxReported = 64

// Tally describes the lock calls that have ended in some period. The zero value is empty.
type Tally struct {
	All      int `json:"All"`
	GaveUp   int `json:"GaveUp"`   // ended in the queue of a key
	NoAnswer int `json:"NoAnswer"` // ended before the leader had answered
	Rejected int `json:"Rejected"` // by a limit, or to end a deadlock
	// Interrupted calls of Do were granted, but spent most of their deadline in the queue, and the
	// rest was too short for their work.
	Interrupted int `json:"Interrupted,omitempty"`
	// Overtaken calls were granted, but a guard had admitted a greater fence of the held key.
	Overtaken int `json:"Overtaken,omitempty"`
	// Expired calls were granted, but the lock expired before the work finished.
	Expired int `json:"Expired,omitempty"`

	// from the call to the leader's first answer, unless it waited for a leader
	Cluster Spread    `json:"Cluster"`
	Queue   Spread    `json:"Queue"` // from that answer to the grant; of granted calls only
	Keys    WorstKeys `json:"Keys"`
}

// Failed returns the number of calls that have failed.
func (c *Tally) Failed() int {
	return c.GaveUp + c.NoAnswer + c.Rejected + c.Interrupted + c.Overtaken + c.Expired
}

// Add adds o to c.
func (c *Tally) Add(o *Tally) {
	c.All += o.All
	c.GaveUp += o.GaveUp
	c.NoAnswer += o.NoAnswer
	c.Rejected += o.Rejected
	c.Interrupted += o.Interrupted
	c.Overtaken += o.Overtaken
	c.Expired += o.Expired
	for i := range c.Cluster {
		c.Cluster[i] += o.Cluster[i]
		c.Queue[i] += o.Queue[i]
	}
	c.Keys.Add(o.Keys...)
}

// Spread counts durations from 1 µs to 2 min, in eight buckets for each doubling. The buckets of
// the metrics are too wide for a median.
type Spread [200]uint32

// Add counts d.
func (s *Spread) Add(d time.Duration) { s.AddN(d, 1) }

// AddN counts d n times.
func (s *Spread) AddN(d time.Duration, n int) {
	micros := uint64(max(0, d.Microseconds()))
	shift := max(0, bits.Len64(micros)-4)
	s[min(8*shift+int(micros>>shift), len(s)-1)] += uint32(n)
}

// Count returns the number of durations.
func (s *Spread) Count() (all int) {
	for _, n := range s {
		all += int(n)
	}
	return all
}

// Quantile returns the duration that the share q of all durations does not exceed, with an error of
// at most 7%. It returns 0 if s is empty.
func (s *Spread) Quantile(q float64) time.Duration {
	left := int(math.Ceil(q * float64(s.Count())))
	for i, n := range s {
		left -= int(n)
		if left <= 0 {
			shift := max(0, i/8-1)
			lowest, width := (i-8*shift)<<shift, 1<<shift
			return time.Duration(lowest+width/2) * time.Microsecond
		}
	}
	return 0
}

// KeyCalls describes the calls that found one key held.
type KeyCalls struct {
	Key         []byte `json:"Key"` // JSON would change a string that is not UTF-8
	GaveUp      int    `json:"GaveUp"`
	Refused     int    `json:"Refused"`               // calls of TryLock
	Interrupted int    `json:"Interrupted,omitempty"` // as in Tally

	// Of the calls that gave up or were refused, Repeated followed another one in their process, as in
	// a loop. Crowded overlapped another one, or came from the holder's process.
	Repeated int `json:"Repeated"`
	Crowded  int `json:"Crowded"`

	Waited  float64       `json:"Waited"`  // seconds in the queue, of all calls together
	Longest time.Duration `json:"Longest"` // in the queue

	// The leader sets these: when it last got calls, and last saw the holder watch its lock.
	Last    time.Time `json:"Last,omitzero"`
	Watched time.Time `json:"Watched,omitzero"`

	rank float64 // see WorstKeys.Add
}

// Harm orders the keys. A refusal weighs as much as a second of waiting, and a failure ten times
// that.
func (k *KeyCalls) Harm() float64 { return float64(10*(k.GaveUp+k.Interrupted)+k.Refused) + k.Waited }

// WorstKeys has the keys with the greatest Harm, in no order.
type WorstKeys []KeyCalls

// Add adds calls. If the list is full, a new key replaces the one with the lowest rank and inherits
// that rank, as in the algorithm Space-Saving. So any number of harmless keys cannot displace one
// that has more than 1/MaxReported of all harm. Counts are not inherited, so none is too high.
func (ks *WorstKeys) Add(calls ...KeyCalls) {
	for _, c := range calls {
		k := ks.slotFor(c.Key)
		k.rank += c.Harm()
		k.GaveUp += c.GaveUp
		k.Refused += c.Refused
		k.Interrupted += c.Interrupted
		k.Repeated += c.Repeated
		k.Crowded += c.Crowded
		k.Waited += c.Waited
		k.Longest = max(k.Longest, c.Longest)
		if c.Last.After(k.Last) {
			k.Last = c.Last
		}
		if c.Watched.After(k.Watched) {
			k.Watched = c.Watched
		}
	}
}

func (ks *WorstKeys) slotFor(key []byte) *KeyCalls {
	var lowest *KeyCalls
	for i := range *ks {
		k := &(*ks)[i]
		if string(k.Key) == string(key) {
			return k
		}
		if lowest == nil || k.rank < lowest.rank {
			lowest = k
		}
	}
	if len(*ks) < MaxReported {
		*ks = append(*ks, KeyCalls{Key: key})
		return &(*ks)[len(*ks)-1]
	}
	*lowest = KeyCalls{Key: key, rank: lowest.rank}
	return lowest
}

// Holdings describes the locks that a process has held for a while. A program watches a lock if it
// has called Done or Err, or if a context of the lock is still open. Code that holds a lock on
// purpose must watch it, because any lock can be lost.
type Holdings struct {
	Watched []uint64 `json:"Watched"` // the lowest fences, sorted

	// old locks without a time limit that the program can no longer reach
	Forgotten   int    `json:"Forgotten"`
	OldestKey   []byte `json:"OldestKey"`
	OldestFence uint64 `json:"OldestFence"`
	// Unreachable is set with Forgotten. Old releases lack it, and count each lock that nothing
	// watches.
	Unreachable bool `json:"Unreachable,omitempty"`
}

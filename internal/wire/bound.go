package wire

import (
	"cmp"
	"time"
)

// A witness record of v1.0.0-rc.8 names about 30 locks, and only has a bound for the others. A
// cluster that follows such a record honors the bound as that release does.

// BoundShortLimit separates the two kinds of locks in a Bound.
const BoundShortLimit = time.Minute

// A Bound limits the locks of an earlier cluster whose keys nobody knows. All fields are in ms. It
// is part of the Terms, and is also stored in the witness record.
type Bound struct {
	Short int64 `json:"short,omitzero"` // how long the short locks could last
	Long  int64 `json:"long,omitzero"`  // how long the long ones could last
	Age   int64 `json:"age,omitzero"`   // how long ago they began to count down
}

// Wait returns how much longer a request must wait whose lock would outlast its session by d. The
// key's earlier holder ran the same code, so we assume that it asked for the same duration. The
// result is negative if the wait has passed, and false is returned if there never was one.
func (b Bound) Wait(d time.Duration) (_ time.Duration, applies bool) {
	limit := b.Long
	if d <= BoundShortLimit {
		limit = max(limit, b.Short)
	}
	return min(d, time.Duration(limit)*time.Millisecond) - time.Duration(b.Age)*time.Millisecond, limit > 0
}

// Left returns how much longer any of the locks may last.
func (b Bound) Left() time.Duration {
	return time.Duration(max(0, b.Short-b.Age, b.Long-b.Age)) * time.Millisecond
}

// After returns b as it is once d has passed. That is the zero Bound if all its locks have expired.
func (b Bound) After(d time.Duration) Bound {
	b.Age += d.Milliseconds()
	if b.Left() == 0 {
		return Bound{}
	}
	return b
}

// Merge returns a Bound that covers what remains of both b and other. It starts now, unless one of
// them is zero: callers that have waited out the other one needn't wait again.
func (b Bound) Merge(other Bound) Bound {
	if b == (Bound{}) || other == (Bound{}) {
		return cmp.Or(b, other)
	}
	return Bound{Short: max(0, b.Short-b.Age, other.Short-other.Age), Long: max(0, b.Long-b.Age, other.Long-other.Age)}
}

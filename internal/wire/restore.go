package wire

import (
	"cmp"
	"crypto/sha256"
	"time"
)

// Detached locks and cooldowns must outlast the cluster that granted them. This file has the types
// that carry them to the next cluster, where raftfsm/restore.go recreates them.

// MaxRestored is the most locks in one list. Even with the most and the longest keys, a list then
// fits in a frame and in a log entry.
const MaxRestored = 64

// Restored describes a detached lock or a cooldown to the next cluster.
type Restored struct {
	Keys          []string
	Mode          Mode
	Limit, Weight uint32
	Fence         uint64 // the token of the original grant
	Check         UUID   // the original grant's Handle.Check, or NoHandle for a cooldown
	Left          int64  // ms until it expires; more than 0
	Cooldown      int64  // ms of cooldown that follow the expiry
}

// NoHandle is a Restored.Check that no handle matches.
var NoHandle = UUID{1}

// Check returns a value that recognizes h. It is safe to store outside the cluster, because h can't
// be recovered from it.
func (h Handle) Check() UUID {
	sum := sha256.Sum256([]byte(h.String()))
	return UUID(sum[:len(UUID{})])
}

// Lasts returns for how many ms l keeps its keys locked, including its cooldown.
func (l Restored) Lasts() int64 { return l.Left + l.Cooldown }

// After returns what remains of l once d has passed, and reports whether anything does.
func (l Restored) After(d time.Duration) (_ Restored, remains bool) {
	l.Left -= d.Milliseconds()
	if l.Left <= 0 {
		l.Left, l.Cooldown, l.Check = l.Lasts(), 0, NoHandle
	}
	return l, l.Left > 0
}

// EncodeRestored appends a list of at most MaxRestored locks. The list is also stored in the log
// and in the witness record.
func EncodeRestored(w *Writer, locks []Restored) {
	w.Array(len(locks))
	for _, l := range locks {
		w.Array(8)
		EncodeKeys(w, l.Keys)
		w.Uint(uint64(l.Mode))
		w.Uint(uint64(l.Limit))
		w.Uint(uint64(l.Weight))
		w.Uint(l.Fence)
		w.UUID(l.Check)
		w.Int(min(l.Left, MaxTime))
		w.Int(l.Cooldown)
	}
}

// DecodeRestored is the inverse of EncodeRestored.
func DecodeRestored(r *Reader) (locks []Restored) {
	for range r.Array(MaxRestored) {
		f := r.Fields("restored lock", 8)
		l := Restored{
			Keys: DecodeKeys(r), Mode: Mode(small(r)), Limit: units(r), Weight: units(r),
			Fence: r.Uint(), Check: r.UUID(), Left: r.Int(), Cooldown: r.Int(),
		}
		f.End()
		if !l.isValid() {
			r.Fail("an invalid restored lock")
		}
		if r.Err() != nil {
			return nil
		}
		locks = append(locks, l)
	}
	return locks
}

func (l Restored) isValid() bool {
	hasMode := l.Mode <= Units && ValidUnits(l.Mode, l.Limit, l.Weight)
	isIdentified := l.Fence > 0 && l.Fence <= MaxFence && !l.Check.IsZero()
	hasTimes := l.Left > 0 && timeOK(l.Left) && timeOK(l.Cooldown)
	return hasMode && isIdentified && hasTimes
}

// ShortLimit separates short locks from long ones, by their expiry plus their cooldown. A caller
// only waits for the witness record if its lock is long.
const ShortLimit = time.Minute

// A Bound limits the locks of an earlier cluster whose keys nobody knows. All fields are in ms. It
// is the reply to CallBound, and is also stored in the witness record.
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
	if d <= ShortLimit {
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

// Encode returns the reply to CallBound.
func (b Bound) Encode() []byte {
	w := NewWriter()
	w.Int(b.Short)
	w.Int(b.Long)
	w.Int(b.Age)
	return w.Bytes()
}

// DecodeBound is the inverse of Encode.
func DecodeBound(body []byte) (Bound, error) {
	r := NewReader(body)
	b := Bound{Short: r.Int(), Long: r.Int(), Age: r.Int()}
	return b, r.End()
}

// LockChange is what has happened to the lock in a RecordCall.
type LockChange uint8

// The values are part of the protocol.
const (
	LockAcquired LockChange = 1
	LockExtended LockChange = 2
	LockReleased LockChange = 3
)

// RecordCall is the request of CallRecord. It describes a committed change of a long lock.
type RecordCall struct {
	Change LockChange
	Origin Origin // the Origin and Fence of the lock's handle
	Fence  uint64
	Time   int64 // the lock's new duration in ms; 0 for LockReleased
}

// Encode returns the body of a CallRecord.
func (c RecordCall) Encode() []byte {
	w := NewWriter()
	w.Uint(uint64(c.Change))
	w.Uint(c.Origin.Session)
	w.Uint(c.Origin.Seq)
	w.Uint(c.Fence)
	w.Int(min(c.Time, MaxTime))
	return w.Bytes()
}

// DecodeRecordCall is the inverse of Encode.
func DecodeRecordCall(body []byte) (RecordCall, error) {
	r := NewReader(body)
	c := RecordCall{Change: LockChange(small(r)), Origin: Origin{Session: r.Uint(), Seq: r.Uint()}, Fence: r.Uint(), Time: r.Int()}
	if c.Change < LockAcquired || c.Change > LockReleased || !timeOK(c.Time) {
		r.Fail("an invalid change of a lock")
	}
	return c, r.End()
}

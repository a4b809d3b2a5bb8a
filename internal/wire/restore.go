package wire

import (
	"crypto/sha256"
	"time"
)

// Detached locks and cooldowns must outlast the cluster that granted them. This file has the types
// that carry them to the next cluster, where raftfsm/restore.go recreates them.

// MaxRestored is the most locks in one command. Even with the most and the longest keys, they then
// fit in a frame and in a log entry.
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

	// These two only describe the lock, and may be missing.
	Holder string // the process that acquired it
	Since  int64  // when it did, in µs since 1970

	// Value is the value of a detached lock, and may be missing too. In the witness, it is sealed.
	Value []byte
}

// NoHandle is a Restored.Check that no handle matches.
var NoHandle = UUID{1}

// Check returns a value that recognizes h. It is safe to store outside the cluster, because h can't
// be recovered from it.
func (h Handle) Check() UUID {
	sum := sha256.Sum256([]byte(h.String()))
	return UUID(sum[:len(UUID{})])
}

// IsCooldown reports whether l has no holder any more.
func (l Restored) IsCooldown() bool { return l.Check == NoHandle }

// Lasts returns for how many ms l keeps its keys locked, including its cooldown.
func (l Restored) Lasts() int64 { return l.Left + l.Cooldown }

// After returns what remains of l once d has passed, and reports whether anything does.
func (l Restored) After(d time.Duration) (_ Restored, remains bool) {
	l.Left -= d.Milliseconds()
	if l.Left <= 0 {
		l.Left, l.Cooldown, l.Check, l.Value = l.Lasts(), 0, NoHandle, nil
	}
	return l, l.Left > 0
}

// Remaining returns what remains of the given locks once d has passed.
func Remaining(locks []Restored, d time.Duration) (rest []Restored) {
	for _, l := range locks {
		if l, remains := l.After(d); remains {
			rest = append(rest, l)
		}
	}
	return rest
}

// EncodeRestored appends a list of locks. The list is also stored in the log and in the witness.
func EncodeRestored(w *Writer, locks []Restored) {
	w.Array(len(locks))
	for _, l := range locks {
		l.encode(w)
	}
}

// Size returns how many bytes l takes in a list.
func (l Restored) Size() int {
	w := NewWriter()
	l.encode(w)
	return w.Len()
}

func (l Restored) encode(w *Writer) {
	hasValue := len(l.Value) > 0
	isDescribed := l.Holder != "" || l.Since != 0 || hasValue
	switch {
	case hasValue:
		w.Array(11)
	case isDescribed:
		w.Array(10)
	default:
		w.Array(8)
	}
	EncodeKeys(w, l.Keys)
	w.Uint(uint64(l.Mode))
	w.Uint(uint64(l.Limit))
	w.Uint(uint64(l.Weight))
	w.Uint(l.Fence)
	w.UUID(l.Check)
	w.Int(min(l.Left, MaxTime))
	w.Int(l.Cooldown)
	if isDescribed {
		w.String(l.Holder)
		w.Int(l.Since)
	}
	if hasValue {
		w.Blob(l.Value)
	}
}

// DecodeRestored is the inverse of EncodeRestored, for a list of at most limit locks, with values
// of at most maxValue bytes.
func DecodeRestored(r *Reader, limit, maxValue int) (locks []Restored) {
	for range r.Array(limit) {
		f := r.Fields("restored lock", 8)
		l := Restored{
			Keys: DecodeKeys(r), Mode: Mode(small(r)), Limit: units(r), Weight: units(r),
			Fence: r.Uint(), Check: r.UUID(), Left: r.Int(), Cooldown: r.Int(),
		}
		if f.More() {
			l.Holder = r.Text(MaxName)
		}
		if f.More() {
			l.Since = r.Int()
		}
		if f.More() {
			l.Value = r.Blob(maxValue)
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

// LockReport is the request of CallLockReport: one part of a survivor's report.
type LockReport struct {
	Locks []Restored
	// Report is a random number that all parts of a report share, and HasMore is false in the last.
	Report  uint64
	HasMore bool
	// IsFinal means that the locks' cluster has just committed its own end, as after losing a split
	// brain. They are up to date, so they count even after the leader's grace period.
	IsFinal bool
}

// MaxReportedLocks is the most locks in a LockReport.
const MaxReportedLocks = 64 * MaxRestored

// Encode returns the body of a CallLockReport.
func (c LockReport) Encode() []byte {
	w := NewWriter()
	EncodeRestored(w, c.Locks)
	w.Uint(c.Report)
	w.Bool(c.HasMore)
	w.Bool(c.IsFinal)
	return w.Bytes()
}

// DecodeLockReport is the inverse of Encode.
func DecodeLockReport(body []byte) (LockReport, error) {
	r := NewReader(body)
	c := LockReport{Locks: DecodeRestored(r, MaxReportedLocks, MaxValue), Report: r.Uint(), HasMore: r.Bool(), IsFinal: r.Bool()}
	return c, r.End()
}

// LockReportReply is the reply to CallLockReport.
type LockReportReply struct {
	IsInTime bool // the cluster is still restoring locks
	// IsComplete means that the witness has the earlier cluster's long locks and its jobs, so
	// survivors have nothing to add but short locks.
	IsComplete bool
}

// Encode returns the body of the reply.
func (a LockReportReply) Encode() []byte {
	w := NewWriter()
	w.Bool(a.IsInTime)
	w.Bool(a.IsComplete)
	return w.Bytes()
}

// DecodeLockReportReply is the inverse of Encode.
func DecodeLockReportReply(body []byte) (LockReportReply, error) {
	r := NewReader(body)
	a := LockReportReply{IsInTime: r.Bool(), IsComplete: r.Bool()}
	return a, r.End()
}

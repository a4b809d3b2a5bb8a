package wire

import "time"

// A detached lock or cooldown is either waited out by the next cluster, or stored before its caller
// learns of it. A cluster that can do neither refuses it. This file has the messages with which a
// session learns which of these applies.

// ShortLimit is the longest that the next cluster waits out a lock if there is a witness. The time
// includes the lock's cooldown. Longer locks are stored.
const ShortLimit = 30 * time.Second

// Retention is what a cluster does about locks that last longer than its SessionTTL.
type Retention uint8

// The values are part of the protocol.
const (
	// InWitness means that the caller must wait for a CallRecord.
	InWitness Retention = 0
	// InLog means that the commit is enough. The log is on disk, or the cluster is part of a test.
	InLog Retention = 1
	// Refused means that the cluster has nowhere to store them.
	Refused Retention = 2
)

// PolicyCall is the request of CallPolicy.
type PolicyCall struct {
	// Wanted is the duration of a lock that the caller is about to refuse unless the policy has
	// changed, or 0. The leader reports that on the dashboard.
	Wanted time.Duration
}

// Encode returns the body of a CallPolicy.
func (c PolicyCall) Encode() []byte {
	w := NewWriter()
	w.Int(min(c.Wanted.Milliseconds(), MaxTime))
	return w.Bytes()
}

// DecodePolicyCall is the inverse of Encode.
func DecodePolicyCall(body []byte) (PolicyCall, error) {
	r := NewReader(body)
	c := PolicyCall{Wanted: decodeDuration(r)}
	return c, r.End()
}

// DetachedPolicy has a cluster's conditions for detached locks and cooldowns.
type DetachedPolicy struct {
	Retention Retention
	// WitnessFails means that a lock would have to wait for the witness to recover.
	WitnessFails bool
}

// retiredFields is the number of zeros with which an encoded DetachedPolicy begins. Fields are
// append-only, so their place stays.
const retiredFields = 3

// Encode returns the reply to a CallPolicy.
func (p DetachedPolicy) Encode() []byte {
	w := NewWriter()
	for range retiredFields {
		w.Int(0)
	}
	w.Uint(uint64(p.Retention))
	w.Bool(p.WitnessFails)
	return w.Bytes()
}

// DecodeDetachedPolicy is the inverse of Encode.
func DecodeDetachedPolicy(body []byte) (DetachedPolicy, error) {
	r := NewReader(body)
	for range retiredFields {
		r.Int()
	}
	p := DetachedPolicy{Retention: Retention(small(r)), WitnessFails: r.Bool()}
	return p, r.End()
}

// LockChange is what has happened to the lock in a RecordCall.
type LockChange uint8

// The values are part of the protocol.
const (
	LockAcquired LockChange = 1
	LockExtended LockChange = 2
	LockReleased LockChange = 3
	// JobChanged means that an operator has paused, resumed or triggered a job. Jobs store their state
	// in locks. The call has no other field than Job.
	JobChanged LockChange = 4
)

// RecordCall is the request of CallRecord. It describes a committed change of a lock.
type RecordCall struct {
	Change LockChange
	Origin Origin // the Origin and Fence of the lock's handle
	Fence  uint64
	// Lasts is for how long the keys would stay locked if the cluster failed now. It is 0 for
	// LockReleased.
	Lasts time.Duration
	Job   string // the job's key, for JobChanged; v1.0.0-rc.9 sends none
}

// Encode returns the body of a CallRecord.
func (c RecordCall) Encode() []byte {
	w := NewWriter()
	w.Uint(uint64(c.Change))
	w.Uint(c.Origin.Session)
	w.Uint(c.Origin.Seq)
	w.Uint(c.Fence)
	w.Int(min((c.Lasts + time.Millisecond - 1).Milliseconds(), MaxTime))
	w.String(c.Job)
	return w.Bytes()
}

// DecodeRecordCall is the inverse of Encode.
func DecodeRecordCall(body []byte) (RecordCall, error) {
	r := NewReader(body)
	c := RecordCall{Change: LockChange(small(r)), Origin: Origin{Session: r.Uint(), Seq: r.Uint()}, Fence: r.Uint(), Lasts: decodeDuration(r)}
	if r.More() {
		c.Job = r.String(MaxKey)
	}
	if c.Change < LockAcquired || c.Change > JobChanged {
		r.Fail("an invalid change of a lock")
	}
	return c, r.End()
}

// CoveredFor is how long RecordReply.Covered holds, counting from the call. It outlasts the longest
// witness outage that locks survive by default, so that short locks keep working through it.
const CoveredFor = 150 * time.Second

// MaxRecordWaits bounds a process's concurrent calls of each kind that wait for the witness. They
// may be slow, so they share their slots with no other calls.
const MaxRecordWaits = 256

// ReleaseWait is how long a caller waits for the reply about a LockReleased. The lock is released
// either way, so the caller doesn't wait out a witness outage.
const ReleaseWait = 2 * time.Second

// RecordReply is the reply to CallRecord.
type RecordReply struct {
	// Covered says that the caller's next locks need no call if they last for at most this long.
	Covered   time.Duration
	IsRefused bool   // the cluster's Retention is Refused
	NoRoom    string // why the witness can't store the lock or the job's command, or ""
	// IsPaced means that the witness works, but still has the released lock. The caller should ask
	// again.
	IsPaced bool
}

// Encode returns the body of the reply.
func (a RecordReply) Encode() []byte {
	w := NewWriter()
	w.Int(a.Covered.Milliseconds())
	w.Bool(a.IsRefused)
	w.String(a.NoRoom[:min(len(a.NoRoom), MaxText)])
	w.Bool(a.IsPaced)
	return w.Bytes()
}

// DecodeRecordReply is the inverse of Encode.
func DecodeRecordReply(body []byte) (RecordReply, error) {
	r := NewReader(body)
	a := RecordReply{Covered: min(decodeDuration(r), ShortLimit), IsRefused: r.Bool(), NoRoom: r.Text(MaxText)}
	a.IsPaced = r.More() && r.Bool()
	return a, r.End()
}

func decodeDuration(r *Reader) time.Duration {
	ms := r.Int()
	if !timeOK(ms) {
		r.Fail("a duration of %d ms", ms)
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

package wire

import "strings"

// RecordPrefix is the prefix of the keys where jobs store their records. They are ordinary keys,
// except that lock counts shown to operators exclude them.
const RecordPrefix = "distlock.job/"

// GocronSuffix is the key suffix of the detached locks that contrib/gocronlock uses to record that
// a job started, and that it is still running.
const GocronSuffix = "@gocron"

// IsGocronLock reports whether the lock with the given keys belongs to contrib/gocronlock.
func IsGocronLock(keys []string) bool {
	return len(keys) == 1 && strings.HasSuffix(keys[0], GocronSuffix)
}

// Limits on sizes that a peer controls.
const (
	MaxKey   = 1024    // bytes in a key
	MaxName  = 128     // bytes in a process's name
	MaxAddr  = 255     // bytes in an address
	MaxText  = 1024    // bytes in a human-readable reason
	MaxGroup = 64      // bytes in a group's name
	MaxOps   = 4096    // operations in one message from a session
	MaxFrame = 8 << 20 // bytes in one frame sent over a connection
	MaxSeq   = 1 << 62 // highest sequence number; low enough that arithmetic can't overflow
)

// OpKind is the type of an Op. The values are part of the log format and must never be renumbered.
type OpKind uint8

const (
	// OpAcquire starts a request for an exclusive lock on Op.Key. A duplicate of a live request gets
	// that request's current outcome, and a duplicate of a finished one is ignored. If Op.Try is set,
	// the request fails with CodeHeld instead of waiting.
	OpAcquire OpKind = 1
	// OpFinish finishes the request identified by Op.Seq in any state, so it serves as both release
	// and cancel: it removes a waiter, releases a grant, or discards a stored failure. If the
	// request's OpAcquire arrives later, it is never granted. Finishing an OpForce cancels only its
	// response, not the revocation. OpFinish is idempotent. Outcome: OutEnded.
	OpFinish OpKind = 2
	// OpConfirm acknowledges the revocation of the grant identified by Op.Seq. It reports that the
	// holder has closed the lock's Done channel, and releases the grant. It has no effect on a request
	// that isn't a revoked grant.
	OpConfirm OpKind = 3
	// OpForce starts a request that revokes all grants on Op.Key, whichever sessions hold them.
	// Outcome: OutSettled once they are released, or OutFailed with CodeNotHeld.
	//
	// If Op.Options is set, it revokes only the grant with the token in Options.Fence. The outcome is
	// then immediate: OutSettled, or OutFailed with CodeHeld if the key is held under other tokens.
	OpForce OpKind = 4
	// OpForget discards a request that holds nothing. The session sends it after OutFailed or
	// OutSettled. It produces no outcome, and never releases a grant or cancels a waiter.
	//
	// A session also sends OpForget immediately before a waiter's OpFinish to mark an orderly
	// cancellation, such as a job stopping or the process shutting down. The statistics then don't
	// count the request as abandoned.
	OpForget OpKind = 5
)

// Op is an operation on one of a session's requests. Fields that don't apply to Kind are zero.
type Op struct {
	Kind OpKind
	Try  bool // for OpAcquire and OpRequest: fail instead of waiting
	// Seq identifies the request. A session numbers its requests 1, 2, 3 and so on. OpAcquire,
	// OpForce, OpRequest, OpRelease, OpAdopt and OpReturn start a request; the other kinds refer to an
	// existing one.
	Seq uint64
	Key string // the key, for OpAcquire and OpForce
	// Options holds the arguments of OpRequest, OpSetTimeLimit, OpRelease, OpAdopt and OpReturn. It is
	// optional for OpForce.
	Options *RequestOptions

	// Keys is the number of keys in the request; 0 is treated as 1. The leader uses this count to
	// limit the work in one log entry. It is only set for OpFinish, OpConfirm, OpExpire and
	// OpDowngrade, which affect all of a request's keys without naming them.
	Keys int
}

// Encode appends o.
func (o Op) Encode(w *Writer) {
	switch o.Kind {
	case OpAcquire:
		w.Array(4)
		w.Uint(uint64(o.Kind))
		w.Uint(o.Seq)
		w.String(o.Key)
		w.Bool(o.Try)
	case OpForce:
		if o.Options != nil {
			w.Array(4)
		} else {
			w.Array(3)
		}
		w.Uint(uint64(o.Kind))
		w.Uint(o.Seq)
		w.String(o.Key)
		if o.Options != nil {
			w.Uint(o.Options.Fence)
		}
	case OpRequest:
		o.encodeRequest(w)
	case OpSetTimeLimit:
		w.Array(4)
		w.Uint(uint64(o.Kind))
		w.Uint(o.Seq)
		w.Int(o.Options.Time)
		w.Uint(o.Options.Revision)
	case OpRelease, OpAdopt, OpReturn:
		w.Array(3)
		w.Uint(uint64(o.Kind))
		w.Uint(o.Seq)
		o.Options.Handle.Encode(w)
	default:
		if o.Keys > 1 {
			w.Array(3)
		} else {
			w.Array(2)
		}
		w.Uint(uint64(o.Kind))
		w.Uint(o.Seq)
		if o.Keys > 1 {
			w.Uint(uint64(o.Keys))
		}
	}
}

// DecodeOp reads one Op. The caller must check r.Err.
func DecodeOp(r *Reader) Op {
	f := r.Fields("operation", 2)
	o := Op{Kind: OpKind(small(r)), Seq: r.Uint()}
	switch o.Kind {
	case OpAcquire:
		f.Require(2)
		o.Key = r.String(MaxKey)
		o.Try = r.Bool()
	case OpForce:
		f.Require(1)
		o.Key = r.String(MaxKey)
		if f.More() {
			o.Options = &RequestOptions{Fence: r.Uint()}
		}
	case OpRequest:
		f.Require(10)
		decodeRequest(r, &o)
	case OpSetTimeLimit:
		f.Require(2)
		decodeTime(r, &o)
	case OpRelease, OpAdopt, OpReturn:
		f.Require(1)
		o.Options = &RequestOptions{Handle: DecodeHandle(r)}
	case OpFinish, OpConfirm, OpForget, OpExpire, OpDowngrade:
		if f.More() {
			o.Keys = int(small(r))
			if o.Keys < 2 || o.Keys > MaxKeys {
				r.Fail("operation %d on %d keys", o.Kind, o.Keys)
			}
		}
	default:
		r.Fail("unknown operation %d", o.Kind)
	}
	f.End()
	if o.Seq == 0 || o.Seq > MaxSeq {
		r.Fail("operation %d with sequence number %d", o.Kind, o.Seq)
	}
	if (o.Kind == OpAcquire || o.Kind == OpForce) && o.Key == "" {
		r.Fail("operation %d without a key", o.Kind)
	}
	return o
}

// EncodeOps appends a list of ops.
func EncodeOps(w *Writer, ops []Op) {
	w.Array(len(ops))
	for _, o := range ops {
		o.Encode(w)
	}
}

// DecodeOps reads a list of at most MaxOps ops.
func DecodeOps(r *Reader) []Op {
	n := r.Array(MaxOps)
	ops := make([]Op, 0, min(n, r.Len()/3+1)) // an op takes at least three bytes
	for range n {
		o := DecodeOp(r)
		if r.Err() != nil {
			return nil
		}
		ops = append(ops, o)
	}
	return ops
}

// small reads an unsigned number that must fit in a byte.
func small(r *Reader) uint8 {
	v := r.Uint()
	if v > 255 {
		r.Fail("%d does not fit in a byte", v)
		return 0
	}
	return uint8(v)
}

// OutcomeKind indicates what happened to a request.
type OutcomeKind uint8

const (
	OutGranted OutcomeKind = 1 // the request was granted; the outcome has the token and time
	OutFailed  OutcomeKind = 2 // the request holds nothing; Code and Text give the reason
	OutEnded   OutcomeKind = 3 // the request is finished; acknowledges OpFinish
	OutRevoked OutcomeKind = 4 // the grant was revoked; the holder must stop and send OpConfirm
	OutSettled OutcomeKind = 5 // an OpForce or OpRelease has completed
)

// Code is the reason for a failure or a revocation. The client converts it to a sentinel error of
// package distlock.
type Code uint8

const (
	CodeOK Code = 0
	// CodeHeld means that a TryLock failed. It becomes ErrHeld, unless Outcome.ClusterWaits reports
	// that the cluster isn't granting any locks.
	CodeHeld         Code = 1
	CodeNotHeld      Code = 2 // ErrNotHeld: the key or grant isn't held
	CodeForced       Code = 3 // ErrForced: the grant was force-unlocked
	CodeLimit        Code = 4 // ErrLimit; Text identifies the limit
	CodeInvalid      Code = 5 // ErrInvalid; Text gives the reason
	CodeNameTaken    Code = 6 // another session already has the requested name
	CodeSessionEnded Code = 7 // the session does not exist
	CodeNotOpen      Code = 8 // the cluster is still forming, or isn't granting locks yet
	CodeStale        Code = 9 // the command was based on outdated state and had no effect
)

// Outcome notifies a session of what happened to one of its requests. See Link for how it differs
// from the reply to a proposal.
type Outcome struct {
	Kind  OutcomeKind
	Code  Code
	Seq   uint64
	Fence uint64
	// Since is when the grant was made, in microseconds since 1970 on the leader's wall clock. It is
	// for display only.
	Since int64
	Text  string
	Grant *Grant // the adopted grant, for OutAdopted
	// Holder is the name of the process blocking the request, for OutQueued and CodeHeld. It is "" if
	// there is none, or if the outcome is a stored failure being resent.
	Holder string
	// Expiry replaces Holder if a detached lock or a cooldown blocks the request. It may be nil.
	Expiry *Expiry
}

// An Expiry describes a detached lock or a cooldown to a caller that it blocks. It is for display
// only.
type Expiry struct {
	Left     int64  // ms until it ends
	Acquirer string // the process that acquired the detached lock; "" if unknown, or for a cooldown
}

// Encode appends o.
func (o Outcome) Encode(w *Writer) {
	switch {
	case o.Expiry != nil:
		w.Array(9)
	case o.Kind == OutAdopted || o.Holder != "":
		w.Array(7)
	default:
		w.Array(6)
	}
	w.Uint(uint64(o.Kind))
	w.Uint(o.Seq)
	w.Uint(o.Fence)
	w.Int(o.Since)
	w.Uint(uint64(o.Code))
	w.String(o.Text)
	switch {
	case o.Kind == OutAdopted:
		o.Grant.Encode(w)
	case o.Expiry != nil:
		w.String(o.Holder)
		w.Int(o.Expiry.Left)
		w.String(o.Expiry.Acquirer)
	case o.Holder != "":
		w.String(o.Holder)
	}
}

// DecodeOutcome reads one Outcome.
func DecodeOutcome(r *Reader) Outcome {
	f := r.Fields("outcome", 6)
	o := Outcome{
		Kind: OutcomeKind(small(r)), Seq: r.Uint(), Fence: r.Uint(), Since: r.Int(),
		Code: Code(small(r)), Text: r.Text(MaxText),
	}
	if o.Kind == OutAdopted {
		f.Require(1)
		o.Grant = DecodeGrant(r)
	} else if f.More() {
		o.Holder = r.Text(MaxName)
		if f.More() {
			f.Require(1)
			o.Expiry = &Expiry{Left: min(max(0, r.Int()), MaxTime), Acquirer: r.Text(MaxName)}
		}
	}
	f.End()
	return o
}

// EncodeOutcomes appends a list of outcomes.
func EncodeOutcomes(w *Writer, outs []Outcome) {
	const usualNumbers = 32 // typical size of an outcome, excluding its strings
	size := 0
	for i := range outs {
		size += usualNumbers + len(outs[i].Text) + len(outs[i].Holder)
	}
	w.buf.Grow(size) // growing by doubling would allocate about three times as much
	w.Array(len(outs))
	for _, o := range outs {
		o.Encode(w)
	}
}

// MaxOutcomes bounds the number of outcomes in one message.
const MaxOutcomes = 1 << 17

// DecodeOutcomes reads a list of at most MaxOutcomes outcomes.
func DecodeOutcomes(r *Reader) []Outcome {
	n := r.Array(MaxOutcomes)
	outs := make([]Outcome, 0, min(n, r.Len()/7+1)) // an outcome takes at least seven bytes
	for range n {
		o := DecodeOutcome(r)
		if r.Err() != nil {
			return nil
		}
		outs = append(outs, o)
	}
	return outs
}

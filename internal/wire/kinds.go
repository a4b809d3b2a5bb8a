package wire

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
)

// Format is the newest log format version that this release can read and write.
const Format = 6

// MinFormat is the oldest log format that leaders write. Every supported release reads it.
const MinFormat = 5

// Limits on a single request.
const (
	MaxKeys    = 64                        // keys of one request
	MaxValue   = 4 << 10                   // bytes in the value attached to a grant
	MaxWhere   = 255                       // bytes in a request's source location
	MaxUnits   = 1<<31 - 1                 // units of a semaphore
	MaxTime    = 30 * 24 * 60 * 60 * 1_000 // ms that a grant or a cooldown may last
	maxCounter = 1 << 62                   // maximum session ID or counter, far below overflow
)

// These additional kinds of Op support lock modes, time limits and handles.
const (
	// OpRequest starts a lock request, like OpAcquire, but supports every kind of lock. Options holds
	// the keys, the mode and the other arguments.
	OpRequest OpKind = 6
	// OpExpire releases a grant, like OpFinish, but is recorded as an expiry and starts the grant's
	// cooldown. The holder's process sends it when the grant's TTL runs out. Outcome: OutEnded.
	OpExpire OpKind = 7
	// OpSetTimeLimit detaches the grant identified by Op.Seq from its session. The grant then lasts
	// for Options.Time after the operation commits, even if the session terminates sooner. Another
	// OpSetTimeLimit with a higher Options.Revision replaces the limit. Outcome: OutUpdated, or
	// OutEnded if the grant is gone.
	OpSetTimeLimit OpKind = 8
	// OpDowngrade converts an exclusive grant to a shared one with the same fencing token. Outcome:
	// OutUpdated, or OutEnded if the grant is gone.
	OpDowngrade OpKind = 9
	// OpRelease starts a request that revokes the grant identified by Options.Handle. Outcome:
	// OutSettled once the grant is released, or OutFailed with CodeNotHeld.
	OpRelease OpKind = 10
	// OpAdopt starts a request that takes over the grant identified by Options.Handle. Outcome:
	// OutAdopted once the previous holder has released it, or OutFailed with CodeNotHeld.
	OpAdopt OpKind = 11
	// OpReturn unlocks the detached grant identified by Options.Handle. The process that acquired the
	// grant sends this operation if the grant has outlived its session. It has no effect if the grant
	// was adopted. Outcome: OutEnded, even if the grant was already gone.
	OpReturn OpKind = 12
)

// Outcome kinds for OpRequest, OpSetTimeLimit, OpDowngrade and OpAdopt.
const (
	// OutQueued is sent when a request starts waiting, and again whenever the session resends the
	// request. The outcome's Fence, Since and Text fields describe a current holder of the key.
	// Outcome.Code is CodeNotOpen if the cluster isn't granting any locks.
	OutQueued OutcomeKind = 6
	// OutUpdated acknowledges OpSetTimeLimit or OpDowngrade. For OpSetTimeLimit, Outcome.Fence holds
	// the time limit's current Revision instead of a token. For OpDowngrade it is 0.
	OutUpdated OutcomeKind = 7
	OutAdopted OutcomeKind = 8 // OpAdopt succeeded; the outcome describes the adopted grant
)

// Codes for deadlocks, and for grants revoked through their handle. 14 is retired.
const (
	CodeDeadlock Code = 10 // ErrDeadlock; Text describes the cycle
	CodeMoved    Code = 11 // ErrMoved: another request adopted the grant
	CodeUnlocked Code = 12 // ErrUnlocked: another request released the grant by its handle
	CodeExpired  Code = 13 // ErrExpired: the time limit set by CallExtend ran out
)

// Mode is how a request holds its keys. The values are part of the log format.
type Mode uint8

const (
	Exclusive Mode = 0
	Shared    Mode = 1
	Units     Mode = 2 // the request holds some of a semaphore's units
)

// RequestOptions holds all of an operation's arguments that don't fit in Op itself. Fields that
// don't apply to the operation's kind are zero. The options must not be modified once they are
// sent.
type RequestOptions struct {
	// These fields are used by OpRequest.
	Keys []string // 1 to MaxKeys distinct keys in ascending order
	Mode Mode
	// Detaches means that an OpSetTimeLimit will follow, to detach the grant from its session. It is
	// only a hint for the leader, and isn't stored in the log.
	Detaches bool
	Limit    uint32 // the semaphore's capacity, if Mode is Units
	Weight   uint32 // how many units to acquire, if Mode is Units
	Under    uint64 // Op.Seq of the parent lock, held while making this request; 0 if none
	// TTL is the grant's lifetime in ms, or 0 for no limit. It is enforced by the holder's process.
	// The countdown restarts if another process adopts the grant.
	TTL      int64
	Cooldown int64 // ms that the keys stay blocked after the grant is lost, or 0
	Value    []byte
	Where    string

	Time     int64  // OpSetTimeLimit: ms until the grant expires
	Revision uint64 // OpSetTimeLimit: a higher revision replaces the previous time limit

	Fence uint64 // OpForce: the token of the grant to revoke

	Handle Handle // the grant that OpRelease, OpAdopt or OpReturn applies to
}

// Origin identifies the request that first received a grant.
type Origin struct{ Session, Seq uint64 }

func (o Origin) IsZero() bool { return o == Origin{} }

// Handle identifies a grant. Its Proof is a MAC, which prevents handles from being guessed.
type Handle struct {
	Origin
	Fence uint64
	Proof UUID
}

// NewHandle returns the handle for a grant, given the request that first received the grant and the
// nonce of that request's session. Only cluster members know the nonce, so a fencing token isn't
// enough to forge a handle.
func NewHandle(nonce UUID, o Origin, fence uint64) Handle {
	mac := hmac.New(sha256.New, nonce[:])
	var p [24]byte
	binary.BigEndian.PutUint64(p[:], o.Session)
	binary.BigEndian.PutUint64(p[8:], o.Seq)
	binary.BigEndian.PutUint64(p[16:], fence)
	mac.Write(p[:])
	h := Handle{Origin: o, Fence: fence}
	copy(h.Proof[:], mac.Sum(nil))
	return h
}

// Verify reports whether h was created with nonce.
func (h Handle) Verify(nonce UUID) bool {
	want := NewHandle(nonce, h.Origin, h.Fence)
	return hmac.Equal(want.Proof[:], h.Proof[:])
}

const handlePrefix = "dl1-"

// String returns h in the form that users see.
func (h Handle) String() string {
	p := make([]byte, 0, 40)
	p = binary.BigEndian.AppendUint64(p, h.Session)
	p = binary.BigEndian.AppendUint64(p, h.Seq)
	p = binary.BigEndian.AppendUint64(p, h.Fence)
	p = append(p, h.Proof[:]...)
	return handlePrefix + base64.RawURLEncoding.EncodeToString(p)
}

// ParseHandle parses the result of Handle.String.
func ParseHandle(s string) (Handle, error) {
	body, ok := strings.CutPrefix(s, handlePrefix)
	if !ok || len(body) != base64.RawURLEncoding.EncodedLen(40) {
		return Handle{}, fmt.Errorf("%w: not a lock handle", ErrMalformed)
	}
	p, err := base64.RawURLEncoding.Strict().DecodeString(body)
	if err != nil || len(p) != 40 { // the decoder skips line breaks, so p may be too short
		return Handle{}, fmt.Errorf("%w: not a lock handle", ErrMalformed)
	}
	h := Handle{
		Origin: Origin{binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])}, Fence: binary.BigEndian.Uint64(p[16:]),
		Proof: UUID(p[24:40]),
	}
	if !h.valid() {
		return Handle{}, fmt.Errorf("%w: not a lock handle", ErrMalformed)
	}
	return h, nil
}

func (h Handle) valid() bool {
	validSession := h.Session > 0 && h.Session <= maxCounter
	validSeq := h.Seq > 0 && h.Seq <= MaxSeq
	return validSession && validSeq && h.Fence > 0
}

// Encode appends h.
func (h Handle) Encode(w *Writer) {
	w.Array(4)
	w.Uint(h.Session)
	w.Uint(h.Seq)
	w.Uint(h.Fence)
	w.UUID(h.Proof)
}

// DecodeHandle reads a Handle.
func DecodeHandle(r *Reader) Handle {
	f := r.Fields("handle", 4)
	h := Handle{Origin: Origin{r.Uint(), r.Uint()}, Fence: r.Uint(), Proof: r.UUID()}
	f.End()
	if !h.valid() {
		r.Fail("handle of request %d of session %d with fence %d", h.Seq, h.Session, h.Fence)
	}
	return h
}

// EncodeKeys appends a list of keys.
func EncodeKeys(w *Writer, keys []string) {
	w.Array(len(keys))
	for _, k := range keys {
		w.String(k)
	}
}

// DecodeKeys reads 1 to MaxKeys keys, which must be in strictly ascending order.
func DecodeKeys(r *Reader) []string {
	n := r.Array(MaxKeys)
	if n == 0 {
		r.Fail("no key")
		return nil
	}
	keys := make([]string, 0, n)
	for range n {
		k := r.String(MaxKey)
		if k == "" || len(keys) > 0 && k <= keys[len(keys)-1] {
			r.Fail("keys are empty or not in ascending order")
			return nil
		}
		keys = append(keys, k)
	}
	return keys
}

func (o Op) encodeRequest(w *Writer) {
	a := o.Options
	w.Array(12)
	w.Uint(uint64(o.Kind))
	w.Uint(o.Seq)
	EncodeKeys(w, a.Keys)
	w.Bool(o.Try)
	w.Uint(uint64(a.Mode))
	w.Uint(uint64(a.Limit))
	w.Uint(uint64(a.Weight))
	w.Uint(a.Under)
	w.Int(a.TTL)
	w.Int(a.Cooldown)
	w.Blob(a.Value)
	w.String(a.Where)
}

func decodeRequest(r *Reader, o *Op) {
	a := &RequestOptions{Keys: DecodeKeys(r)}
	o.Options = a
	o.Try = r.Bool()
	a.Mode = Mode(small(r))
	a.Limit = units(r)
	a.Weight = units(r)
	a.Under = r.Uint()
	a.TTL = r.Int()
	a.Cooldown = r.Int()
	a.Value = r.Blob(MaxValue)
	a.Where = r.Text(MaxWhere)
	if why := a.invalidPart(); why != "" {
		r.Fail("request %d: %s", o.Seq, why)
	}
}

// invalidPart returns the name of an invalid option, or "" if all are valid.
func (a *RequestOptions) invalidPart() string {
	switch {
	case a.Mode > Units:
		return "mode"
	case !ValidUnits(a.Mode, a.Limit, a.Weight):
		return "units"
	case !timeOK(a.TTL) || !timeOK(a.Cooldown):
		return "time"
	case a.Under > MaxSeq:
		return "owner"
	}
	return ""
}

// ValidUnits reports whether limit and weight are valid for mode. A semaphore request needs a
// weight between 1 and its limit. For other modes, both must be 0.
func ValidUnits(mode Mode, limit, weight uint32) bool {
	if mode != Units {
		return limit == 0 && weight == 0
	}
	return weight >= 1 && weight <= limit && limit <= MaxUnits
}

func timeOK(ms int64) bool { return ms >= 0 && ms <= MaxTime }

func units(r *Reader) uint32 {
	v := r.Uint()
	if v > MaxUnits {
		r.Fail("%d units", v)
		return 0
	}
	return uint32(v)
}

func decodeTime(r *Reader, o *Op) {
	o.Options = &RequestOptions{Time: r.Int(), Revision: r.Uint()}
	validTime := o.Options.Time > 0 && o.Options.Time <= MaxTime
	validRevision := o.Options.Revision > 0 && o.Options.Revision <= maxCounter
	if !validTime || !validRevision {
		r.Fail("a time limit of %d ms", o.Options.Time)
	}
}

// Grant describes a grant to the session that adopts it.
type Grant struct {
	Keys   []string
	Mode   Mode
	Limit  uint32
	Weight uint32
	TTL    int64 // the grant's time to live in ms, or 0 if it has none
}

// Encode appends g.
func (g *Grant) Encode(w *Writer) {
	w.Array(5)
	EncodeKeys(w, g.Keys)
	w.Uint(uint64(g.Mode))
	w.Uint(uint64(g.Limit))
	w.Uint(uint64(g.Weight))
	w.Int(g.TTL)
}

// DecodeGrant reads a Grant.
func DecodeGrant(r *Reader) *Grant {
	f := r.Fields("grant", 5)
	g := &Grant{Keys: DecodeKeys(r), Mode: Mode(small(r)), Limit: units(r), Weight: units(r), TTL: r.Int()}
	f.End()
	if g.Mode > Units || !timeOK(g.TTL) {
		r.Fail("grant of mode %d", g.Mode)
	}
	return g
}

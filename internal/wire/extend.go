package wire

// ExtendCall is the body of CallExtend. It gives the detached grant identified by Handle a new
// expiry.
type ExtendCall struct {
	Handle Handle
	Time   int64 // milliseconds from now until the grant expires
}

// Encode returns the body of a CallExtend.
func (c ExtendCall) Encode() []byte {
	w := NewWriter()
	c.Handle.Encode(w)
	w.Int(c.Time)
	return w.Bytes()
}

// DecodeExtendCall is the inverse of Encode.
func DecodeExtendCall(body []byte) (ExtendCall, error) {
	r := NewReader(body)
	c := ExtendCall{Handle: DecodeHandle(r), Time: r.Int()}
	if c.Time <= 0 || c.Time > MaxTime {
		r.Fail("a time limit of %d ms", c.Time)
	}
	return c, r.End()
}

// ExtendReply is the response to an ExtendCall.
type ExtendReply struct {
	Code Code
	// Cooldown is the lock's cooldown in ms, which counts toward ShortLimit.
	Cooldown int64
	// IsRefused means that nothing was changed, because the cluster's Retention is Refused.
	IsRefused bool
}

// Encode returns the reply to a CallExtend.
func (e ExtendReply) Encode() []byte {
	w := NewWriter()
	w.Uint(uint64(e.Code))
	w.String("") // retired
	w.Int(e.Cooldown)
	w.Bool(e.IsRefused)
	return w.Bytes()
}

// DecodeExtendReply is the inverse of Encode.
func DecodeExtendReply(body []byte) (ExtendReply, error) {
	r := NewReader(body)
	e := ExtendReply{Code: Code(small(r))}
	r.Text(MaxReason) // retired
	e.Cooldown, e.IsRefused = r.Int(), r.Bool()
	return e, r.End()
}

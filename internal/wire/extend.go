package wire

// ExtendCall is the body of CallExtend. It lets the detached grant of Handle end after Time.
type ExtendCall struct {
	Handle Handle
	Time   int64 // ms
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

// EncodeCode returns a reply that has only a Code.
func EncodeCode(c Code) []byte {
	w := NewWriter()
	w.Uint(uint64(c))
	return w.Bytes()
}

// DecodeCode is the inverse of EncodeCode.
func DecodeCode(body []byte) (Code, error) {
	r := NewReader(body)
	c := Code(small(r))
	return c, r.End()
}

package wire

// Successor identifies the server that is expected to lead next. It is the body of MsgTermEnded
// during a leadership transfer.
type Successor struct {
	Server UUID
	Addr   string
}

const successorFields = 2

// Encode returns the body of the message.
func (s Successor) Encode() []byte {
	w := NewWriter()
	w.Array(successorFields)
	w.UUID(s.Server)
	w.String(s.Addr)
	return w.Bytes()
}

// DecodeSuccessor decodes the result of Successor.Encode.
func DecodeSuccessor(body []byte) (Successor, error) {
	r := NewReader(body)
	f := r.Fields("successor", successorFields)
	s := Successor{Server: r.UUID(), Addr: r.Text(MaxAddr)}
	f.End()
	return s, r.End()
}

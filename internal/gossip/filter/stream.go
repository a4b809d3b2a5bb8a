package filter

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
)

// A gossip stream carries one message in each direction. The whole message is read and validated
// before memberlist gets its first byte. Memory is allocated as bytes arrive, never for a declared
// length.
const (
	// maxExchange bounds one stream message, in bytes. A member list needs about 300 bytes per
	// process.
	maxExchange = 8 << 20
	// freeExchange is how many bytes each stream may buffer without drawing on the shared memory
	// budget. It is enough for a probe or a list of 200 processes, so those never fail for lack of
	// budget.
	freeExchange = 64 << 10
	allExchanges = 16 << 20 // bytes in the budget that all streams share
	maxNodes     = 2 * MaxMembers
	// minNode is the minimum size of an encoded node, in bytes. memberlist allocates about 100 bytes
	// per node, so smaller nodes would let a short message cause a large allocation.
	minNode  = 64
	readStep = 4 << 10
)

var errOverBudget = errors.New("gossip: incoming streams exceed their memory budget")

// budget is the memory budget shared by all incoming streams. It counts the bytes that each stream
// buffers beyond its own allowance, freeExchange.
type budget struct {
	mu   sync.Mutex // guards used
	used int
}

func (b *budget) tryReserve(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > allExchanges {
		return false
	}
	b.used += n
	return true
}

func (b *budget) release(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
}

// Incoming receives a stream's single incoming message. It is not safe for concurrent use.
type Incoming struct {
	budget     *budget
	ciphers    ciphers
	label      string
	otherLabel string // the label our group would use if encryption were toggled
	// accepted is true if the peer dialed the stream, so the message is a request and starts with a
	// label. Otherwise the message is a reply.
	accepted bool

	buf   []byte
	held  int    // bytes of memory reserved for this stream (see Incoming.hold)
	state []byte // the application payload sent with a member list, if any
}

// NewIncoming returns the receiver for one stream. Pass true if the peer dialed the stream, and
// false if this process did. The caller must call Drop when the stream is closed.
func (f *Filter) NewIncoming(accepted bool) Incoming {
	return Incoming{
		budget: &f.budget, ciphers: f.ciphers, label: f.label, otherLabel: f.otherLabel,
		accepted: accepted,
	}
}

// UserState returns the application payload (memberlist's "user state") that came with a member
// list. It is empty for other messages.
func (m *Incoming) UserState() []byte { return m.state }

// Receive reads the whole message from c, validates it, and returns it decrypted. It blocks at most
// until c's deadline. If the sender is at fault, the error is a *Rejection.
func (m *Incoming) Receive(c net.Conn) ([]byte, error) {
	at := 0
	if m.accepted {
		n, err := m.readLabel(c)
		if err != nil {
			return nil, err
		}
		at = n
	}
	if err := m.need(c, at+1); err != nil {
		return nil, err
	}
	sealed := m.buf[at] == msgSealed
	switch {
	case sealed && m.ciphers == nil:
		return nil, reject(NoLocalSecret)
	case !sealed && m.ciphers != nil:
		return nil, reject(OtherSecret)
	case sealed:
		err := m.openSealed(c, at) // decrypts the message in m.buf
		return m.buf, err
	}
	x := streamParser{isReply: !m.accepted}
	for {
		rest, err := x.advance(m.buf[at:])
		at = len(m.buf) - len(rest)
		switch {
		case err == nil && len(rest) > 0: // no bytes may follow the message
			return nil, reject(Malformed)
		case err == nil:
			m.keepState(x.state)
			return m.buf, nil
		case !errors.Is(err, errShort):
			return nil, reject(Malformed)
		case len(rest) > x.maxPending():
			return nil, reject(Malformed)
		}
		if err := m.readMore(c); err != nil {
			return nil, err
		}
	}
}

// readLabel checks the label, and returns its size in bytes, including its header.
func (m *Incoming) readLabel(c net.Conn) (int, error) {
	if err := m.need(c, 2); err != nil {
		return 0, err
	}
	if m.buf[0] != labelMark {
		return 0, reject(Malformed)
	}
	n := 2 + int(m.buf[1])
	if err := m.need(c, n); err != nil {
		return 0, err
	}
	switch group := string(m.buf[2:n]); {
	case group == m.label:
		return n, nil
	case group == m.otherLabel && m.ciphers == nil:
		return 0, reject(NoLocalSecret)
	case group == m.otherLabel:
		return 0, reject(OtherSecret)
	}
	return 0, reject(OtherGroup)
}

// openSealed reads an encrypted message, validates the plaintext, and replaces the ciphertext in
// m.buf with it.
func (m *Incoming) openSealed(c net.Conn, at int) error {
	const head = 5 // type and length
	if err := m.need(c, at+head); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(m.buf[at+1:])
	if n > maxExchange {
		return reject(Malformed)
	}
	if err := m.need(c, at+head+int(n)); err != nil {
		return err
	}
	body := m.buf[at+head:]
	if len(body) > int(n) {
		return reject(Malformed)
	}
	if !m.hold(int(n)) { // reserve memory for the temporary plaintext
		return errOverBudget
	}
	defer m.release(int(n))
	plain, err := m.ciphers.open(nil, body, append(m.buf[at:at+head:at+head], m.label...))
	if err != nil {
		return reject(OtherSecret)
	}
	x := streamParser{isReply: !m.accepted}
	if rest, err := x.advance(plain); err != nil || len(rest) > 0 {
		return reject(Malformed)
	}
	m.keepState(x.state)
	m.buf = append(m.buf[:at], plain...)
	return nil
}

// keepState stores the application payload that came with a member list, unless it is too large.
func (m *Incoming) keepState(state []byte) {
	if len(state) <= maxUserState {
		m.state = slices.Clone(state)
	}
}

// need reads until m.buf has n bytes.
func (m *Incoming) need(c net.Conn, n int) error {
	for len(m.buf) < n {
		if err := m.readMore(c); err != nil {
			return err
		}
	}
	return nil
}

func (m *Incoming) readMore(c net.Conn) error {
	if len(m.buf) > maxExchange {
		return reject(Malformed)
	}
	if cap(m.buf)-len(m.buf) < readStep {
		grown := max(2*cap(m.buf), readStep)
		if !m.hold(grown - cap(m.buf)) {
			return errOverBudget
		}
		m.buf = slices.Grow(m.buf, grown-len(m.buf))
	}
	n, err := c.Read(m.buf[len(m.buf):cap(m.buf)])
	m.buf = m.buf[:len(m.buf)+n]
	if n > 0 {
		return nil
	}
	endsWithinMessage := errors.Is(err, io.EOF) && len(m.buf) > 0
	if err == nil || endsWithinMessage {
		return io.ErrUnexpectedEOF
	}
	return err
}

// hold reserves n more bytes of memory for this stream, and reports whether the shared budget
// allowed it. Call release to give the bytes back.
func (m *Incoming) hold(n int) bool {
	over := max(m.held+n-freeExchange, 0) - max(m.held-freeExchange, 0)
	if over > 0 && !m.budget.tryReserve(over) {
		return false
	}
	m.held += n
	return true
}

func (m *Incoming) release(n int) {
	if over := max(m.held-freeExchange, 0) - max(m.held-n-freeExchange, 0); over > 0 {
		m.budget.release(over)
	}
	m.held -= n
}

// Drop discards the message and returns its memory to the shared budget.
func (m *Incoming) Drop() {
	m.release(m.held)
	m.buf = nil
}

// streamParser validates the plaintext message of a stream incrementally.
type streamParser struct {
	isReply bool
	begun   bool // the message type and its header map have been parsed
	nodes   int  // nodes left to read
	user    int  // bytes of application payload (memberlist's "user state") left to read
	state   []byte
}

// maxPending returns the limit on bytes that have been received but not yet parsed. The limit
// allows for one incomplete msgpack map or, once all nodes are parsed, for the application payload.
func (x *streamParser) maxPending() int {
	if x.begun && x.nodes == 0 {
		return x.user
	}
	return maxErrorText + maxFields*(maxText+maxFieldName)
}

// advance parses as much of b as possible, and returns the rest. The error is nil if the message is
// complete, and errShort if more bytes are needed.
func (x *streamParser) advance(b []byte) ([]byte, error) {
	if !x.begun {
		rest, err := x.begin(b)
		if err != nil {
			return b, err
		}
		b = rest
		x.begun = true
	}
	for ; x.nodes > 0; x.nodes-- {
		f := fields{b}
		if err := f.readNode(); err != nil {
			return b, err
		}
		if len(b)-len(f.b) < minNode {
			return b, errMalformed
		}
		b = f.b
	}
	if len(b) < x.user {
		return b, errShort
	}
	x.state = b[:x.user]
	b, x.user = b[x.user:], 0
	return b, nil
}

// begin reads the message type and the map that follows it.
func (x *streamParser) begin(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return b, errShort
	}
	switch b[0] {
	case msgPushPull:
	case msgPing:
		if x.isReply {
			return b, errMalformed
		}
	case msgAck, msgError:
		if !x.isReply {
			return b, errMalformed
		}
	default:
		return b, errMalformed
	}
	var nodes, user uint64
	f := fields{b[1:]}
	err := f.read(func(name string, n uint64) {
		switch name {
		case "Nodes":
			nodes = n
		case "UserStateLen":
			user = n
		}
	}, nil)
	switch {
	case err != nil:
		return b, err
	case b[0] != msgPushPull:
	case nodes > maxNodes || user > maxExchange:
		return b, errMalformed
	default:
		x.nodes, x.user = int(nodes), int(user)
	}
	return f.b, nil
}

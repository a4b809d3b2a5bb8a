package replica

import (
	"io"
	"math"
	"net"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// Bug (hazards 19 and 22): for some values, Raft's decoder allocates the declared length before the
// data arrives, so a ten-byte message can cost 4 GiB. Raft also reads snapshots without a deadline,
// and parses the body of a rejected snapshot as further requests.
//
// Workaround: a walker validates every msgpack header on a stream before Raft's decoder sees it.

// checkRequests wraps a stream that Raft accepted. Reading fails when the peer declares a length or
// type that Raft never sends.
func checkRequests(conn net.Conn) net.Conn { return &acceptedConn{walkedConn{Conn: conn}} }

// checkResponses wraps a stream that Raft dialed. Reading fails when the peer's response declares a
// length or type that Raft never sends.
func checkResponses(conn net.Conn) net.Conn {
	return &walkedConn{Conn: conn, walker: walker{responses: true}}
}

// walkedConn is a stream whose Read only returns bytes that have been validated as part of a Raft
// message (see walker). It doesn't support concurrent reads, which Raft never makes.
type walkedConn struct {
	net.Conn
	walker   walker
	buffered []byte // bytes read past the end of a request, not yet checked
	err      error  // if set, all further reads return this error
}

func (c *walkedConn) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	if len(c.buffered) > 0 {
		n, err := c.walker.take(c.buffered[:min(len(c.buffered), len(p))])
		copy(p, c.buffered[:n])
		c.buffered = c.buffered[n:]
		if len(c.buffered) == 0 {
			c.buffered = nil
		}
		c.err = err
		return n, err
	}
	n, err := c.Conn.Read(p)
	passed, refused := c.walker.take(p[:n])
	switch {
	case refused != nil:
		c.err = refused
		return passed, refused
	case passed < n:
		c.buffered = slices.Clone(p[passed:n])
		// It is safe to drop err here, because the next read from c.Conn returns it again.
		return passed, nil
	}
	return n, err
}

type acceptedConn struct{ walkedConn }

// snapshotReadTimeout bounds each read of a snapshot's body. Raft reads snapshots on its main loop
// without a timeout, and can't vote or campaign until it is done. The value is longer than an RPC
// timeout, because a failed transfer has to start over.
const snapshotReadTimeout = 3 * time.Second

func (c *acceptedConn) Read(p []byte) (int, error) {
	if c.walker.pending == 0 {
		return c.walkedConn.Read(p)
	}
	if err := c.SetReadDeadline(time.Now().Add(snapshotReadTimeout)); err != nil {
		return 0, err
	}
	n, err := c.walkedConn.Read(p)
	if err != nil {
		return n, err // io.EOF must not be wrapped
	}
	return n, c.SetReadDeadline(time.Time{})
}

// Write sends Raft's response to the last request, after which Raft reads the next one. If a
// snapshot request is rejected up front, by checkRequest or for its protocol version, the response
// is sent without reading the body. Raft would then decode the unchecked body as requests. To
// prevent that, all reads after such a response return io.EOF. A Raft leader closes the stream at
// that point anyway.
func (c *acceptedConn) Write(p []byte) (int, error) {
	if c.walker.pending > 0 {
		c.err = io.EOF
	}
	return c.Conn.Write(p)
}

// Limits for messages on a Raft stream. Raft's decoder allocates the full declared length up front
// only for timestamps. For all other values it allocates as the data arrives, in steps of 256 KiB
// or 4,096 list elements.
const (
	// maxEntries limits the length of any list in a message, such as a request's log entries. It is
	// far above maxAppendEntries, the most entries that a leader sends in one request.
	maxEntries = 1024
	maxData    = 8 << 20 // maximum size of a log entry, in bytes; equals raftfsm.MaxEntry
	// maxRequest limits a request's size in bytes, excluding any snapshot body. It is far above
	// maxAppendBytes, the size to which a leader trims its requests.
	maxRequest  = 1 << 30
	maxResponse = 64 << 10
	maxTime     = 16 // maximum bytes in a timestamp or any other msgpack extension value
	maxFields   = 64 // maximum fields in a struct; Raft's requests have at most 15
	maxNested   = 8  // maximum nesting depth; a request with entries needs 3 levels
)

// Raft's RPC type codes, sent as the first byte of a request. To validate a stream, we only need
// the code for InstallSnapshot and the highest valid code.
const (
	kindSnapshot = 2
	kindLast     = 4
)

// A response consists of an error string followed by a body. These values of walker.kind indicate
// which of the two is being read.
const (
	responseError = 0
	responseBody  = 1
)

// walker parses the msgpack headers on a Raft stream, regardless of how the stream is split into
// reads, and rejects any header that declares something Raft never sends. It only accepts input
// that Raft's decoder parses the same way, so the two always agree on where the headers are.
//
// A request is a one-byte RPC type code followed by a map. A snapshot request is followed by a body
// whose length is given by the request's Size field. A response is a string followed by a map.
// Structs must be encoded as maps with named fields. The decoder would also accept lists, but then
// we could only recognize a timestamp by its position.
type walker struct {
	responses bool // the stream carries responses rather than requests

	inside bool   // true while we are partway through a message
	kind   byte   // a request's RPC type code; in a response, responseError or responseBody
	total  uint64 // bytes that the message's headers have declared so far
	depth  int
	left   [maxNested + 1]uint64 // values remaining at each depth, including map keys
	list   [maxNested + 1]bool   // per depth: true in a list, false in a map

	// seen collects the current msgpack header. For a field name or a snapshot's size, it collects the
	// value too.
	seen    [32]byte
	have    int    // how many bytes of the buffer above are filled
	need    int    // how many bytes the buffer must hold before we check them
	checked bool   // the buffered header is valid, and we are collecting its value
	skip    uint64 // remaining bytes of a value that needs no check
	isTime  bool   // the next value is a timestamp
	isSize  bool   // the next value is a snapshot's size
	sized   bool   // the request's Size field has been read
	size    int64  // length of the snapshot body, from the request's Size field
	pending int64  // remaining bytes of a snapshot's body
}

// take validates the next bytes of the stream, p, and returns how many of them Raft may read.
// Unless it fails, it stops early only at the end of a request or of a snapshot's body, and the
// caller passes the remainder to the next call. The count never includes the last byte of a
// rejected header, so Raft can't decode that header.
func (w *walker) take(p []byte) (n int, err error) {
	for n < len(p) {
		switch {
		case w.pending > 0:
			k := min(w.pending, int64(len(p)))
			w.pending -= k
			return int(k), nil
		case !w.inside:
			k, err := w.begin(p[n])
			n += k
			if err != nil {
				return n, err
			}
			continue
		case w.skip > 0:
			k := min(w.skip, uint64(len(p)-n))
			w.skip -= k
			n += int(k)
		default:
			k, err := w.gather(p[n:])
			n += k
			if err != nil {
				return n, err
			}
		}
		if w.isComplete() {
			w.end()
			if !w.responses {
				return n, nil
			}
		}
	}
	return n, nil
}

// isComplete reports whether the last byte of the current message has been read.
func (w *walker) isComplete() bool {
	allValuesBegun := w.depth == 0 && w.left[0] == 0
	withinValue := w.have > 0 || w.skip > 0
	return allValuesBegun && !withinValue
}

// begin starts a new message, given its first byte. It returns the number of bytes that precede the
// message's msgpack value: 1 for a request, which starts with an RPC type code, and 0 for a
// response.
func (w *walker) begin(first byte) (n int, err error) {
	w.inside = true
	w.left[0] = 1
	if w.responses {
		return 0, nil
	}
	if first > kindLast {
		return 0, refuse("a Raft request of unknown kind %d", first)
	}
	w.kind = first
	return 1, nil
}

// end resets the walker after a complete message.
func (w *walker) end() {
	w.pending = w.size
	w.inside = false
	w.total = 0
	w.size = 0
	w.sized = false
	if w.responses {
		w.kind = responseBody - w.kind // alternate between responseError and responseBody
	}
}

// gather buffers bytes from p until it has a complete msgpack header, and then checks the header.
// If the header starts a field name or a snapshot's size, gather buffers and checks that value too.
func (w *walker) gather(p []byte) (n int, err error) {
	if w.have == 0 {
		w.need = 1 + width(p[0])
	}
	n = copy(w.seen[w.have:w.need], p)
	w.have += n
	if w.have < w.need {
		return n, nil
	}
	if !w.checked {
		if err := w.checkHeader(w.seen[:w.have]); err != nil {
			return n - 1, err
		}
		// If checkHeader asked for more bytes, keep buffering: the value must be inspected too.
		w.checked = w.have < w.need
		if w.checked {
			return n, nil
		}
	}
	if err := w.inspect(w.seen[:w.have]); err != nil {
		return n - 1, err
	}
	w.have = 0
	w.checked = false
	return n, nil
}

// width returns the size in bytes of the length field that follows the msgpack type code c, or 0 if
// there is no such field.
func width(c byte) int {
	switch c {
	case msgpcode.Str8, msgpcode.Bin8, msgpcode.Ext8:
		return 1
	case msgpcode.Str16, msgpcode.Bin16, msgpcode.Ext16, msgpcode.Array16, msgpcode.Map16:
		return 2
	case msgpcode.Str32, msgpcode.Bin32, msgpcode.Ext32, msgpcode.Array32, msgpcode.Map32:
		return 4
	}
	return 0
}

// atName reports whether the next value is a field name.
func (w *walker) atName() bool { return w.depth > 0 && !w.list[w.depth] && w.left[w.depth]%2 == 0 }

// checkHeader checks a header and prepares the walker for the bytes that follow it.
func (w *walker) checkHeader(head []byte) error {
	c := head[0]
	size, inside, ok := store.MeasureValue(head)
	if !ok {
		return refuse("a Raft message with the invalid type code %#x", c)
	}
	declared := size - uint64(len(head))
	limit := uint64(maxRequest)
	if w.responses {
		limit = maxResponse
	}
	w.total += size
	if w.total > limit {
		return refuse("a Raft message that claims %d bytes, limit %d", w.total, limit)
	}
	list := msgpcode.IsFixedArray(c) || c == msgpcode.Array16 || c == msgpcode.Array32
	fields := msgpcode.IsFixedMap(c) || c == msgpcode.Map16 || c == msgpcode.Map32
	name := w.atName()
	// A msgpack extension's declared size includes one byte for its type.
	longExtension := msgpcode.IsExt(c) && declared > 1+maxTime
	longTimestamp := w.isTime && !msgpcode.IsExt(c) && declared > maxTime
	switch {
	case w.depth == 0 && !w.mayBeginWith(c, fields):
		return refuse("a Raft message that begins with %#x", c)
	case name && (!msgpcode.IsFixedString(c) || declared == 0):
		return refuse("a Raft message with a field whose name begins with %#x", c)
	case list && w.list[w.depth]:
		return refuse("a Raft message with a list in a list")
	case list && inside > maxEntries, fields && inside > 2*maxFields:
		return refuse("a Raft message with a list or map of %d values", inside)
	case inside > 0 && w.depth == maxNested:
		return refuse("a Raft message nested deeper than %d levels", maxNested)
	case longExtension, longTimestamp:
		return refuse("a Raft message with a timestamp of %d bytes, limit %d", declared, maxTime)
	case declared > maxData:
		return refuse("a Raft message with a string of %d bytes, limit %d", declared, maxData)
	case w.isSize && !integer(c):
		return refuse("a snapshot whose size begins with %#x", c)
	}
	if name || w.isSize {
		w.need += int(declared)
	} else {
		w.skip = declared
	}
	w.isTime = false
	w.open(inside, list)
	return nil
}

// mayBeginWith reports whether the current message may begin with the type code c. isMap indicates
// whether c starts a map.
func (w *walker) mayBeginWith(c byte, isMap bool) bool {
	switch {
	case !w.responses:
		return isMap
	case w.kind == responseError:
		return msgpcode.IsString(c)
	}
	return isMap || c == msgpcode.Nil // the response to a failed request may have no body
}

// open updates the nesting state after a msgpack header. The arguments are the number of values
// nested under the header, and whether they form a list rather than a map.
func (w *walker) open(inside uint64, list bool) {
	w.left[w.depth]--
	if inside > 0 {
		w.depth++
		w.left[w.depth], w.list[w.depth] = inside, list
	}
	for w.depth > 0 && w.left[w.depth] == 0 {
		w.depth--
	}
}

// inspect validates a field name or a snapshot's size, given as a msgpack header followed by its
// contents. It does nothing for any other value. The header has already been checked.
func (w *walker) inspect(value []byte) error {
	if w.isSize {
		w.isSize = false
		w.sized = true
		w.size = number(value)
		if w.size < 0 {
			return refuse("a snapshot of %d bytes", w.size)
		}
		return nil
	}
	if !w.checked { // only a header was collected, so this isn't a field name
		return nil
	}
	name := value[1:]
	// Raft's decoder finds a field by searching a table of field names that are delimited by separator
	// bytes. A name containing a separator could match a different field, so reject unusual
	// characters.
	for _, b := range name {
		if b > 'z' || b < '0' {
			return refuse("a Raft message with the invalid field name %q", name)
		}
	}
	w.isTime = string(name) == "AppendedAt"
	inSnapshotRequest := !w.responses && w.kind == kindSnapshot && w.depth == 1
	w.isSize = inSnapshotRequest && string(name) == "Size"
	if w.isSize && w.sized {
		return refuse("a snapshot with two sizes")
	}
	return nil
}

func integer(c byte) bool {
	return msgpcode.IsFixedNum(c) || c >= msgpcode.Uint8 && c <= msgpcode.Int64
}

// number decodes an integer. The result is negative if the value overflows an int64.
func number(p []byte) int64 {
	c, digits := p[0], p[1:]
	if len(digits) == 0 {
		return int64(int8(c))
	}
	var u uint64
	for _, b := range digits {
		u = u<<8 | uint64(b)
	}
	if c <= msgpcode.Uint64 {
		return int64(min(u, math.MaxInt64+1))
	}
	unused := 64 - 8*len(digits)
	return int64(u<<unused) >> unused
}

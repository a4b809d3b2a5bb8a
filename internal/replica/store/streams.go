package store

import (
	"io"
	"net"
	"slices"
	"time"
)

// CheckRequests wraps a stream that Raft accepted. Reading fails when the peer declares a length or
// type that Raft never sends. Raft's decoder allocates some lengths before the bytes arrive, so ten
// bytes could otherwise cost 4 GiB.
func CheckRequests(conn net.Conn) net.Conn { return &acceptedConn{checkedConn{Conn: conn}} }

// CheckResponses is like Requests, but for a stream that Raft dialed.
func CheckResponses(conn net.Conn) net.Conn {
	return &checkedConn{Conn: conn, walker: walker{answers: true}}
}

// checkedConn passes on only the bytes that its walker has checked. Reads must not overlap; Raft's
// reads never do.
type checkedConn struct {
	net.Conn
	walker   walker
	buffered []byte // bytes read past the end of a request, not yet checked
	err      error  // if set, all further reads return this error
}

func (c *checkedConn) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	if len(c.buffered) > 0 {
		n, err := c.walker.take(c.buffered[:min(len(c.buffered), len(p))])
		copy(p, c.buffered[:n])
		if c.buffered = c.buffered[n:]; len(c.buffered) == 0 {
			c.buffered = nil
		}
		c.err = err
		return n, err
	}
	n, err := c.Conn.Read(p)
	ok, refused := c.walker.take(p[:n])
	switch {
	case refused != nil:
		c.err = refused
		return ok, refused
	case ok < n:
		c.buffered = slices.Clone(p[ok:n])
		return ok, nil // Conn returns err again at its next Read
	}
	return n, err
}

type acceptedConn struct{ checkedConn }

// snapshotPause is the timeout for each read of a snapshot's body. Raft reads a snapshot on its
// main loop without a timeout, and this server neither votes nor campaigns in the meantime.
const snapshotPause = 3 * time.Second

func (c *acceptedConn) Read(p []byte) (int, error) {
	if c.walker.pending == 0 {
		return c.checkedConn.Read(p)
	}
	if err := c.SetReadDeadline(time.Now().Add(snapshotPause)); err != nil {
		return 0, err
	}
	n, err := c.checkedConn.Read(p)
	if err != nil {
		return n, err // io.EOF must not be wrapped
	}
	return n, c.SetReadDeadline(time.Time{})
}

// Write sends Raft's response to the last request; Raft reads the next request afterwards. If Raft
// refuses a snapshot because of its header, it responds without reading the body. It would then
// decode the unchecked body as requests, so the stream ends after such a response. A Raft leader
// closes the stream at that point anyway.
func (c *acceptedConn) Write(p []byte) (int, error) {
	if c.walker.pending > 0 {
		c.err = io.EOF
	}
	return c.Conn.Write(p)
}

package mux

import (
	"net"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Conn is a stream that has completed its handshake. An incoming Conn counts toward the Mux's
// limits on open streams until it is closed, so call Close even if the peer has disconnected.
type Conn struct {
	net.Conn // the raw stream, or its wrapper from Config.Secure
	raw      net.Conn
	secured  Secured // the wrapper from Config.Secure; nil if there is none
	mux      *Mux
	host     string // the peer's host, without the port
	incoming bool

	hello   wire.Hello   // sent by the dialer
	welcome wire.Welcome // sent by the acceptor

	once    sync.Once
	closing chan struct{} // closed by the first Close or abort

	// mux.mu guards this field and all later ones. An incoming stream's kind is 0 until its Hello is
	// accepted.
	kind    wire.Kind
	pending bool // the incoming handshake is in progress
	member  bool // the dialer proved membership, by TLS authenticator or certificate
	// protectedUntil is the time after which this handshake counts as stalled, and may be closed to
	// make room for another one from the same host. It is zero until the first message arrives.
	//
	// A member's handshake is never closed for being idle or stalled. However, any handshake can be
	// closed when the total limit on handshakes is reached; see chooseVictim.
	protectedUntil time.Time
	cause          error       // why the Mux closed the stream
	expiry         *time.Timer // closes the stream when the peer's certificate expires; may be nil
}

// Hello returns the dialer's handshake message.
func (c *Conn) Hello() wire.Hello { return c.hello }

// Welcome returns the acceptor's reply to the Hello.
func (c *Conn) Welcome() wire.Welcome { return c.welcome }

// Close closes the stream. It returns nil if the Mux has already closed it.
func (c *Conn) Close() error {
	var err error
	c.once.Do(func() {
		close(c.closing)
		err = c.Conn.Close()
	})
	c.mux.untrack(c)
	return err
}

// abort closes the stream, even if another goroutine is still using it. It closes the raw
// connection directly, because closing the TLS layer writes an alert and can block.
func (c *Conn) abort() {
	c.once.Do(func() {
		close(c.closing)
		c.raw.Close()
	})
	c.mux.untrack(c)
}

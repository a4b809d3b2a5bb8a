package mux

import (
	"net"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Conn is a stream that has completed its handshake. It counts toward the limits until Close, so
// call Close even if the peer has disconnected.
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

	// mux.mu guards kind and all later fields. kind is 0 until an incoming Hello is accepted.
	kind    wire.Kind
	pending bool // the incoming handshake is in progress
	member  bool // the dialer showed a valid authenticator or certificate
	// protectedUntil is when this handshake starts to count as stalled, so that it may be evicted to
	// make room for another from its host. It is zero until the first message arrives. A member's
	// handshake is never evicted for being idle or stalled. Any handshake can still be evicted when
	// all slots are taken; see chooseVictim.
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

// abort closes the stream while its owner may still use it. It closes the raw connection, because
// closing TLS writes an alert and can block.
func (c *Conn) abort() {
	c.once.Do(func() {
		close(c.closing)
		c.raw.Close()
	})
	c.mux.untrack(c)
}

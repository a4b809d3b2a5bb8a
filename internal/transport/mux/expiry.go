package mux

import (
	"math"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// TLS checks a certificate only in the handshake, and a stream can last for months. So a stream
// ends with the peer's certificate. Its owner dials again, as after any broken connection, and that
// succeeds if the peer has renewed the certificate.

// expirySpread is the time after the end of a certificate in which its streams close. Without it, a
// whole fleet would dial its leader at the same moment.
const expirySpread = time.Minute

// Expiring is a Secured stream whose peer may have a certificate that expires.
type Expiring interface {
	ValidFor() (d time.Duration, expires bool)
}

// closeAtExpiry starts the timer of c, which untrack stops.
func (m *Mux) closeAtExpiry(c *Conn, kind wire.Kind, s Expiring) {
	d, expires := s.ValidFor()
	if !expires || d > math.MaxInt64-expirySpread { // some certificates last until the year 9999
		return
	}
	// Raft's streams close first. Otherwise a process that nobody can dial would stay the leader,
	// and the other processes would lose their sessions.
	if kind != wire.KindRaft {
		d += base.Jitter(expirySpread)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, isOpen := m.streams[c]; isOpen {
		c.expiry = m.cfg.Spawner.AfterFunc(d, c.abort)
	}
}

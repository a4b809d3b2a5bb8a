package mux

import (
	"math"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// TLS only checks certificates during the handshake, but a stream can last for months. We therefore
// close a stream when the peer's certificate expires. Its owner redials, as it would after any
// broken connection, and succeeds if the peer has renewed its certificate.

// expirySpread is the window after a certificate's expiry over which its streams are closed.
// Without this jitter, a whole fleet would redial its leader at the same moment.
const expirySpread = time.Minute

// Expiring is implemented by a Secured stream whose peer's certificate may expire.
type Expiring interface {
	ValidFor() (d time.Duration, expires bool)
}

// closeAtExpiry starts a timer that closes c when the peer's certificate expires. untrack stops the
// timer.
func (m *Mux) closeAtExpiry(c *Conn, kind wire.Kind, s Expiring) {
	d, expires := s.ValidFor()
	// Some certificates last until the year 9999, and adding jitter to d would overflow.
	if !expires || d > math.MaxInt64-expirySpread {
		return
	}
	// Close Raft's streams first, without jitter. Nobody can dial a leader whose certificate has
	// expired, so if its Raft streams stayed open, it would remain the leader while the other
	// processes lost their sessions.
	if kind != wire.KindRaft {
		d += base.Jitter(expirySpread)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, isOpen := m.streams[c]; isOpen {
		c.expiry = m.cfg.Spawner.AfterFunc(d, c.abort)
	}
}

package mux

import (
	"math"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// TLS only checks certificates during the handshake, but a stream can last for months. We therefore
// close a stream when the peer's certificate expires. The code that uses the stream redials, as it
// would after any broken connection, and succeeds if the peer has renewed its certificate.

// expirySpread is the maximum random delay between a certificate's expiry and closing a stream that
// was authenticated with it. Without this jitter, all processes would redial their leader at the
// same moment.
const expirySpread = time.Minute

// Expiring is implemented by a Secured stream whose peer's certificate may expire.
type Expiring interface {
	ValidFor() (d time.Duration, expires bool)
}

// closeAtExpiry starts a timer that closes c when the peer's certificate expires. untrack stops the
// timer.
func (m *Mux) closeAtExpiry(c *Conn, kind wire.Kind, s Expiring) {
	d, expires := s.ValidFor()
	// Skip the timer if expiry is so far off that adding jitter would overflow. Some certificates last
	// until the year 9999.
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

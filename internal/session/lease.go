package session

import "time"

// Lease returns for how long the grants of the session stay valid without another renewal, and the
// cluster's SessionTTL. left is 0 without a session. "distlock run" passes it to a second process,
// which stops the work in time if this process is paused.
func (m *Manager) Lease() (left, ttl time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return max(0, m.deadline-m.cfg.Clock.Now()), m.ttl()
}

package mux

import "time"

// floodAdvice is appended to warnings about too many handshakes.
const floodAdvice = "a short burst is normal when many processes start; if this persists, block that address from this port"

// evictIfFull tries to close one pending handshake if the limits leave no room for a new handshake
// from host.
func (m *Mux) evictIfFull(host string) {
	victim := m.chooseVictim(host)
	if victim == nil {
		return
	}
	victim.abort()
	if m.shouldLog(victim.host, "crowd") {
		m.log.Warn("a stream in its handshake was closed to make room: this address has too many; "+floodAdvice, "addr", victim.host)
	}
}

// chooseVictim returns the pending handshake to close so that the given host can start a new one,
// or nil. If a different host has more than its share of the pending handshakes (see busiestHost),
// the choice is left to Mux.unprovenFirst. Otherwise chooseVictim picks an idle or stalled
// handshake from the given host itself, which keeps an attacker that shares a member's address from
// locking that member out.
func (m *Mux) chooseVictim(host string) *Conn {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.load.isFull(host) {
		return nil
	}
	if busiest, ok := m.load.busiestHost(host); ok {
		return m.unprovenFirst(busiest)
	}
	now := time.Now()
	for c := range m.pending { // in random order, so that an attacker cannot predict the victim
		if c.host == host && !c.member && !now.Before(c.protectedUntil) {
			return c
		}
	}
	return nil
}

// unprovenFirst picks a pending handshake to close, given the host that has the most of them. It
// prefers a handshake whose dialer isn't known to be a member, ideally from that host. If every
// handshake appears to be from a member, it still picks one from that host, because an attacker may
// have replayed a member's first message. m.mu must be held.
func (m *Mux) unprovenFirst(busiest string) (victim *Conn) {
	for c := range m.pending {
		switch {
		case !c.member && c.host == busiest:
			return c
		case !c.member, victim == nil && c.host == busiest:
			victim = c
		}
	}
	return victim
}

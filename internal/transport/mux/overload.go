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

// chooseVictim returns a pending handshake to close so that the given host can start a new one. It
// returns nil if there is already room, or if no handshake qualifies.
//
// If another host has more than its share of the pending handshakes (see busiestHost),
// unprovenFirst makes the choice. Otherwise the victim is an idle or stalled handshake from the
// given host itself, so that an attacker can't lock out a member that has the same address.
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

// unprovenFirst picks a pending handshake to close. It prefers one whose dialer hasn't proved
// membership, ideally from the busiest host. If all dialers appear to be members, it picks any
// handshake from the busiest host, because an attacker may have replayed a member's proof. m.mu
// must be held.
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

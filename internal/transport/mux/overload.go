package mux

import "time"

// floodAdvice ends the warnings about too many handshakes.
const floodAdvice = "a short burst is normal when many processes start; if this persists, block that address from this port"

// makeRoom evicts one pending handshake if there is no slot for another handshake of host.
func (m *Mux) makeRoom(host string) {
	victim := m.chooseVictim(host)
	if victim == nil {
		return
	}
	victim.abort()
	if m.logDue(victim.host, "crowd") {
		m.log.Warn("a stream in its handshake was closed to make room: this address has too many; "+floodAdvice, "addr", victim.host)
	}
}

// chooseVictim returns the handshake that makeRoom closes, or nil. Unless another host has more
// handshakes, the victim is a silent or stalled handshake of host itself. So an attacker at the
// address of a member does not keep the member out.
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

// unprovenFirst returns a handshake whose dialer is not known to be a member, of the host busiest
// if possible. If all handshakes seem to be from members, it returns one of busiest, because an
// attacker may have replayed its first message.
// m.mu is held.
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

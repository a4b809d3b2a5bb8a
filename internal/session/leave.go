package session

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/godistlock/distlock/internal/base"
)

// Refuse makes new lock requests fail with ErrLeaving, unless they are made under a lock that is
// still held. Waiting requests and requests that end locks are not affected.
func (m *Manager) Refuse() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refused = base.ErrLeaving
}

// EndContexts ends the contexts of all requests so far, with cause; the locks stay held. Contexts
// of a lock that is requested later end with that lock.
func (m *Manager) EndContexts(cause error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ended := &contexts{cause: cause}
	for _, g := range m.reqs {
		switch {
		case g.err != nil: // the lock has already ended with another cause
		case g.contexts == nil:
			g.contexts = ended
		default:
			g.contexts.end(cause)
		}
	}
}

// Drain waits until no lock is held, except detached ones, and every unlock is answered. If ctx
// ends first, Drain returns an error that names some of the locks and wraps ctx.Err().
func (m *Manager) Drain(ctx context.Context) error {
	for {
		idle, err := m.untilDrained(ctx.Err())
		if idle == nil {
			return err
		}
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
}

// untilDrained returns the channel on which Drain must wait, or nil and the result of Drain. ended
// is the error of its context.
func (m *Manager) untilDrained(ended error) (idle <-chan struct{}, result error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held-m.detached+m.unlocking == 0 {
		return nil, nil
	}
	if ended != nil {
		return nil, fmt.Errorf("%s: %w", m.undrainedLocked(), ended)
	}
	if m.idle == nil {
		m.idle = make(chan struct{})
	}
	return m.idle, nil
}

// maxNamed is how many keys an error of Drain names.
const maxNamed = 3

// undrainedLocked says what Drain waits for. It names the locks that were requested first, but none
// of the unmeasured ones, with which jobs coordinate.
func (m *Manager) undrainedLocked() string {
	var parts []string
	var locks []*Grant
	for _, g := range m.reqs {
		if g.isHeld() && !g.isDetached() && g.measured {
			locks = append(locks, g)
		}
	}
	if len(locks) > 0 {
		parts = append(parts, count(len(locks), "lock was", "locks were")+" still held ("+listKeysLocked(locks, maxNamed)+")")
	} else if m.held > m.detached {
		parts = append(parts, "a job had not stopped")
	}
	if m.unlocking > 0 {
		parts = append(parts, count(m.unlocking, "unlock was", "unlocks were")+" not answered")
	}
	return strings.Join(parts, ", ")
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return strconv.Itoa(n) + " " + many
}

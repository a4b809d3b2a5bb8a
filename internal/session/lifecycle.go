package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Open calls Start and then AwaitFirstSession. If that fails, it stops the Manager.
func Open(ctx context.Context, cfg Config) (*Manager, error) {
	m, err := Start(cfg)
	if err != nil {
		return nil, err
	}
	if err := m.AwaitFirstSession(ctx); err != nil {
		m.Stop(base.ErrClosed)
		return nil, err
	}
	return m, nil
}

// Start returns a Manager that has no session yet. Requests wait until it gets one, just as they do
// after a session is lost.
func Start(cfg Config) (*Manager, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxPending <= 0 || cfg.MaxPending > MaxOutstanding {
		cfg.MaxPending = MaxOutstanding
	}
	hasFunctions := cfg.Connect != nil && cfg.Clock != nil && cfg.Create != nil
	if cfg.TTL <= 0 || !hasFunctions {
		return nil, fmt.Errorf("session: %w: TTL, Connect, Clock and Create are needed", base.ErrInvalid)
	}
	rearm := make(chan struct{}, 1)
	started := time.Now()
	m := &Manager{
		cfg: cfg, started: started, estimate: base.NewEstimate(cfg.Clock),
		lost: make(chan struct{}, 1), rearm: rearm, opened: make(chan struct{}), failed: make(chan struct{}),
		linkChanged: make(chan struct{}), pending: errNoLeader,
		releaseWaits: releaseWaits{slots: make(base.Semaphore, wire.MaxRecordWaits)},

		lease:    lease{nonce: wire.NewUUID(), onTTL: cfg.OnTTL},
		requests: newRequests(rearm),
		outbox:   outbox{clock: cfg.Clock, sendAfter: cfg.SendAfter, queued: make(chan struct{}, 1)},
		wakeups:  newWakeups(),
		policy:   policy{clock: cfg.Clock, logger: cfg.Logger},
		meter:    meter{started: started, logger: cfg.Logger},
	}
	m.lease.sessionTTL.Store(int64(cfg.TTL))
	m.ctx, m.cancel = context.WithCancel(context.Background())
	cfg.Spawner.GoIn(&m.wg, m.connectLoop) // all three goroutines return when Stop cancels m.ctx
	cfg.Spawner.GoIn(&m.wg, m.send)
	cfg.Spawner.GoIn(&m.wg, m.deadlineLoop)
	return m, nil
}

// AwaitFirstSession blocks until the Manager has had a session. If ctx is done first, the error
// wraps both ctx.Err() and the reason that there is no session (see Manager.Pending). If another
// live process has the same name, the error matches ErrNameTaken, and the caller must stop the
// Manager.
func (m *Manager) AwaitFirstSession(ctx context.Context) error {
	select {
	case <-m.opened:
	case <-m.failed:
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.isOpen():
		return nil
	case m.fatal != nil:
		return m.fatal
	}
	return fmt.Errorf("open a session for %q: %w: %w", m.cfg.Name, m.pending, ctx.Err())
}

// Pending returns why the Manager has not had a session yet, or nil. The error matches ErrNoQuorum,
// unless the leader refused the session because this process's name is in use or a limit was
// reached.
func (m *Manager) Pending() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isOpen() {
		return nil
	}
	return m.pending
}

// AwaitReady blocks until Ready is true. If ctx is done first, the error matches ctx.Err() and
// ErrNoQuorum.
func (m *Manager) AwaitReady(ctx context.Context) error {
	for {
		m.mu.Lock()
		changed := m.linkChanged
		m.mu.Unlock()
		if m.Ready() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: no leader answers: %w", base.ErrNoQuorum, ctx.Err())
		}
	}
}

// CloseSession closes every grant's Done with ErrClosed and fails all waiting calls. It then closes
// the session at the leader. It waits for a leader until ctx is done, after which the session is
// left to expire. The caller must call Stop afterwards.
//
// Invariant: CloseSession never frees a key that the application hasn't unlocked, because the next
// holder would start while the work may still be running. If there is such a lock, it leaves the
// session to expire and returns an error. That gives the process about a TTL to exit.
//
// The failed calls' requests are withdrawn before the session is closed, because the leader may
// have granted one by now. Otherwise a lock that no caller ever held would start a cooldown or, if
// detached, stay locked until its time limit.
func (m *Manager) CloseSession(ctx context.Context) error {
	m.closeForCallers(base.ErrClosed, withdrawUnheld)
	_ = m.Drain(ctx) // whatever isn't withdrawn ends with the session
	if err := m.abandonment(); err != nil {
		return err
	}
	for first := m.Session(); ; {
		m.mu.Lock()
		link := m.outbox.link
		session := m.lease.session
		changed := m.linkChanged
		creating := m.lease.creating
		gone := m.closing.gone
		m.mu.Unlock()
		switch {
		case gone, session != first && first != 0: // the session is already gone
			return nil
		case session == 0 && !creating:
			return nil
		}
		if link != nil {
			if err := link.CloseSession(ctx, session); err == nil {
				m.markClosed(session)
				return nil
			}
			if ctx.Err() == nil {
				link.Close() // the link has failed; connectLoop makes a new one
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("close the session of %q: %w; the session expires within %s", m.cfg.Name, ctx.Err(), m.lease.ttl())
		case <-m.ctx.Done():
			return fmt.Errorf("close the session of %q: %w; the session expires within %s", m.cfg.Name, base.ErrClosed, m.lease.ttl())
		}
	}
}

// abandonment returns an error if the session must be left to expire, and nil otherwise.
func (m *Manager) abandonment() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closing.abandoned {
		return nil
	}
	return fmt.Errorf("locks that were not unlocked stay locked for about %s, because their work may still be running", m.lease.ttl())
}

// Abandoned returns for how long the keys that were held when the Manager closed stay locked, or 0
// if there were none.
func (m *Manager) Abandoned() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closing.abandoned {
		return 0
	}
	return m.lease.ttl()
}

// markClosed records that the leader closed session at our request.
func (m *Manager) markClosed(session uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lease.session == session {
		m.sessionEndedLocked()
	}
}

// Stop closes every grant's Done with reason, and fails all waiting calls with ErrClosed and
// reason. It returns once all goroutines have exited. Unlike CloseSession, it doesn't notify the
// leader. If it is called more than once, the first reason wins.
func (m *Manager) Stop(reason error) {
	m.closeForCallers(reason, sendNothing)
	m.cancel()
	m.wg.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests.removeAll()
	m.lease.drop()
}

// Close calls Stop with ErrClosed. To the leader this looks like a crash.
func (m *Manager) Close() { m.Stop(base.ErrClosed) }

// closeMode selects what closeForCallers sends to the leader.
type closeMode int

const (
	sendNothing closeMode = iota
	// withdrawUnheld tells the leader to cancel the outstanding requests, except for locks that
	// callers currently hold, final requests, force-unlocks and releases by handle (see
	// Grant.withdrawal). Drain waits for the acknowledgements.
	withdrawUnheld
)

// closeForCallers closes every grant's Done and fails all calls, but keeps the session and the
// link.
func (m *Manager) closeForCallers(reason error, mode closeMode) {
	if reason == nil {
		reason = base.ErrClosed
	}
	if !errors.Is(reason, base.ErrClosed) {
		reason = fmt.Errorf("%w: %w", base.ErrClosed, reason)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing.isClosed() {
		return
	}
	// The Manager may be closing because of a panic, and whatever is broken may panic again. Each step
	// recovers separately, so that one panic can't leave another grant's Done open.
	step := m.cfg.Spawner.Run
	m.closing.close(reason)
	step(func() { m.now = max(m.now, m.cfg.Clock.Now()) })
	var withdrawn []*Grant
	if mode == withdrawUnheld {
		step(m.reportDetachedLocked)
	}
	if mode == withdrawUnheld && m.lease.session != 0 && m.outbox.maySend() {
		for _, g := range m.requests.inOrder() {
			if w := g.withdrawal(); w != nil {
				withdrawn = append(withdrawn, w)
			}
		}
	}
	for _, g := range m.requests.bySeq {
		m.closing.noteLeftBehind(g)
		if g.isHeld() {
			step(func() { m.closeDoneLocked(g, reason) })
		}
	}
	for _, g := range m.requests.bySeq {
		step(func() { m.failLocked(g, fmt.Errorf("%s: %w%s", g.describe(), reason, g.blockerSuffix())) })
	}
	m.clearLocked()
	for _, w := range withdrawn {
		m.requests.put(w)
		m.requests.countUnlock(w)
		m.outbox.add(w)
	}
	base.Wake(m.lost)
}

// withdrawal returns the request that a closing Manager must still send in order to cancel or
// release g at the leader, or nil if closing the session is enough.
func (g *Grant) withdrawal() *Grant {
	switch {
	case g.kind == kindReturn: // even if unsent, because a detached grant outlives the session
		return &Grant{m: g.m, seq: g.seq, kind: kindReturn, release: true, extras: g.extras}
	case g.state == held, g.kind == kindForce, g.kind == kindRelease, g.state == waiting && !g.sent, g.isFinal():
		return nil
	}
	return &Grant{
		m: g.m, seq: g.seq, state: finishing, release: true,
		confirm: g.confirm, expire: g.expire || g.kind == kindAdopt,
		extras: &extras{orderlyCancel: g.isOrderlyCancel() || g.state == waiting},
	}
}

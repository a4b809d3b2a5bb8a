package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A session has to outlive its link, which is the connection to one particular leader. We can't
// wait for the link to close, because a paused leader leaves it open. The Manager therefore drops
// an unresponsive link, looks for the leader again, and reattaches the same session. It only
// creates a session if it has none.

const (
	// minRetry is the minimum backoff after the leader rejects a session; see rejectionBackoff. Each
	// attempt may cost the leader a commit.
	minRetry = 200 * time.Millisecond

	// After a link fails without delivering any response, the backoff doubles from minBackoff up to
	// maxBackoff. It starts short, because every lock call in this process is waiting for the next
	// link.
	minBackoff = 20 * time.Millisecond
	maxBackoff = 320 * time.Millisecond
)

// These errors explain why a Manager has no session yet. Manager.Pending returns them.
var (
	errNoLeader           = fmt.Errorf("%w: no leader is known", base.ErrNoQuorum)
	errLeaderUnresponsive = fmt.Errorf("%w: the leader does not answer", base.ErrNoQuorum)
	errNameInUse          = errors.New("an earlier session with this name has not expired yet")
)

// sink receives the leader's responses on one link.
type sink struct {
	m            *Manager
	lastHeard    time.Duration // guarded by m.mu; when the link last responded, or connected
	hasResponded bool          // guarded by m.mu; the link has delivered a response
}

var _ wire.DeadlineSink = (*sink)(nil)

// connectLoop connects to the leader, creates a session if necessary, and keeps renewing it. When
// the link fails, for example because the leader died, it reconnects. It returns when m.ctx is done
// or the Manager no longer needs a link.
func (m *Manager) connectLoop() {
	failedAttempts := 0 // consecutive links that never responded
	for m.ctx.Err() == nil && m.needsLink() {
		s := &sink{m: m}
		began := time.Now()
		link, err := m.cfg.Connect(m.ctx, s)
		if err != nil {
			if m.ctx.Err() == nil {
				m.cfg.Logger.Debug("cannot connect to the leader", "error", err)
			}
		} else {
			m.useLink(link, s, failedAttempts)
		}
		m.mu.Lock()
		answered := s.hasResponded
		m.mu.Unlock()
		switch {
		case !answered:
			// Ignore the error, since the loop condition checks for cancellation.
			_ = m.sleep(min(minBackoff<<min(failedAttempts, 10), maxBackoff), nil)
			failedAttempts++
		case time.Since(began) < maxBackoff: // the link failed quickly; avoid a tight reconnect loop
			_ = m.sleep(minBackoff, nil)
			fallthrough
		default:
			failedAttempts = 0
		}
	}
}

// needsLink reports whether the Manager still needs a connection to the leader. A closed Manager
// needs one until its session is gone.
func (m *Manager) needsLink() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fatal == nil && (!m.closing.isClosed() || m.lease.session != 0)
}

// sleep waits for d. It returns an error early if m.ctx is done or link closes. link may be nil.
func (m *Manager) sleep(d time.Duration, link wire.Link) error {
	var ended <-chan struct{}
	if link != nil {
		ended = link.Done()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-m.ctx.Done():
	case <-ended:
	}
	return base.ErrClosed
}

// useLink keeps a session alive over link, until the link fails or the Manager stops. Then it
// closes link.
func (m *Manager) useLink(link wire.Link, s *sink, failedAttempts int) {
	defer link.Close()
	defer m.unlink()
	s.lastHeard = m.cfg.Clock.Now()
	m.refreshPolicy()
	for m.ctx.Err() == nil && m.needsLink() {
		fresh := false
		if m.Session() == 0 {
			m.setPending(errLeaderUnresponsive)
			var ok bool
			fresh, ok = m.create(link, s, failedAttempts)
			if !ok {
				return
			}
		}
		session := m.Session()
		if session == 0 {
			continue // the new session is already lost
		}
		// Invariant: nothing can fail between creating a session and Attach, which ties the session to
		// the link's cluster. Otherwise we could take its ID into the next cluster, where it belongs to
		// another process.
		if err := link.Attach(session); err != nil {
			m.cfg.Logger.Debug("the link to the leader failed", "error", err)
			return
		}
		if err := m.reportLocks(m.createTimeout(s, failedAttempts)); err != nil {
			m.cfg.Logger.Debug("cannot report the detached locks", "error", err)
			return
		}
		m.attach(link, session)
		if !m.renewLoop(link, s, session, fresh, failedAttempts) {
			return
		}
	}
	// Keep the connection open, because a departing process uses it for its final calls to the leader.
	m.unlink()
	_ = m.sleep(base.Idle, link)
}

// isOpen reports whether the first session has been attached.
func (m *Manager) isOpen() bool {
	select {
	case <-m.opened:
		return true
	default:
		return false
	}
}

func (m *Manager) setPending(what error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = what
}

// linkTimeout returns how long the Manager waits for a response before it closes a link, on the
// assumption that the leader is paused and may have been replaced. The timeout grows with
// failedAttempts, because several failures in a row suggest that every link is slow. Callers add an
// allowance for Config.Lag.
func (m *Manager) linkTimeout(s *sink, failedAttempts int) time.Duration {
	if s.hasResponded {
		return m.lease.timeBase() / 3
	}
	return m.lease.timeBase() / 8 * time.Duration(2+min(failedAttempts, 4))
}

// renewalHops is the number of network hops that a renewal may have to wait for. The renewal itself
// takes four (to the leader, to a follower, and both replies), and we double that because it may be
// queued behind earlier entries.
const renewalHops = 2 * 4

// attach starts using link for session.
func (m *Manager) attach(link wire.Link, session uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lease.session != session { // the session was just lost; renewLoop will notice
		return
	}
	m.outbox.attach(link, m.cfg.Clock.Now(), m.requests.inOrder())
	m.notifyLocked()
	if !m.isOpen() {
		close(m.opened)
	}
}

// unlink records that the link is gone.
func (m *Manager) unlink() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unlinkLocked()
	m.pending = errNoLeader
}

// createTimeout returns how long create waits for a reply.
func (m *Manager) createTimeout(s *sink, failedAttempts int) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.linkTimeout(s, failedAttempts) + m.cfg.Lag.Extension(renewalHops)
}

// create requests a session over link, retrying until it gets one. It returns ok=false if the link
// fails or the Manager no longer needs a session.
//
// It returns fresh=true if the request was sent only once. Otherwise an earlier copy of the request
// may have created the session, so the caller renews the session immediately.
func (m *Manager) create(link wire.Link, s *sink, failedAttempts int) (fresh, ok bool) {
	for m.beginCreate() {
		nonce, previous, isFirst := m.nextCreate()
		sent := m.cfg.Clock.Now()
		ctx, cancel := context.WithTimeout(m.ctx, m.createTimeout(s, failedAttempts))
		reply, err := link.Create(ctx, m.cfg.Create(nonce, previous))
		cancel()
		if err != nil {
			m.endCreate()
			if m.ctx.Err() == nil {
				m.cfg.Logger.Debug("no answer to the creation of a session", "error", err)
			}
			return false, false
		}
		s.recordResponse()
		pause := m.rejectionBackoff()
		switch reply.Code {
		case wire.CodeOK:
			m.conflict = nameConflict{}
			if m.establish(reply.Session, sent, reply.TTL) {
				m.cfg.Logger.Debug("session opened", "session", reply.Session, "previous", previous)
				return isFirst, true
			}
			continue
		case wire.CodeNotOpen:
			m.endCreate()
			m.setPending(fmt.Errorf("%w: %s", base.ErrNoQuorum, reply.Text))
			pause = base.PollInterval
		case wire.CodeNameTaken:
			m.endCreate()
			if m.handleNameTaken(reply) {
				return false, false
			}
		case wire.CodeLimit:
			m.endCreate()
			m.setPending(fmt.Errorf("%w: %s", base.ErrLimit, reply.Text))
		default:
			m.endCreate()
			m.setPending(fmt.Errorf("%w: the leader answers code %d: %s", base.ErrNoQuorum, reply.Code, reply.Text))
		}
		if m.sleep(pause, link) != nil {
			return false, false
		}
	}
	return false, false
}

// rejectionBackoff returns how long to wait after the leader refuses to create a session. The wait
// is roughly one renewal interval. If another session has our name, each retry checks whether that
// session has been renewed (see handleNameTaken), so retrying sooner would reveal nothing new.
func (m *Manager) rejectionBackoff() time.Duration { return max(m.lease.ttl()/6, minRetry) }

// aliveAfterIncreases applies when another session already has this process's name. It is how many
// times that session's renewal count must increase before we conclude that its process is alive. A
// single increase could be a delayed renewal from a dead process.
const aliveAfterIncreases = 2

// nameConflict tracks another session that is using this process's name, based on the replies to
// CreateSession.
type nameConflict struct {
	last      wire.SessionReply
	increases int // number of replies in which that session's renewal count had grown
}

// observe takes the next reply that says that the name is taken, and returns the increases so far.
func (c *nameConflict) observe(reply wire.SessionReply) (increases int) {
	switch {
	// The leader counts renewals per session and per term, so start over if either has changed.
	case reply.Session != c.last.Session || reply.Term != c.last.Term:
		c.increases = 0
	case reply.Renewals > c.last.Renewals:
		c.increases++
	}
	c.last = reply
	return c.increases
}

// handleNameTaken handles a reply saying that another process has a session with our name, and
// reports whether that process is known to be alive. If so, the Manager fails (see Config.Failed).
// This can happen after startup too: a process that loses its session, during a partition or while
// a new cluster bootstraps, can also lose its name.
func (m *Manager) handleNameTaken(reply wire.SessionReply) bool {
	if m.conflict.last.Session == 0 {
		what := "still joining"
		if m.isOpen() {
			what = "no session"
		}
		m.cfg.Logger.Info(what+": another process has a session with this name; that session must expire first", "member", m.cfg.Name)
	}
	if increases := m.conflict.observe(reply); increases < aliveAfterIncreases {
		pending := errNameInUse
		if increases > 0 {
			pending = fmt.Errorf("%w: give each process a unique Config.Name", base.ErrNameTaken)
		}
		m.setPending(pending)
		return false
	}
	err := fmt.Errorf("open a session for %q: %w: the other process is still renewing its session; give each process a unique name", m.cfg.Name, base.ErrNameTaken)
	m.mu.Lock()
	m.fatal = err
	m.mu.Unlock()
	close(m.failed)
	if m.isOpen() && m.cfg.Failed != nil {
		m.cfg.Failed(err)
	}
	return true
}

// beginCreate reports whether the Manager needs a session. If so, it records that a creation is in
// progress.
func (m *Manager) beginCreate() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lease.creating = !m.closing.isClosed() && m.fatal == nil
	if !m.lease.creating {
		m.notifyLocked()
	}
	return m.lease.creating
}

func (m *Manager) nextCreate() (nonce wire.UUID, previous uint64, isFirst bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lease.nextCreate()
}

// endCreate records that a CreateSession call is over, and that it created no session as far as
// this process knows.
func (m *Manager) endCreate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lease.creating = false
	m.notifyLocked()
}

package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A session must outlive its link, which is the connection to one leader. A paused leader does not
// even close that link. So the Manager drops a link that stays silent, finds the leader again, and
// attaches the same session. It creates a session only if it has none.

const (
	// minRetry is the shortest pause after the leader has rejected a session; see rejectionPause.
	// Each attempt may cost the leader a commit.
	minRetry = 200 * time.Millisecond

	// The pause after a link that delivered no answer doubles from minBackoff to maxBackoff. It begins
	// short, because every lock call of this process waits for the next link.
	minBackoff = 20 * time.Millisecond
	maxBackoff = 320 * time.Millisecond
)

// These errors say what a Manager without a session waits for; see Pending.
var (
	errNoLeader  = fmt.Errorf("%w: no leader is known", base.ErrNoQuorum)
	errNoAnswer  = fmt.Errorf("%w: the leader does not answer", base.ErrNoQuorum)
	errNameInUse = errors.New("an earlier session with this name has not expired yet")
)

// sink receives the answers of one link.
type sink struct {
	m           *Manager
	lastHeard   time.Duration // guarded by m.mu; time of the last answer, or of the connect
	hasAnswered bool          // guarded by m.mu; the link has delivered an answer
}

var _ wire.DeadlineSink = (*sink)(nil)

// connectLoop connects to the leader, creates a session if necessary and renews it. When the link
// ends, for example because the leader died, connectLoop connects again. It returns when m.ctx ends
// or the Manager needs no link any more.
func (m *Manager) connectLoop() {
	failedAttempts := 0 // consecutive links that delivered no answer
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
		answered := s.hasAnswered
		m.mu.Unlock()
		switch {
		case !answered:
			_ = m.sleep(min(minBackoff<<min(failedAttempts, 10), maxBackoff), nil) // the loop checks m.ctx
			failedAttempts++
		case time.Since(began) < maxBackoff: // the link worked, but ended quickly
			_ = m.sleep(minBackoff, nil)
			fallthrough
		default:
			failedAttempts = 0
		}
	}
}

// needsLink reports whether the Manager still needs the leader. A closed Manager needs the leader
// until its session has ended.
func (m *Manager) needsLink() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fatal == nil && (m.closed == nil || m.session != 0)
}

// sleep waits for d. It fails as soon as m.ctx or link ends; link may be nil.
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
	for m.ctx.Err() == nil && m.needsLink() {
		fresh := false
		if m.Session() == 0 {
			m.setPending(errNoAnswer)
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
		if err := link.Attach(session); err != nil {
			m.cfg.Logger.Debug("the link to the leader failed", "error", err)
			return
		}
		m.attach(link, session)
		if !m.renewLoop(link, s, session, fresh, failedAttempts) {
			return
		}
	}
	// A process that leaves makes its last calls to the leader over this connection.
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

// linkTimeout returns how long the Manager waits for an answer before it closes a link. The leader
// may be paused, and a new leader may exist. The timeout grows with failedAttempts, because several
// failed links suggest that all links are slow. Callers allow for Config.Lag.
func (m *Manager) linkTimeout(s *sink, failedAttempts int) time.Duration {
	if s.hasAnswered {
		return m.timeBase() / 3
	}
	return m.timeBase() / 8 * time.Duration(2+min(failedAttempts, 4))
}

// renewalHops counts the messages of a renewal: to the leader, to a follower, and both answers. It
// counts them twice, because the renewal may wait for the entries before it.
const renewalHops = 2 * 4

// maxTimeBase caps the TTL from which renewal intervals and link timeouts are derived. After a
// power failure of all voters, the connection to the leader stays open. The process must notice the
// failure before the voters have restarted, and warn them that it holds locks. So a long SessionTTL
// gets the timeouts of the default one.
const maxTimeBase = 10 * time.Second

func (m *Manager) timeBase() time.Duration { return min(m.ttl(), maxTimeBase) }

// attach makes link the link of session.
func (m *Manager) attach(link wire.Link, session uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.session != session { // the session was lost meanwhile, and renewLoop notices that
		return
	}
	m.linkLocked(link)
	if !m.isOpen() {
		close(m.opened)
	}
}

// unlink records that there is no link any more.
func (m *Manager) unlink() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unlinkLocked()
	m.pending = errNoLeader
}

// createTimeout returns how long create waits for an answer.
func (m *Manager) createTimeout(s *sink, failedAttempts int) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.linkTimeout(s, failedAttempts) + m.cfg.Lag.Extension(renewalHops)
}

// create requests a session over link until it gets one. ok is false if the link has failed or the
// Manager needs no session. fresh reports whether the leader answered the first copy of the
// request. Otherwise the session may be older than the answer, and the caller renews it at once.
func (m *Manager) create(link wire.Link, s *sink, failedAttempts int) (fresh, ok bool) {
	for m.beginCreate() {
		m.mu.Lock()
		nonce, previous := m.nonce, m.previous
		fresh = m.sentNonce != nonce
		m.sentNonce = nonce
		m.mu.Unlock()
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
		s.answered()
		pause := m.rejectionPause()
		switch reply.Code {
		case wire.CodeOK:
			m.conflict = nameConflict{}
			if m.establish(reply.Session, sent, reply.TTL) {
				m.cfg.Logger.Debug("session opened", "session", reply.Session, "previous", previous)
				return fresh, true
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

// rejectionPause returns the pause after the leader has rejected a session. It is about the time
// between two renewals, because handleNameTaken can learn nothing new sooner.
func (m *Manager) rejectionPause() time.Duration { return max(m.ttl()/6, minRetry) }

// aliveAfterIncreases is how often the renewal count of a conflicting session must increase to show
// that its process is alive. A single increase may be a delayed renewal of a dead process.
const aliveAfterIncreases = 2

// handleNameTaken handles a CodeNameTaken reply and reports whether the other process is alive. If
// so, the Manager fails; see Config.Failed. A process that loses its session can lose its name too,
// during a partition or the bootstrap of a new cluster.
func (m *Manager) handleNameTaken(reply wire.SessionReply) bool {
	r := &m.conflict
	if r.last.Session == 0 {
		what := "still joining"
		if m.isOpen() {
			what = "no session"
		}
		m.cfg.Logger.Info(what+": another process has a session with this name; that session must expire first", "member", m.cfg.Name)
	}
	switch {
	case reply.Session != r.last.Session || reply.Term != r.last.Term: // the counter has restarted
		r.increases = 0
	case reply.Renewals > r.last.Renewals:
		r.increases++
	}
	r.last = reply
	if r.increases < aliveAfterIncreases {
		pending := errNameInUse
		if r.increases > 0 {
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
	m.creating = m.closed == nil && m.fatal == nil
	if !m.creating {
		m.notifyLocked()
	}
	return m.creating
}

// endCreate records that the attempt created no session, as far as this process knows.
func (m *Manager) endCreate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.creating = false
	m.notifyLocked()
}

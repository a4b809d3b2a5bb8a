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

// A cluster has terms for detached locks and cooldowns (see wire.Terms). The Manager enforces them,
// because the leader only learns a detached lock's duration after the grant. It asks for them on
// each new link, and postpones a request that they don't allow yet. A postponed request isn't
// queued at the leader, so it delays nobody else. While there is one, the Manager keeps asking.
//
// Invariant: a request is only refused by an answer that arrives after it has begun. The cluster
// may have added a witness since the last one.

// ErrRefused means that a lock is too long for a cluster without storage. The Manager returns it as
// a refusalError.
var ErrRefused = errors.New("the cluster stores no long locks")

// A refusalError matches ErrRefused, and explains it.
type refusalError struct{ error }

func (e refusalError) Unwrap() error      { return e.error }
func (refusalError) Is(target error) bool { return target == ErrRefused }

// terms is what the Manager knows of its cluster's terms, and decides what they allow. Methods with
// a ttl argument take the SessionTTL. Manager.mu guards the fields that change.
type terms struct {
	clock  base.Clock
	logger *slog.Logger

	wire.Terms
	isKnown bool
	// link counts the Manager's links, and learnedOn is its value when the terms were last asked for
	// successfully. A session outlasts its link, but not its cluster.
	link, learnedOn uint64

	isAsking bool
	isWanted bool          // there is a reason to ask again
	refusing time.Duration // the duration of a request that the known terms refuse, or 0

	// covered has, for each number of seconds, when the leader was last asked to cover short locks of
	// that duration, on cfg.Clock. See record.go.
	covered      map[time.Duration]time.Duration
	renewedCover time.Duration // when a renewal of one of them last began, on cfg.Clock

	refusals base.LogLimiter
}

// refreshTerms asks for the terms, because a new link may lead to another leader or cluster.
func (m *Manager) refreshTerms() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cfg.Carryover != nil {
		m.terms.link++
		m.askForTermsLocked()
	}
}

// forgetOld drops the terms at the start of a session, unless they are from its link.
func (t *terms) forgetOld() {
	t.isKnown = t.isKnown && t.learnedOn == t.link
	t.covered = nil
}

func (m *Manager) askForTermsLocked() {
	t := &m.terms
	t.isWanted = true
	if !t.isAsking && m.ctx.Err() == nil {
		t.isAsking = true
		m.cfg.Spawner.GoIn(&m.wg, m.learnTerms)
	}
}

// learnTerms asks for the terms for as long as there is a reason to. It returns early when Stop
// cancels m.ctx.
func (m *Manager) learnTerms() {
	for {
		call, link, isWanted := m.beginAsking()
		if !isWanted {
			return
		}
		answer, err := m.cfg.Carryover.Terms(m.ctx, call)
		if err != nil {
			return
		}
		if m.applyTerms(answer, call, link) && m.sleep(base.RefreshInterval, nil) != nil {
			return
		}
	}
}

func (m *Manager) beginAsking() (_ wire.TermsCall, link uint64, isWanted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.terms.nextCall()
}

// nextCall returns the next call for the terms, and the link that it is for, if one is wanted.
func (t *terms) nextCall() (_ wire.TermsCall, link uint64, isWanted bool) {
	call, isWanted := wire.TermsCall{Wanted: t.refusing}, t.isWanted
	t.isAsking, t.isWanted, t.refusing = isWanted, false, 0
	return call, t.link, isWanted
}

// applyTerms stores the answer to call, and sends or refuses the requests that were waiting for it.
// It reports whether the Manager must poll, because only the witness can help the others.
func (m *Manager) applyTerms(answer wire.Terms, call wire.TermsCall, link uint64) (mustPoll bool) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	if !m.terms.learn(answer, call, link) {
		return false // refreshTerms has asked again
	}
	ttl := m.lease.ttl()
	for _, g := range m.postponedByTermsLocked() {
		switch {
		case m.terms.refuses(g, ttl) && call.Wanted > 0:
			m.finishLocked(g, fmt.Errorf("%s: %w", g.describe(), m.terms.refusal(g.outlastsBy(), ttl)))
		case m.holdsBackLocked(g):
			mustPoll = mustPoll || !m.terms.refuses(g, ttl)
		default:
			m.retryLocked(g)
		}
	}
	return mustPoll
}

// learn stores the answer to a call from nextCall, and reports whether its link is still current.
func (t *terms) learn(answer wire.Terms, call wire.TermsCall, link uint64) bool {
	if link != t.link {
		t.refusing = max(t.refusing, call.Wanted)
		return false
	}
	t.Terms, t.isKnown, t.learnedOn = answer, true, link
	return true
}

func (m *Manager) postponedByTermsLocked() (all []*Grant) {
	if m.lease.session == 0 { // the next session looks at every request
		return nil
	}
	for _, g := range m.requests.bySeq {
		if g.isPostponed() && g.outlastsBy() > 0 {
			all = append(all, g)
		}
	}
	sortBySeq(all)
	return all
}

// applyTermsLocked postpones the unsent request g if the terms don't allow it yet.
func (m *Manager) applyTermsLocked(g *Grant) {
	if g.outlastsBy() > 0 && m.holdsBackLocked(g) {
		g.extras.postponed = true
		m.outbox.forget(g.seq) // it gets a new sequence number, so this one must not leave a gap
	}
}

// holdsBackLocked reports whether g must wait. If so, it makes sure that the Manager asks for the
// terms again.
func (m *Manager) holdsBackLocked(g *Grant) bool {
	if m.lease.session == 0 {
		return true
	}
	if !m.terms.holdsBack(g, m.lease.ttl()) {
		return false
	}
	m.askForTermsLocked()
	return true
}

// holdsBack reports whether g must wait. If so, it notes the reason for g's error message.
func (t *terms) holdsBack(g *Grant, ttl time.Duration) bool {
	x := g.extras
	switch {
	case !t.isKnown:
	case t.refuses(g, ttl):
		t.refusing = g.outlastsBy()
	case t.WitnessFails && x.req.Cooldown > 0 && t.needsRecord(x.req.lastsFor(ttl), ttl):
		x.blocker = blocker{description: "the witness has not recorded it yet"}
	default:
		return false
	}
	return true
}

// refuses reports whether the known terms refuse the pending request g.
func (t *terms) refuses(g *Grant, ttl time.Duration) bool {
	return t.Retention == wire.Refused && g.mayBeRefused(g.outlastsBy(), ttl)
}

// mayBeRefused reports whether a cluster without storage refuses to let g outlast its session by d.
// The grace period covers a SessionTTL. gocronlock's users can't shorten its locks, and it would
// skip every run.
func (g *Grant) mayBeRefused(d, ttl time.Duration) bool {
	return d > ttl && !wire.IsGocronLock(g.extras.keys)
}

// refusal logs and returns the error for a lock that would outlast its session by d.
func (t *terms) refusal(d, ttl time.Duration) error {
	reason := fmt.Sprintf("the expiry and cooldown add up to %v, but this cluster could forget a lock after its SessionTTL of %v", d, ttl)
	const cures = "give the cluster a Witness or a DataDir (DISTLOCK_DATA_DIR)"
	if t.refusals.Allow(time.Now()) {
		t.logger.Error("a long detached lock or cooldown is refused, because nothing would store it; "+cures, "reason", reason)
	}
	return refusalError{fmt.Errorf("%w duration: %s; %s", base.ErrInvalid, reason, cures)}
}

func (m *Manager) retention() (_ wire.Retention, isKnown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.terms.Retention, m.terms.isKnown
}

// AdmitCooldown returns an error that matches ErrRefused if the cluster refuses locks with the
// given cooldown. It blocks until the first session has brought the cluster's SessionTTL.
func (m *Manager) AdmitCooldown(ctx context.Context, cooldown time.Duration) error {
	if err := m.AwaitFirstSession(ctx); err != nil {
		return err
	}
	return m.admit(ctx, cooldown)
}

// admit returns an error if the cluster refuses a lock that outlasts its session by d. It only
// blocks if the known terms don't allow that.
func (m *Manager) admit(ctx context.Context, d time.Duration) error {
	if retention, isKnown := m.retention(); d <= m.lease.ttl() || isKnown && retention != wire.Refused {
		return nil
	}
	answer, err := m.cfg.Carryover.Terms(ctx, wire.TermsCall{Wanted: d})
	if err != nil {
		return err
	}
	if answer.Retention == wire.Refused {
		return m.terms.refusal(d, m.lease.ttl())
	}
	m.noteAccepted(d)
	return nil
}

// noteAccepted notes that the leader has accepted a lock that outlasts its session by d. If the
// known terms refuse that, the cluster may have added a witness, for which the caller must wait.
func (m *Manager) noteAccepted(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := &m.terms; d > m.lease.ttl() && (!t.isKnown || t.Retention == wire.Refused) {
		t.isKnown = false
		m.askForTermsLocked()
	}
}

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

// A cluster has a policy for detached locks and cooldowns (see wire.DetachedPolicy). The Manager
// enforces it, because the leader only learns a detached lock's duration after the grant. It asks
// for it on each new link, and postpones a request that it doesn't allow yet. A postponed request
// isn't queued at the leader, so it delays nobody else. While there is one, the Manager keeps
// asking.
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

// policy is what the Manager knows of its cluster's policy, and decides what it allows. Methods
// with a ttl argument take the SessionTTL. Manager.mu guards the fields that change.
type policy struct {
	clock  base.Clock
	logger *slog.Logger

	wire.DetachedPolicy
	isKnown bool
	// link counts the Manager's links, and learnedOn is its value when the policy was last asked for
	// successfully. A session outlasts its link, but not its cluster.
	link, learnedOn uint64

	isAsking bool
	isWanted bool          // there is a reason to ask again
	refusing time.Duration // the duration of a request that the known policy refuses, or 0

	// covered has, for each number of seconds, when the leader was last asked to cover short locks of
	// that duration, on cfg.Clock. See record.go.
	covered      map[time.Duration]time.Duration
	renewedCover time.Duration // when a renewal of one of them last began, on cfg.Clock

	refusals base.LogLimiter
}

// refreshPolicy asks for the policy, because a new link may lead to another leader or cluster.
func (m *Manager) refreshPolicy() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cfg.Carryover != nil {
		m.policy.link++
		m.askForPolicyLocked()
	}
}

// forgetOld drops the policy at the start of a session, unless it is from its link.
func (p *policy) forgetOld() {
	p.isKnown = p.isKnown && p.learnedOn == p.link
	p.covered = nil
}

func (m *Manager) askForPolicyLocked() {
	p := &m.policy
	p.isWanted = true
	if !p.isAsking && m.ctx.Err() == nil {
		p.isAsking = true
		m.cfg.Spawner.GoIn(&m.wg, m.learnPolicy)
	}
}

// learnPolicy asks for the policy for as long as there is a reason to. It returns early when Stop
// cancels m.ctx.
func (m *Manager) learnPolicy() {
	for {
		call, link, isWanted := m.beginAsking()
		if !isWanted {
			return
		}
		answer, err := m.cfg.Carryover.Policy(m.ctx, call)
		if err != nil {
			return
		}
		if m.applyPolicy(answer, call, link) && m.sleep(base.RefreshInterval, nil) != nil {
			return
		}
	}
}

func (m *Manager) beginAsking() (_ wire.PolicyCall, link uint64, isWanted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.policy.nextCall()
}

// nextCall returns the next call for the policy, and the link that it is for, if one is wanted.
func (p *policy) nextCall() (_ wire.PolicyCall, link uint64, isWanted bool) {
	call, isWanted := wire.PolicyCall{Wanted: p.refusing}, p.isWanted
	p.isAsking, p.isWanted, p.refusing = isWanted, false, 0
	return call, p.link, isWanted
}

// applyPolicy stores the answer to call, and sends or refuses the requests that were waiting for
// it. It reports whether the Manager must poll, because only the witness can help the others.
func (m *Manager) applyPolicy(answer wire.DetachedPolicy, call wire.PolicyCall, link uint64) (mustPoll bool) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	if !m.policy.learn(answer, call, link) {
		return false // refreshPolicy has asked again
	}
	ttl := m.lease.ttl()
	for _, g := range m.postponedByPolicyLocked() {
		switch {
		case m.policy.refuses(g, ttl) && call.Wanted > 0:
			m.finishLocked(g, fmt.Errorf("%s: %w", g.describe(), m.policy.refusal(g.persistsFor(), ttl)))
		case m.holdsBackLocked(g):
			mustPoll = mustPoll || !m.policy.refuses(g, ttl)
		default:
			m.retryLocked(g)
		}
	}
	return mustPoll
}

// learn stores the answer to a call from nextCall, and reports whether its link is still current.
func (p *policy) learn(answer wire.DetachedPolicy, call wire.PolicyCall, link uint64) bool {
	if link != p.link {
		p.refusing = max(p.refusing, call.Wanted)
		return false
	}
	p.DetachedPolicy, p.isKnown, p.learnedOn = answer, true, link
	return true
}

func (m *Manager) postponedByPolicyLocked() (all []*Grant) {
	if m.lease.session == 0 { // the next session looks at every request
		return nil
	}
	for _, g := range m.requests.bySeq {
		if g.isPostponed() && g.persistsFor() > 0 {
			all = append(all, g)
		}
	}
	sortBySeq(all)
	return all
}

// applyPolicyLocked postpones the unsent request g if the policy doesn't allow it yet.
func (m *Manager) applyPolicyLocked(g *Grant) {
	if g.persistsFor() > 0 && m.holdsBackLocked(g) {
		g.extras.postponed = true
		m.outbox.forget(g.seq) // it gets a new sequence number, so this one must not leave a gap
	}
}

// holdsBackLocked reports whether g must wait. If so, it makes sure that the Manager asks for the
// policy again.
func (m *Manager) holdsBackLocked(g *Grant) bool {
	if m.lease.session == 0 {
		return true
	}
	if !m.policy.holdsBack(g, m.lease.ttl()) {
		return false
	}
	m.askForPolicyLocked()
	return true
}

// holdsBack reports whether g must wait. If so, it notes the reason for g's error message.
func (p *policy) holdsBack(g *Grant, ttl time.Duration) bool {
	x := g.extras
	switch {
	case !p.isKnown:
	case p.refuses(g, ttl):
		p.refusing = g.persistsFor()
	case p.WitnessFails && x.req.Cooldown > 0 && p.needsRecord(x.req.lastsFor(ttl), ttl):
		x.blocker = blocker{description: "the witness has not recorded it yet"}
	default:
		return false
	}
	return true
}

// refuses reports whether the known policy refuses the pending request g.
func (p *policy) refuses(g *Grant, ttl time.Duration) bool {
	return p.Retention == wire.Refused && g.mayBeRefused(g.persistsFor(), ttl)
}

// mayBeRefused reports whether a cluster without storage refuses to let g outlast its session by d.
// The grace period covers a SessionTTL. gocronlock's users can't shorten its locks, and it would
// skip every run.
func (g *Grant) mayBeRefused(d, ttl time.Duration) bool {
	return d > ttl && !wire.IsGocronLock(g.extras.keys)
}

// refusal logs and returns the error for a lock that would outlast its session by d.
func (p *policy) refusal(d, ttl time.Duration) error {
	reason := fmt.Sprintf("the expiry and cooldown add up to %v, but this cluster could forget a lock after its SessionTTL of %v", d, ttl)
	const cures = "give the cluster a Witness or a DataDir (DISTLOCK_DATA_DIR)"
	if p.refusals.Allow(time.Now()) {
		p.logger.Error("a long detached lock or cooldown is refused, because nothing would store it; "+cures, "reason", reason)
	}
	return refusalError{fmt.Errorf("%w duration: %s; %s", base.ErrInvalid, reason, cures)}
}

func (m *Manager) retention() (_ wire.Retention, isKnown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.policy.Retention, m.policy.isKnown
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
// blocks if the known policy doesn't allow that.
func (m *Manager) admit(ctx context.Context, d time.Duration) error {
	if retention, isKnown := m.retention(); d <= m.lease.ttl() || isKnown && retention != wire.Refused {
		return nil
	}
	answer, err := m.cfg.Carryover.Policy(ctx, wire.PolicyCall{Wanted: d})
	if err != nil {
		return err
	}
	if answer.Retention == wire.Refused {
		return m.policy.refusal(d, m.lease.ttl())
	}
	m.noteAccepted(d)
	return nil
}

// noteAccepted notes that the leader has accepted a lock that outlasts its session by d. If the
// known policy refuses that, the cluster may have added a witness, for which the caller must wait.
func (m *Manager) noteAccepted(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := &m.policy; d > m.lease.ttl() && (!p.isKnown || p.Retention == wire.Refused) {
		p.isKnown = false
		m.askForPolicyLocked()
	}
}

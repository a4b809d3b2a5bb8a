package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// An outcome is the leader's report on one request, such as granted, queued or revoked. Because
// requests are resent, an outcome may arrive twice, or after the caller has stopped waiting. The
// Manager therefore handles each outcome according to the request's state (see the table on the
// state type in grant.go), and releases any grant that no caller wants.

// Outcomes implements wire.Sink. It is idempotent, because an outcome only affects a request whose
// state expects it.
func (s *sink) Outcomes(session uint64, outs []wire.Outcome) {
	m := s.m
	m.mu.Lock()
	defer m.mu.Unlock()
	// Check the deadline first. The outcomes may have sat in a buffer while the process was paused,
	// and a grant among them may belong to someone else by now.
	m.checkNowLocked()
	for i := range outs {
		if !m.lease.isFor(session) {
			return // the outcomes are for a session that we no longer have
		}
		m.outcomeLocked(&outs[i])
	}
}

func (m *Manager) outcomeLocked(o *wire.Outcome) {
	g := m.requests.bySeq[o.Seq]
	if g == nil {
		m.unknownOutcomeLocked(o)
		return
	}
	isBlocked := o.Kind == wire.OutQueued || o.Code == wire.CodeHeld
	if g.call != nil && g.state == waiting && isBlocked {
		g.call.Behind = blockingHolder(o)
	}
	isBehindOthers := isBlocked && !o.ClusterWaits()
	if isBehindOthers {
		// If this process holds no locks, a holder with our name must be an earlier process that had the
		// same name.
		m.meter.tallyBlocked(g, o, m.requests.held > 0 && o.Holder == m.cfg.Name)
	} else if isBlocked {
		g.sawOutage = true
	}
	switch o.Kind {
	case wire.OutGranted:
		if g.state == waiting && g.kind == kindLock {
			m.grantedLocked(g, o)
		}
	case wire.OutAdopted:
		if g.state == waiting && g.kind == kindAdopt && o.Grant != nil {
			m.adoptedLocked(g, o)
		}
	case wire.OutQueued:
		if g.state == waiting && g.kind == kindLock {
			m.queuedLocked(g, o)
		}
	case wire.OutUpdated:
		m.updateAckedLocked(g, o)
	case wire.OutFailed:
		switch {
		case o.Code == wire.CodeSessionEnded:
			m.sessionEndedLocked()
		case g.state == waiting && o.Code == wire.CodeLimit:
			// Cancel the request at the leader too. The leader may have rejected a resent copy without
			// writing a log entry, while an earlier copy is still on its way into the log.
			m.finishLocked(g, failure(g, o))
			m.endUnknownLocked(o.Seq, g.kind == kindAdopt)
		case g.state == waiting && o.ClusterWaits():
			m.postponeLocked(g, o)
		case g.state == waiting:
			m.settledLocked(g, failure(g, o))
		}
	case wire.OutSettled:
		if g.state == waiting && (g.kind == kindForce || g.kind == kindRelease) {
			m.settledLocked(g, nil)
		}
	case wire.OutEnded:
		m.endedLocked(g)
	case wire.OutRevoked:
		m.revokedLocked(g, revocation(o.Code))
	}
	clusterGrants := o.Kind == wire.OutGranted || isBehindOthers
	// While the cluster rejects every TryLock (a grace period), we postpone those requests and retry
	// one at a time to find out when the period is over. Retry them all once the cluster is granting
	// locks. Also do so if a TryLock is rejected as invalid: that tells us nothing about the grace
	// period, and the next ones in line may be invalid too.
	if clusterGrants || g.try && o.Code == wire.CodeInvalid {
		m.retryPostponedLocked()
	}
}

func (m *Manager) grantedLocked(g *Grant, o *wire.Outcome) {
	g.state = granted
	g.fence = o.Fence
	g.origin = m.lease.owner
	if life := g.lifetime(); life > 0 {
		g.state = detaching
		g.extras.detached = &detached{}
		m.sendTimeLimitLocked(g, life)
		return
	}
	m.wakeups.wake(g)
}

func (m *Manager) adoptedLocked(g *Grant, o *wire.Outcome) {
	g.state = granted
	g.fence = o.Fence
	g.key = o.Grant.Keys[0]
	x := g.extras
	x.keys = o.Grant.Keys
	x.mode = o.Grant.Mode
	x.ttl = time.Duration(o.Grant.TTL) * time.Millisecond
	m.wakeups.wake(g)
}

// settledLocked finishes a request that has its final outcome and holds no key, and schedules an
// OpForget so that the leader can discard that outcome.
func (m *Manager) settledLocked(g *Grant, end error) {
	m.finishLocked(g, end)
	m.outbox.forget(g.seq)
}

func (m *Manager) endedLocked(g *Grant) {
	m.persistent.noteEnded(g, m.now)
	switch g.state {
	case finishing:
		m.finishLocked(g, nil)
	case waiting:
		if g.kind == kindReturn {
			m.finishLocked(g, nil)
		}
	case detaching, granted: // the grant expired before the caller took it
		m.retryLocked(g)
	case held:
		if g.isDetached() { // the clocks differ, so the leader saw the grant expire before we did
			m.closeDoneLocked(g, base.ErrExpired)
			m.finishLocked(g, nil)
			return
		}
		// We didn't release the grant, but the leader no longer has it, so the holder must stop relying
		// on it.
		m.cfg.Logger.Warn("lock lost: the leader has revoked it; "+
			"another caller may hold the key, so check any data the holder writes without a fencing token", "key", g.key, "fence", g.fence)
		m.closeDoneLocked(g, base.ErrForced)
		m.finishLocked(g, nil)
	}
}

func (m *Manager) revokedLocked(g *Grant, why error) {
	switch g.state {
	case held:
		// Invariant: Done closes before we send OpConfirm, because the confirmation is what lets the
		// leader give the key to someone else.
		m.closeDoneLocked(g, why)
		g.confirm = true
		m.outbox.add(g)
	case waiting, detaching, granted:
		switch {
		case g.kind == kindForce, g.kind == kindRelease:
		case g.kind == kindAdopt:
			m.finishLocked(g, g.notHeld("adopt", why)) // adopted, but revoked before the caller took it
			m.confirmLocked(g.seq)
		case g.isFinal():
			if g.state == waiting { // a real revocation follows an OutGranted, even after a resend
				why = ErrReclaimed
			}
			m.finishLocked(g, g.notHeld("lock", why))
			m.confirmLocked(g.seq)
		default:
			// The grant was revoked before the caller accepted it, so the caller can simply keep waiting.
			// Confirm the revocation under the old sequence number, and retry with a new one.
			m.confirmLocked(g.seq)
			m.retryLocked(g)
		}
	}
}

// revocation returns the error for the code of an OutRevoked.
func revocation(code wire.Code) error {
	switch code {
	case wire.CodeMoved:
		return base.ErrMoved
	case wire.CodeUnlocked:
		return base.ErrUnlocked
	case wire.CodeExpired:
		return base.ErrExpired
	}
	return base.ErrForced
}

// confirmLocked tells the leader that no caller holds the revoked grant with the given sequence
// number. The confirmation replaces any entry for that number in m.requests.
func (m *Manager) confirmLocked(seq uint64) {
	g := &Grant{m: m, seq: seq, state: finishing, confirm: true}
	m.requests.put(g)
	m.outbox.add(g)
}

// unknownOutcomeLocked handles an outcome for a request that has already finished in this process.
// Either the outcome is a late duplicate, or the request is still alive at the leader. The session
// must not keep a grant that no caller knows about, so the Manager cancels the request again.
//
// The exception is a detached grant whose Done has closed, since its holder may still be working.
func (m *Manager) unknownOutcomeLocked(o *wire.Outcome) {
	if !m.requests.wasIssued(o.Seq) || m.closing.isClosed() {
		return
	}
	switch o.Kind {
	case wire.OutGranted:
		if !m.requests.mayHaveLapsed(o.Fence) {
			m.endUnknownLocked(o.Seq, false)
		}
	case wire.OutAdopted:
		m.endUnknownLocked(o.Seq, true)
	case wire.OutRevoked:
		m.confirmLocked(o.Seq)
	}
}

// endUnknownLocked cancels or releases request seq at the leader when no caller is waiting for it.
// The Manager resends the operation until it is acknowledged. An adopted grant is expired rather
// than released, because its previous holder never unlocked it.
func (m *Manager) endUnknownLocked(seq uint64, adopted bool) {
	g := &Grant{m: m, seq: seq, state: finishing, expire: adopted}
	m.requests.put(g)
	m.outbox.add(g)
}

// failure converts the leader's rejection of a request (OutFailed) into the caller's error.
func failure(g *Grant, o *wire.Outcome) error {
	var why error
	switch o.Code {
	case wire.CodeHeld:
		why = base.ErrHeld
	case wire.CodeNotHeld:
		why = base.ErrNotHeld
	case wire.CodeLimit:
		why = base.ErrLimit
	case wire.CodeInvalid:
		why = base.ErrInvalid
	case wire.CodeDeadlock:
		why = base.ErrDeadlock
	default:
		return fmt.Errorf("%s: refused with code %d: %s", g.describe(), o.Code, o.Text)
	}
	if o.Text == "" {
		return fmt.Errorf("%s: %w", g.describe(), why)
	}
	text := o.Text + expirySuffix(o.Expiry, 0)
	if g.m.holderIsSelf(o) {
		text += selfHolderSuffix
	}
	return fmt.Errorf("%s: %w: %s", g.describe(), why, text)
}

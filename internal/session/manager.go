package session

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/wire"
)

// MaxOutstanding is the default and the upper bound for Config.MaxPending. Calls beyond that limit
// fail immediately with base.ErrLimit. Unlocks are never rejected.
const MaxOutstanding = 1 << 18

// Config configures a Manager. Connect, Clock, TTL and Create are required.
type Config struct {
	// Connect blocks until it finds the leader or ctx is done. The Link delivers responses to sink.
	Connect func(ctx context.Context, sink wire.Sink) (wire.Link, error)
	Clock   base.Clock
	Lag     *base.Lag // extends link timeouts by the scheduling lag; may be nil
	Spawner *base.Spawner
	TTL     time.Duration // used as the SessionTTL until the leader reports the committed value
	Name    string        // this process's name, for log and error messages
	// OnTTL, if not nil, is called whenever the leader reports the cluster's SessionTTL. The Manager
	// holds its mutex during the call.
	OnTTL func(time.Duration)
	// Create builds a CreateSession request from a nonce and the ID of this process's previous
	// session, which is 0 if there was none.
	Create func(nonce wire.UUID, previous uint64) wire.CreateSession
	// MaxPending bounds this process's outstanding lock and unlock requests, not counting held locks.
	// 0 means MaxOutstanding.
	MaxPending int
	// Logger may be nil. The Manager logs while it holds its mutex, so the handler must not block or
	// call the Manager; see base.LogQueue.
	Logger *slog.Logger
	// Failed, if not nil, is called once if another live process takes Name while this process has no
	// session. The Manager is then unusable and must be closed. Before the first session,
	// AwaitFirstSession returns the error instead.
	Failed func(error)
	// WitnessFailure, if not nil, returns a recent witness failure that could explain a lost session,
	// or nil. The Manager holds its mutex during the call.
	WitnessFailure func() error
	// SendAfter, if not nil, holds back all requests until it is closed, as if there were no leader.
	// The session is created and renewed regardless.
	SendAfter <-chan struct{}
	// Carryover, if not nil, lets detached locks and cooldowns outlast their cluster.
	Carryover Carryover
}

// Manager maintains this process's session and its requests. It is safe for concurrent use.
//
// Its state is divided into parts, none of which knows the Manager. The Manager's own methods
// handle the events that concern several parts: a call, an outcome, a new link or a lost session.
//
// Invariant: one mutex guards all parts. Every use of a grant can therefore check the lease and, in
// the same critical section, close every Done. With a mutex for each part, a caller could be handed
// a grant whose session another goroutine had already found to be lost.
type Manager struct {
	cfg     Config
	started time.Time // when the Manager started; Go's clock is cheaper to read than cfg.Clock

	ctx    context.Context // cancelled by Stop
	cancel context.CancelFunc
	wg     base.WaitGroup // waits for all of the Manager's goroutines

	lost     chan struct{} // cap 1; wakes renewLoop when the session is lost or the Manager closes
	rearm    chan struct{} // cap 1; wakes deadlineLoop when there is a new deadline
	opened   chan struct{} // closed when the first session is attached
	failed   chan struct{} // closed if no session can ever be created; m.fatal has the reason
	conflict nameConflict  // another session that has our name; only connectLoop uses it
	sites    callSites

	releaseWaits releaseWaits // the unlocks that wait for the witness

	mu       sync.Mutex     // guards the fields below
	estimate *base.Estimate // gives an upper bound on cfg.Clock, usually without a system call
	now      time.Duration  // the latest reading or estimate of cfg.Clock

	lease      lease           // the session, and until when it is valid
	requests   requests        // every unfinished request
	outbox     outbox          // the link, and what has yet to be sent on it
	wakeups    wakeups         // the callers that an outcome has woken
	closing    closing         // how far the shutdown has got
	postponed  postponedTries  // the try-locks that wait out a grace period
	policy     policy          // which detached locks and cooldowns the cluster allows
	persistent persistentLocks // the locks to report to the next cluster
	meter      meter           // metrics and call statistics
	leaks      leakDetector    // the search for forgotten unlocks

	linkChanged chan struct{} // closed and replaced when the link or the session changes
	fatal       error         // the error that permanently prevents creating a session; nil if none
	pending     error         // why there is no session yet, for example no quorum or a name conflict
}

// Ready reports whether the Manager is open and has a session and a link to the leader.
func (m *Manager) Ready() bool {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	return m.lease.session != 0 && m.outbox.link != nil && !m.closing.isClosed()
}

// Session returns the ID of the current session, or 0 if there is none.
func (m *Manager) Session() uint64 {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	return m.lease.session
}

// HeldKeys returns the keys of the grants whose Done is open, sorted and distinct.
func (m *Manager) HeldKeys() (keys []string) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	return m.requests.heldKeys()
}

// Metrics returns a snapshot of this process's lock metrics.
func (m *Manager) Metrics() metrics.Locks {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	return m.meter.snapshot()
}

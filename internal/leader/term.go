package leader

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

const (
	// enqueueTimeout bounds the wait to hand an entry to Raft, whose queue is only full when its main
	// loop is stuck.
	enqueueTimeout = base.CallTimeout

	// endTimeout bounds how long End waits for the term's goroutines, which may wait for a commit.
	endTimeout = base.CallTimeout
)

// Term is one leadership term of this process. It owns the batcher, the liveness of the sessions
// and their sinks. A Term starts when this process wins an election. It ends permanently when the
// process steps down or a later term begins.
type Term struct {
	Replica *replica.Replica
	Number  uint64 // the Raft term
	spawner *base.Spawner
	logger  *slog.Logger
	batch   *batcher
	bounds  bounds
	ready   chan struct{} // closed by Begin, when the state holds all earlier commits
	done    chan struct{} // closed by EndAsync

	Clock        func() time.Time // the fences follow this clock; may be replaced before Begin
	Lease        Lease            // set before Begin; nil if this process has no witness
	leaseChanged chan struct{}    // wakes awaitLease; cap 1

	Resumes         bool          // the cluster is durable, and may have been down for long
	sessionsAllowed chan struct{} // closed by AllowSessions
	allowOnce       sync.Once
	Delay           atomic.Pointer[Delay] // nil if the term has not said why it grants no locks

	Predecessor wire.UUID // the server that led before, or zero; set before Begin

	// ServersRead reports whether all voters and standbys read a format of the log. It is set before
	// Begin, and must not block.
	ServersRead func(format uint64) bool
	formatMu    sync.Mutex // guards each decision to raise the format
	proposed    proposedLimits

	// MemoryLimits returns the limits of the voters and standbys, and IsOfJob reports whether a job
	// has made a request. Both are set before Begin, and must not block. MemoryLimits may be nil.
	MemoryLimits   func() []MemoryLimit
	IsOfJob        func(*raftfsm.View, *wire.Op) bool
	limitCache     limitCache
	jobShare       jobShare
	memoryWarnings base.KeyedRepeats // see memory.go

	Began    time.Time
	once     sync.Once
	wg       base.WaitGroup // the goroutines that End waits for
	listings Semaphore      // bounds concurrent calls of List

	contended chan struct{} // wakes contentionLoop; cap 1

	id        wire.UUID // random; see wire.Leadership
	inherited uint64    // at least the last fence of earlier terms; set before ready is closed

	successor   atomic.Pointer[wire.Successor] // see EndFor
	keepsUnsent atomic.Bool                    // see KeepUnsentGrants

	mu       sync.Mutex // guards the fields below
	sessions map[uint64]*liveness
	sinks    map[uint64]wire.Sink // by session; sinks never block
	onEnd    map[any]func()       // callbacks for the end of the term, by owner
	watches  map[EventSink]string // the prefix of each watch
	timers   timers               // timers of detached grants and cooldowns
	wake     chan struct{}        // signals a new session or timer; cap 1

	rosters       map[string]*watchedRoster // by key
	rosterWatches map[EventSink]string      // the key of each watch of a roster

	lastFence uint64               // the greatest fence that the term has inherited or delivered
	withdrawn map[wire.Origin]bool // the requests whose end the term has proposed; see absent.go

	endSinks map[uint64]map[EndSink]bool // by the fence of a revoked grant
}

// liveness records a session's renewals. It is not replicated: a new leader starts with a full TTL.
type liveness struct {
	last      time.Time // when the last renewal came in, on Go's monotonic clock
	seen      uint64    // index of the last entry known here that created the session or renewed it
	renewals  uint64
	renewedAt time.Time // when the last of them arrived; last also moves without one

	graceEnds time.Time // until when the session may be without a link; see absent.go
	unsent    []uint64  // the requests that were granted since it lost its link
}

// Start starts the term that the local Raft has just won. The caller then calls Begin. commits
// measures each entry from its proposal to its result.
func Start(rep *replica.Replica, spawner *base.Spawner, commits *metrics.Timer, logger *slog.Logger) *Term {
	number := rep.Raft.CurrentTerm()
	proposer := rep.NewProposer(number)
	propose := func(entry []byte) proposal {
		return raftProposal{began: time.Now(), replica: rep, future: proposer.Apply(entry, enqueueTimeout), commits: commits}
	}
	return startWith(rep, spawner, number, propose, logger)
}

// startWith starts a term that writes its entries through propose. Tests pass a fake log.
func startWith(rep *replica.Replica, spawner *base.Spawner, number uint64, propose func([]byte) proposal, logger *slog.Logger) *Term {
	term := &Term{
		Replica: rep, Clock: rep.Wall, Number: number, id: wire.NewUUID(), spawner: spawner, logger: logger, bounds: defaultBounds,
		ready: make(chan struct{}), done: make(chan struct{}), sessionsAllowed: make(chan struct{}),
		sessions: make(map[uint64]*liveness), sinks: make(map[uint64]wire.Sink), onEnd: make(map[any]func()),
		watches: make(map[EventSink]string), wake: make(chan struct{}, 1), withdrawn: make(map[wire.Origin]bool),
		rosters: make(map[string]*watchedRoster), rosterWatches: make(map[EventSink]string),
		listings: make(Semaphore, MaxListings), contended: make(chan struct{}, 1), leaseChanged: make(chan struct{}, 1),
	}
	term.batch = newBatcher(number, propose, rep.Wall, term.EndAsync)
	term.batch.leaseLost = term.hasLostLease
	term.batch.spawner = spawner
	term.batch.prepare = term.prepareLimits
	term.ServersRead = func(uint64) bool { return false }
	term.IsOfJob = func(*raftfsm.View, *wire.Op) bool { return false }
	term.Began = time.Now()
	term.timers.began = term.Began
	// All three goroutines end with the term.
	spawner.GoIn(&term.wg, func() { term.batch.run(term.done) })
	spawner.GoIn(&term.wg, term.expireLoop)
	spawner.GoIn(&term.wg, term.contentionLoop)
	return term
}

// Begin commits an entry of this term and makes the term ready. Every session gets a full TTL,
// because the previous leader may have answered a renewal at its last moment.
// Begin also waits for the Lease, and raises the fences.
func (t *Term) Begin() error {
	if err := t.Barrier(context.Background()); err != nil {
		return err
	}
	view := t.View()
	t.inherited = view.Counters().LastFence
	t.RaiseFormat(view.Format())
	t.resumeTimers(view)
	if err := t.awaitLease(); err != nil {
		return err
	}
	if err := t.RaiseFences(context.Background(), 0); err != nil {
		return err
	}
	now := time.Now() // later than every commit in view
	t.inherit(view.Sessions(), now)
	close(t.ready)
	return nil
}

// inherit takes over the last fence and the sessions of earlier terms.
func (t *Term) inherit(sessions []raftfsm.SessionInfo, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastFence = max(t.lastFence, t.inherited)
	for _, s := range sessions {
		if t.sessions[s.ID] == nil {
			grace := failoverGrace
			if !s.Server.IsZero() && s.Server == t.Predecessor {
				grace = reconnectGrace
			}
			t.sessions[s.ID] = &liveness{last: now, seen: s.Renewed, graceEnds: now.Add(grace)}
		}
	}
}

// End ends the term and its links. It waits up to endTimeout for the proposals in flight, which
// Raft answers when it steps down. If the disk hangs, Raft does not answer, and the waiting
// goroutines end when the disk recovers.
func (t *Term) End() {
	t.EndAsync()
	gone := make(chan struct{})
	t.spawner.Go(func() { // ends with the term's goroutines
		t.wg.Wait()
		close(gone)
	})
	timer := time.NewTimer(endTimeout)
	defer timer.Stop()
	select {
	case <-gone:
	case <-timer.C:
	}
}

// EndAsync ends the term without waiting for its goroutines, so they may call it too.
func (t *Term) EndAsync() {
	t.once.Do(func() {
		close(t.done)
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, notify := range t.onEnd {
			notify()
		}
		t.onEnd = nil
		t.endWatchesLocked()
	})
}

// EndFor is EndAsync for a leader that hands over. It tells the sessions where to go.
func (t *Term) EndFor(next wire.Successor) {
	t.successor.Store(&next)
	t.EndAsync()
}

// endMessage returns the body of wire.MsgTermEnded.
func (t *Term) endMessage() []byte {
	if next := t.successor.Load(); next != nil {
		return next.Encode()
	}
	return nil
}

// tryCallOnEnd registers notify to run once when the term ends. notify must not block. tryCallOnEnd
// returns false if the term has already ended. cancelOnEnd(owner) removes the callback.
func (t *Term) tryCallOnEnd(owner any, notify func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.onEnd == nil {
		return false
	}
	t.onEnd[owner] = notify
	return true
}

func (t *Term) cancelOnEnd(owner any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.onEnd, owner)
}

// IsReady reports whether Begin has succeeded and the term has not ended.
func (t *Term) IsReady() bool {
	if t.HasEnded() {
		return false
	}
	select {
	case <-t.ready:
		return true
	default:
		return false
	}
}

// Propose puts one command into the log and waits for its reply. An empty entry follows the commit,
// because Raft tells the followers of a commit only in its next request. So they apply the command
// at once.
func (t *Term) Propose(ctx context.Context, c raftfsm.Command) (raftfsm.Reply, error) {
	return t.propose(ctx, item{cmd: c})
}

// RaiseFences makes all later fences greater than Clock in µs, and than above. If above is
// 0, it does nothing while the Lease does not cover the clock, because such a fence would end the
// term.
func (t *Term) RaiseFences(ctx context.Context, above uint64) error {
	clock := uint64(max(1, t.Clock().UnixMicro()))
	if above == 0 && !t.covers(clock) {
		return nil
	}
	_, err := t.propose(ctx, item{cmd: raftfsm.RaiseFences{Term: t.Number}, raiseTo: int64(min(max(above, clock), math.MaxInt64))})
	return err
}

// propose queues an item, and waits for its reply. The wait also ends with ctx and with the term,
// because Raft's future has no timeout (hazard 7). After an error the entry may still be committed,
// because most errors of Raft leave that open (hazard 6).
func (t *Term) propose(ctx context.Context, it item) (raftfsm.Reply, error) {
	type answer struct {
		reply raftfsm.Reply
		err   error
	}
	ch := make(chan answer, 1)
	it.done = func(r raftfsm.Reply, err error) {
		if err == nil {
			t.Replica.HurryStandbys()
			t.batch.add(item{done: func(raftfsm.Reply, error) {}})
		}
		ch <- answer{r, err}
	}
	t.batch.add(it)
	select {
	case a := <-ch:
		return a.reply, a.err
	case <-ctx.Done():
		return raftfsm.Reply{}, ctx.Err()
	case <-t.done:
		return raftfsm.Reply{}, ErrNotLeader
	}
}

// Barrier waits for the commit of an entry that is proposed after the call. This proves that the
// process was the leader during the call, and that its state holds all earlier commits.
// raft.VerifyLeader proves neither (docs/contributing/hazards.md, 1 and 2).
func (t *Term) Barrier(ctx context.Context) error {
	ch := make(chan error, 1)
	t.batch.add(item{done: func(_ raftfsm.Reply, err error) { ch <- err }})
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-t.done:
		return ErrNotLeader
	}
}

// Deliver handles the result of each entry, in commit order. It updates sessions and timers, and
// pushes events to watches and outcomes to sessions. See "Why an operation has two answers" at
// wire.Link.
func (t *Term) Deliver(r *raftfsm.Result) {
	if r.Term > t.Number || t.hasLostLease() { // the next leader must report the grants of this entry
		t.EndAsync()
		return
	}
	if r.Term == t.Number {
		t.batch.noteApplied()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range r.Ended {
		delete(t.sessions, id)
	}
	now := time.Now()
	// A resent creation also renews the session, because the process counts from the copy that was
	// answered.
	for _, id := range r.Created {
		if _, ok := t.Replica.FSM.Session(id); ok {
			if old := t.sessions[id]; old != nil {
				old.last = now
				old.seen = r.Index
			} else {
				t.sessions[id] = &liveness{last: now, seen: r.Index, graceEnds: now.Add(reconnectGrace)}
			}
		}
	}
	dueSooner := t.timers.apply(r, now)
	if dueSooner || len(r.Created) > 0 {
		base.Wake(t.wake)
	}
	t.batch.stopwatch.setRunning(t.timers.anyRunning())
	// This also finds the requests of earlier terms, because the entry of Begin comes through here.
	if t.Replica.FSM.NeedsLeader() {
		base.Wake(t.contended)
	}
	if r.HasBacklog {
		t.serveBacklog()
	}
	t.pushEventsLocked(r)
	t.explainGracePeriod(r.Outcomes)
	t.noteUnsentLocked(r.Outcomes)
	t.pushLocked(r.Outcomes)
	t.answerIgnoredLocked(r.Ignored)
	t.reportEndsLocked(r.Revoked...)
	for _, id := range r.Ended {
		if s := t.sinks[id]; s != nil {
			wire.ReportEnded(s, id)
			delete(t.sinks, id)
		}
	}
}

// View returns an immutable view of the state machine.
func (t *Term) View() *raftfsm.View { return t.Replica.FSM.View() }

// Ready returns a channel that is closed once an entry of this term has committed.
func (t *Term) Ready() <-chan struct{} { return t.ready }

// Done returns a channel that is closed when the term ends.
func (t *Term) Done() <-chan struct{} { return t.done }

// HasEnded reports whether the term has ended.
func (t *Term) HasEnded() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// Context returns a context that ends with the term. ok is false if the term has already ended. The
// caller must call end.
func (t *Term) Context(parent context.Context) (ctx context.Context, end func(), ok bool) {
	ctx, cancel := context.WithCancel(parent)
	ok = t.tryCallOnEnd(&cancel, cancel)
	return ctx, func() { t.cancelOnEnd(&cancel); cancel() }, ok
}

// Go runs f on a goroutine that End waits for. f must return when the term ends.
func (t *Term) Go(f func()) { t.spawner.GoIn(&t.wg, f) }

// raftProposal is an entry that was handed to Raft.
type raftProposal struct {
	began   time.Time
	replica *replica.Replica
	future  raft.ApplyFuture
	commits *metrics.Timer
}

func (p raftProposal) Wait() (*raftfsm.Result, error) {
	defer p.commits.Since(p.began)
	if err := p.replica.Await(p.future); err != nil {
		return nil, err
	}
	switch r := p.future.Response().(type) {
	case *raftfsm.Result:
		return r, r.Err
	case error: // the store has failed meanwhile, so it is unknown whether the entry is applied
		return nil, r
	}
	return nil, ErrNotLeader // a later term has begun; see replica.Proposer
}

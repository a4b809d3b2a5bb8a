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
	// enqueueTimeout bounds how long we wait to hand an entry to Raft. Raft's queue only fills up if
	// its main loop is stuck.
	enqueueTimeout = base.CallTimeout

	// endTimeout bounds how long End waits for the term's goroutines, which may wait for a commit.
	endTimeout = base.CallTimeout
)

// Config is what a Term needs from the rest of its process. Its functions must not block.
type Config struct {
	Spawner *base.Spawner
	Logger  *slog.Logger
	Commits *metrics.Timer // records each log entry's latency, from proposal to result

	Clock       func() time.Time // the time that Term.RaiseFences advances the fencing tokens to
	Lease       Lease            // nil if this process has no witness
	Predecessor wire.UUID        // the previous leader's server ID, or zero

	// ServersRead reports whether every voter and standby can read the given log format, and so can
	// the processes that may become one.
	ServersRead func(t *Term, format uint64) bool
	// MemoryLimits returns the voters' and standbys' limits. It may be nil.
	MemoryLimits func() []MemoryLimit
	// IsJobRequest reports whether a request came from a job.
	IsJobRequest func(*raftfsm.View, *wire.Op) bool
	// FinishRestore returns the commands that complete an earlier leader's restore of job state. It
	// may be nil.
	FinishRestore func(*raftfsm.View) []raftfsm.Ops
}

// Term is one of this process's leadership terms. It starts when this process wins an election, and
// ends permanently when the process steps down or a later term begins.
//
// A Term connects its parts to the log. On the way in, admission filters requests, the restorer
// filters an earlier cluster's locks, and the batcher writes entries. On the way out, Deliver
// passes each result to the sessionTable, the timers and the watchers.
type Term struct {
	Replica *replica.Replica
	Number  uint64 // the Raft term
	Began   time.Time
	cfg     Config

	batch     *batcher
	admission admission
	restorer  restorer
	listings  base.Semaphore // bounds concurrent calls to List
	formatMu  sync.Mutex     // serializes decisions to upgrade the format

	ready        chan struct{}  // closed by Begin, once the state includes all earlier commits
	done         chan struct{}  // closed by EndAsync
	once         sync.Once      // closes done
	wg           base.WaitGroup // the goroutines that End waits for
	wake         chan struct{}  // wakes expireLoop for a new session or timer; cap 1
	contended    chan struct{}  // wakes contentionLoop; cap 1
	leaseChanged chan struct{}  // wakes awaitLease; cap 1

	// Resumes is true if the cluster keeps its state on disk and may have been down for a long time.
	// In that case, the term creates no sessions until AllowSessions is called. Set it before Begin.
	Resumes         bool
	sessionsAllowed chan struct{} // closed by AllowSessions
	allowOnce       sync.Once
	Delay           atomic.Pointer[Delay] // why the cluster isn't granting locks yet; may be nil

	// id identifies this term. It is random because the Raft term number may not be unique: a voter
	// that was restored from a backup can win the same Raft term twice.
	id wire.UUID
	// inherited is an upper bound on the tokens that earlier terms issued. It is set before the term
	// becomes ready.
	inherited uint64

	successor atomic.Pointer[wire.Successor] // the next leader, after a leadership transfer

	mu       sync.Mutex // guards the fields below
	sessions sessionTable
	timers   timers // timers of detached grants and cooldowns
	watchers watchers
	onEnd    map[any]func() // called when the term ends; keyed by owner
}

// Start starts the term that the local Raft server has just won. The caller must then call Begin.
func Start(rep *replica.Replica, cfg Config) *Term {
	number := rep.Raft.CurrentTerm()
	proposer := rep.NewProposer(number)
	propose := func(entry []byte) proposal {
		return raftProposal{began: time.Now(), replica: rep, future: proposer.Apply(entry, enqueueTimeout), commits: cfg.Commits}
	}
	return startWith(rep, cfg, number, propose)
}

// startWith starts a term that writes its entries through propose. Tests pass a fake log.
func startWith(rep *replica.Replica, cfg Config, number uint64, propose func([]byte) proposal) *Term {
	term := &Term{
		Replica: rep, Number: number, cfg: cfg, id: wire.NewUUID(),
		ready: make(chan struct{}), done: make(chan struct{}), sessionsAllowed: make(chan struct{}),
		sessions: sessionTable{fsm: rep.FSM, live: make(map[uint64]*liveness), sinks: make(map[uint64]wire.Sink)},
		onEnd:    make(map[any]func()),
		watchers: newWatchers(rep.FSM), wake: make(chan struct{}, 1),
		listings: make(base.Semaphore, MaxListings), contended: make(chan struct{}, 1), leaseChanged: make(chan struct{}, 1),
	}
	term.sessions.withdrawn = make(map[wire.Origin]bool)
	term.batch = newBatcher(number, propose, rep.Wall, term.EndAsync)
	term.batch.leaseLost = term.hasLostLease
	term.batch.spawner = cfg.Spawner
	term.admission = admission{
		fsm: rep.FSM, logger: cfg.Logger, bounds: defaultBounds, incoming: &term.batch.incoming,
		readLimits: cfg.MemoryLimits, isJobRequest: cfg.IsJobRequest,
	}
	term.restorer = newRestorer(rep.FSM)
	term.Began = time.Now()
	term.timers.began = term.Began
	// All three goroutines exit when the term ends.
	term.Go(func() { term.batch.run(term.done) })
	term.Go(term.expireLoop)
	term.Go(term.contentionLoop)
	return term
}

// Begin commits an entry in this term, waits for the Lease, advances the fencing tokens, and then
// marks the term ready.
//
// Invariant: every inherited session gets a full TTL, counted from no earlier than this leader's
// election. (It counts from the end of Begin, unless Deliver saw the session's creation first.)
// Renewals aren't replicated, and the previous leader may have acknowledged one just before it lost
// leadership. With any less, we could expire a session whose process still relies on its locks.
func (t *Term) Begin() error {
	if err := t.Barrier(context.Background()); err != nil {
		return err
	}
	view := t.View()
	t.inherited = view.Counters().LastFence
	t.continueFormat(view.Format())
	t.resumeTimers(view)
	if t.cfg.FinishRestore != nil && view.Witnessed() {
		// No session ends before the term is ready, so these commands come first in the log. If they
		// fail, so does the term, and the next leader repeats them.
		for _, c := range t.cfg.FinishRestore(view) {
			t.batch.add(opsItem(c.Session, c.Ops, func(raftfsm.Reply, error) {}))
		}
	}
	if err := t.awaitLease(); err != nil {
		return err
	}
	if err := t.RaiseFences(context.Background(), 0); err != nil {
		return err
	}
	// Inherited TTLs count from this time, which is later than every commit in the view.
	now := time.Now()
	sessions := view.Sessions()
	t.locked(func() { t.sessions.inherit(sessions, t.inherited, t.cfg.Predecessor, now) })
	close(t.ready)
	return nil
}

// InheritedFence returns an upper bound on the tokens that earlier terms issued, and that this
// process has applied.
func (t *Term) InheritedFence() uint64 {
	select {
	case <-t.ready:
		return t.inherited
	default:
		return t.View().Counters().LastFence
	}
}

// End ends the term and closes its links. It waits up to endTimeout for in-flight proposals, which
// Raft resolves when it steps down. If the disk hangs, Raft can't do that, and the waiting
// goroutines only exit once the disk recovers.
func (t *Term) End() {
	t.EndAsync()
	gone := make(chan struct{})
	t.cfg.Spawner.Go(func() { // exits once the term's goroutines have exited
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

// EndAsync ends the term without waiting for its goroutines, so it is safe to call from one of
// them.
func (t *Term) EndAsync() {
	t.once.Do(func() {
		close(t.done)
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, notify := range t.onEnd {
			notify()
		}
		t.onEnd = nil
		t.watchers.end()
	})
}

// EndFor is like EndAsync, but for a leadership transfer: it also tells the sessions who the next
// leader is.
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

// Propose appends one command to the log and waits for its reply. Raft only notifies followers of a
// commit in its next request, so we follow up with an empty entry to make them apply the command
// promptly.
func (t *Term) Propose(ctx context.Context, c raftfsm.Command) (raftfsm.Reply, error) {
	return t.propose(ctx, item{cmd: c})
}

// RaiseFences makes all future fencing tokens higher than both the given token and the time on
// Config.Clock, in µs. It has no effect on a cluster that is still forming.
//
// A token of 0 asks only to catch up with the clock. RaiseFences skips that if the Lease doesn't
// allow tokens that high, because exceeding the lease would end the term.
func (t *Term) RaiseFences(ctx context.Context, above uint64) error {
	clock := uint64(max(1, t.cfg.Clock().UnixMicro()))
	if above == 0 && !t.covers(clock) {
		return nil
	}
	_, err := t.propose(ctx, item{cmd: raftfsm.RaiseFences{Term: t.Number}, raiseTo: int64(min(max(above, clock), math.MaxInt64))})
	return err
}

// propose queues an item and waits for its reply. Raft's futures have no timeout (hazard 7), so it
// also returns when ctx is done or the term ends. The entry may still commit after an error,
// because most Raft errors leave the outcome unknown (hazard 6).
func (t *Term) propose(ctx context.Context, it item) (raftfsm.Reply, error) {
	return t.await(ctx, t.enqueue(it))
}

// answer is the result of a proposal.
type answer struct {
	reply raftfsm.Reply
	err   error
}

// enqueue is the first half of propose. It doesn't block.
func (t *Term) enqueue(it item) <-chan answer {
	ch := make(chan answer, 1)
	it.done = func(r raftfsm.Reply, err error) {
		if err == nil {
			t.Replica.ExpediteStandbys()
			t.batch.add(item{done: func(raftfsm.Reply, error) {}})
		}
		ch <- answer{r, err}
	}
	t.batch.add(it)
	return ch
}

// await is the second half of propose.
func (t *Term) await(ctx context.Context, ch <-chan answer) (raftfsm.Reply, error) {
	select {
	case a := <-ch:
		return a.reply, a.err
	case <-ctx.Done():
		return raftfsm.Reply{}, ctx.Err()
	case <-t.done:
		return raftfsm.Reply{}, ErrNotLeader
	}
}

// Barrier waits for an entry proposed after the call to commit. This proves that the process was
// the leader at some point during the call, and that its state includes all earlier commits.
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

// Deliver handles each entry's result, in commit order. It updates sessions and timers, and pushes
// events to watches and outcomes to sessions. See wire.Link for how outcomes differ from a
// proposal's reply.
func (t *Term) Deliver(r *raftfsm.Result) {
	// If we were deposed or lost the witness's lease, leave it to the next leader to report this
	// entry's grants. A term may only report a commit while its Lease covers it.
	if r.Term > t.Number || t.hasLostLease() {
		t.EndAsync()
		return
	}
	if r.Term == t.Number {
		t.batch.recordApplied()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.sessions.apply(r, now)
	dueSooner := t.timers.apply(r, now)
	if dueSooner || len(r.Created) > 0 {
		base.Wake(t.wake)
	}
	t.batch.stopwatch.setRunning(t.timers.anyRunning())
	// Wake contentionLoop if a request is starving or might be deadlocked. This also catches requests
	// left over from earlier terms, because Begin's entry passes through here.
	if t.Replica.FSM.NeedsLeader() {
		base.Wake(t.contended)
	}
	if r.HasBacklog {
		t.serveBacklog()
	}
	t.watchers.push(r)
	t.explainGracePeriod(r.Outcomes)
	t.sessions.recordUnsent(r.Outcomes, t.IsReady, t.reclaimAt)
	t.sessions.push(r.Outcomes)
	t.sessions.replyToIgnored(r.Ignored)
	t.watchers.reportEnds(r.Revoked...)
	t.sessions.reportEnded(r.Ended)
}

// locked calls f with t.mu held.
func (t *Term) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

// View returns an immutable view of the state machine.
func (t *Term) View() *raftfsm.View { return t.Replica.FSM.View() }

// Ready returns a channel that is closed when Begin succeeds.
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

// Context returns a context that is cancelled when the term ends. ok is false if the term has
// already ended. The caller must call the returned function to release the context.
func (t *Term) Context(parent context.Context) (ctx context.Context, end func(), ok bool) {
	ctx, cancel := context.WithCancel(parent)
	ok = t.tryCallOnEnd(&cancel, cancel)
	return ctx, func() { t.cancelOnEnd(&cancel); cancel() }, ok
}

// Go runs f on a goroutine that End waits for. f must return when the term ends.
func (t *Term) Go(f func()) { t.cfg.Spawner.GoIn(&t.wg, f) }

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
	case error: // the store failed, so the entry may or may not have been applied
		return nil, r
	}
	return nil, ErrNotLeader // a later term has begun; see replica.Proposer
}

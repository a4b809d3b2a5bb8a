package distlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/pprof"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// start implements Start. ctx limits only the search for the own address.
func start(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	c, err := open(ctx, cfg, env, false)
	if err != nil {
		return nil, fmt.Errorf("distlock: start: %w", err)
	}
	return c, nil
}

// join implements JoinContext.
func join(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	began := time.Now()
	c, err := open(ctx, cfg, env, true)
	if err != nil {
		return nil, fmt.Errorf("distlock: join: %w", err)
	}
	if err := c.awaitJoin(ctx, began); err != nil {
		hasSession := isClosed(c.joined) && c.sessions.Ready()
		isCancelledMember := errors.Is(ctx.Err(), context.Canceled) && !c.node.Identity.ClusterID().IsZero()
		if hasSession || isCancelledMember { // it may be a voter that the others need
			c.leaveBriefly(context.WithoutCancel(ctx), time.Time{})
		}
		c.stop(err)
		c.owner.Wait()
		// c.failure is err, unless a failure of the node has ended the wait.
		return nil, fmt.Errorf("distlock: join group %q as %q: %w", c.settings.Group, c.settings.Name, base.WithStack(c.failure))
	}
	return c, nil
}

// awaitJoin is awaitReady within JoinTimeout, which counts from began.
func (c *Cluster) awaitJoin(ctx context.Context, began time.Time) error {
	for {
		timeout := c.joinTimeout()
		limited, cancel := context.WithDeadline(ctx, began.Add(timeout))
		err := c.awaitReady(limited, true)
		hasTimedOut := err != nil && limited.Err() != nil && ctx.Err() == nil
		cancel()
		if !hasTimedOut || c.joinTimeout() == timeout {
			return err
		}
	}
}

// joinTimeout returns JoinTimeout. Its default covers a takeover of each record that this process
// has read, because the record's times count then.
func (c *Cluster) joinTimeout() time.Duration {
	if !c.settings.HasDefaultJoinTimeout {
		return c.settings.JoinTimeout
	}
	return max(c.settings.JoinTimeout, settings.DefaultJoinTimeout+c.node.Witness.LongestTakeover())
}

// open returns a Cluster that joins in the background. joining says that the caller is Join.
func open(ctx context.Context, cfg Config, env environment, joining bool) (*Cluster, error) {
	c, err := newCluster(ctx, cfg, env.Machine)
	if err != nil {
		return nil, err
	}
	var opening base.WaitGroup
	c.spawner.GoIn(&opening, func() { // labels the Cluster's goroutines without changing the caller's
		defer c.spawner.Catch(&err)
		pprof.Do(ctx, pprof.Labels("distlock", c.settings.Group), func(context.Context) {
			c.startLog()
			err = c.startParts(ctx, env, joining)
		})
	})
	opening.Wait()
	if err != nil {
		c.endLog()
		return nil, base.WithStack(err)
	}
	return c, nil
}

// newCluster validates cfg, and returns a Cluster whose parts have not started. Its error lists all
// invalid fields, and matches ErrInvalid.
func newCluster(ctx context.Context, cfg Config, m discovery.Machine) (*Cluster, error) {
	s, errs := settings.Resolve(ctx, cfg.internal(), m)
	defaults := buildDefaults(&errs, cfg.Defaults)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	return &Cluster{settings: s, defaults: defaults, spawner: base.NewSpawner()}, nil
}

// startParts opens the port and the directory, and starts the node and the session.
func (c *Cluster) startParts(ctx context.Context, env environment, joining bool) (err error) {
	s := c.settings
	began := time.Now()
	lifetime, cancelLookups := context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			cancelLookups()
		}
	}()
	seeds := discovery.Seeds(lifetime, c.spawner, s.Peers, s.Discover, env.Names)
	if err := s.AwaitAddress(ctx, settings.Search{Machine: env.Machine, Seeds: seeds, Spawner: c.spawner}, joining); err != nil {
		return err
	}
	c.transport, err = openTransport(s, env)
	if err != nil {
		return err
	}
	c.joined = make(chan struct{})
	c.stopping = make(chan struct{})
	c.done = make(chan struct{})
	c.failed = make(chan error, 1)
	c.observers = &session.Observers{Spawner: c.spawner, Logger: s.Logger}
	c.cancels = new(cancels)
	c.leaving, c.leave = context.WithCancelCause(context.Background())
	c.cancelLookups = cancelLookups
	defer func() {
		if err == nil {
			return
		}
		if c.node != nil {
			_ = c.node.Abort()
		}
		c.transport.close()
	}()
	defer c.spawner.Catch(&err)
	nc := c.nodeConfig(env, seeds)
	c.jobs = &jobs.Runner{Name: s.Name, Started: env.Hooks.Now(), Spawner: c.spawner, Logger: s.Logger, Now: env.Hooks.Now, Leaving: c.leaving}
	c.node, err = node.Start(nc)
	if err != nil {
		return err
	}
	c.sessions, err = session.Start(session.Config{
		Connect: c.node.ConnectLeader, Clock: env.Clock, TTL: s.SessionTTL, OnTTL: c.node.TTL.Set, Name: s.Name, Logger: s.Logger,
		MaxPending: s.MaxPending, Lag: &c.node.Peers.Lag, Failed: c.node.Fail, SendAfter: c.joined, Spawner: c.spawner,
		Create: func(nonce wire.UUID, previous uint64) wire.CreateSession {
			return wire.CreateSession{
				Nonce: nonce, Name: s.Name, Server: c.node.Identity.ServerID(), Instance: nc.Instance,
				Proof: nc.Proof, Previous: previous,
			}
		},
	})
	if err != nil {
		return err
	}
	c.jobs.Reader = c.node
	c.jobs.Acquire = c.lockForJob
	c.jobs.Force = c.sessions.Force
	c.node.AttachJobs(c.jobs)
	c.watch(func() { // ends when the process has joined or begins to stop
		// Join gets the same error and returns it, so it needs no line in the log.
		if err := c.followJoin(began); err != nil && !joining {
			c.node.Fail(err)
		}
	})
	c.node.Go(func() { c.node.Dashboard.Report(c.sessions) }) // ends with the node
	c.watch(c.settleRole)
	c.spawner.GoIn(&c.owner, c.watchFailure) // ends with the Cluster
	return nil
}

// startLog moves the log handler to its own goroutine, so that the handler may block and call the
// Cluster. It adds the group to each record, and logs the warnings. The caller must call endLog
// later.
func (c *Cluster) startLog() {
	if h := c.settings.Logger.Handler(); h != slog.DiscardHandler {
		c.log = base.NewLogQueue(c.spawner, h.WithAttrs([]slog.Attr{slog.String("distlock", c.settings.Group)}))
		c.settings.Logger = c.log.Logger()
	}
	c.settings.LogWarnings()
}

// endLog waits up to logFlushTimeout until the handler has received the remaining records.
func (c *Cluster) endLog() {
	if c.log != nil {
		c.log.Close(logFlushTimeout)
	}
}

// logFlushTimeout limits how long a stopping Cluster waits for its logger. Config.Logger promises
// this value.
const logFlushTimeout = time.Second

// followJoin logs what the process waits for, and closes c.joined when the wait is over. It returns
// an error if the process can never get a session.
func (c *Cluster) followJoin(began time.Time) error {
	s := c.settings
	var last string
	var repeats base.Repeats
	for wait := slowJoin; ; wait = stillJoining {
		ctx, cancel := context.WithTimeout(c.leaving, wait)
		err := c.awaitSessionAndLog(ctx)
		cancel()
		switch {
		case c.isLeaving():
			return nil
		case err == nil:
			members := c.node.Membership.LocalMembers() // Status would fetch the whole fleet
			s.Logger.Info("joined", "member", s.Name, "addr", s.Advertise, "leader", c.node.Peers.Leader(), "members", len(members),
				"took", time.Since(began).Round(time.Millisecond))
			close(c.joined)
			return nil
		case !errors.Is(err, context.DeadlineExceeded):
			return err
		}
		reason := c.joinProgress()
		if repeats.Due(time.Now()) || reason != last {
			s.Logger.Info("still joining", "reason", reason)
			last = reason
		}
	}
}

// awaitSessionAndLog waits for the first session, and until the node has opened its stored log. A
// session needs no log, but a process with a damaged one must fail before it takes a lock.
func (c *Cluster) awaitSessionAndLog(ctx context.Context) error {
	switch err := c.sessions.AwaitFirstSession(ctx); {
	case errors.Is(err, ErrNoQuorum):
		return fmt.Errorf("%w; %s", err, c.joinProgress())
	case err != nil:
		return err
	case c.settings.DataDir == "" || isClosed(c.node.Driver.Resumed()):
		return nil
	}
	select {
	case <-c.node.Driver.Resumed():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s; allow more time for Join: %w", c.logNotOpen(), ctx.Err())
	}
}

// joinProgress says what the process waits for. The node does not know how a secret was written.
func (c *Cluster) joinProgress() string {
	progress := c.node.JoinProgress()
	if c.settings.SecretWarning != "" {
		for _, peer := range c.node.Mux().RejectedPeers() {
			if peer.Reason == "secret" {
				return progress + "; " + c.settings.SecretWarning
			}
		}
	}
	return progress
}

func (c *Cluster) logNotOpen() string {
	return fmt.Sprintf("the log in DataDir %q is not open yet", c.settings.DataDir)
}

// explainJoin adds what the process waits for to an error that matches ErrNoQuorum, until the
// process has joined.
func (c *Cluster) explainJoin(err error) error {
	if !errors.Is(err, ErrNoQuorum) || isClosed(c.joined) {
		return err
	}
	switch pending := c.sessions.Pending(); {
	case pending == nil && c.settings.DataDir != "":
		return fmt.Errorf("%w; %s", err, c.logNotOpen())
	case pending != nil && !errors.Is(pending, ErrNoQuorum):
		return fmt.Errorf("%w; %v", err, pending)
	}
	return fmt.Errorf("%w; %s", err, c.joinProgress())
}

// awaitJoined blocks until the process has joined. It fails if ctx ends or the Cluster stops.
func (c *Cluster) awaitJoined(ctx context.Context) error {
	if isClosed(c.joined) {
		return nil
	}
	select {
	case <-c.joined:
		return nil
	case <-c.stopping:
		return ErrClosed
	case <-ctx.Done():
		return c.explainJoin(fmt.Errorf("%w: this process has not joined yet: %w", ErrNoQuorum, ctx.Err()))
	}
}

// awaitReady is the wait of WaitReady, or of Join if joining is true. It also fails when the
// Cluster begins to leave or stop; the caller then reports that instead of the error.
func (c *Cluster) awaitReady(ctx context.Context, joining bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer c.spawner.AfterDone(c.leaving, cancel)()
	if err := c.awaitSessionAndLog(ctx); err != nil {
		if !joining && ctx.Err() == nil { // the error is permanent, so followJoin stops the Cluster
			<-c.leaving.Done()
		}
		return err
	}
	select {
	case <-c.joined: // followJoin needs no more than a moment
	case <-c.leaving.Done():
		return context.Cause(c.leaving)
	}
	for {
		if err := c.awaitGrants(ctx, joining); err != nil || joining || c.sessions.Ready() {
			return err
		}
		// The next leader may belong to a new cluster, which has a grace period of its own.
		if err := c.sessions.AwaitReady(ctx); err != nil {
			return c.explain(err)
		}
	}
}

// awaitGrants blocks until the grace period has ended. The process has had a session. If joining is
// true, the caller is Join, which does not wait for a grace period that outlasts its deadline.
func (c *Cluster) awaitGrants(ctx context.Context, joining bool) error {
	deadline, _ := ctx.Deadline()
	for {
		changed := c.node.Changed()
		grace := c.node.Grace.Status()
		expired := errors.Is(ctx.Err(), context.DeadlineExceeded)
		outlastsDeadline := !grace.End.IsZero() && (expired || grace.End.After(deadline))
		switch {
		case grace.Grants:
			return nil
		case joining && outlastsDeadline && c.sessions.Ready():
			return nil
		case ctx.Err() != nil && !c.sessions.Ready():
			return fmt.Errorf("%w: %w; %s", ErrNoQuorum, ctx.Err(), c.joinProgress())
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w; %s", ErrNoQuorum, ctx.Err(), grace.Reason)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A process first logs why it waits after slowJoin, which is longer than a normal start. After each
// stillJoining it logs the reason again if that has changed, and otherwise at growing intervals.
const (
	slowJoin     = time.Second
	stillJoining = 10 * time.Second
)

// watchFailure stops the Cluster when its node fails, or when one of its goroutines panics.
func (c *Cluster) watchFailure() {
	select {
	case <-c.spawner.Panicked():
		c.spawner.Run(func() { c.node.Fail(c.spawner.Err()) })
		c.stop(cmp.Or(c.node.Failure(), c.spawner.Err()))
	case err := <-c.failed:
		c.stop(err)
	case <-c.done:
	}
}

// shutDown calls the functions of before and then Leave, all within timeout. Only the values of ctx
// count.
func (c *Cluster) shutDown(ctx context.Context, timeout time.Duration, before []func(context.Context) error) error {
	c.draining.Store(true)
	c.node.BeginStop()
	plan := planStop(time.Now(), timeout)
	locks, cancel := context.WithDeadline(context.WithoutCancel(ctx), plan.locks)
	defer cancel()
	calls, cancelCalls := context.WithDeadline(locks, plan.calls)
	defer cancelCalls()
	wait, cancelWait := context.WithDeadline(locks, plan.returns)
	defer cancelWait()
	err := c.callInOrder(calls, wait.Done(), before)

	left := make(chan error, 1)
	c.spawner.Go(func() { // ends with the Cluster
		if c.usable() != nil {
			<-c.done
			left <- c.Err()
			return
		}
		left <- c.leaveBy(locks, plan)
	})
	// LeaveOnSignal accepts a timeout of 0. That skips all waits, but the Cluster must still stop.
	var timedOut <-chan time.Time
	if timeout > 0 {
		timedOut = time.After(time.Until(plan.end))
	}
	select {
	case leaveErr := <-left:
		return errors.Join(err, leaveErr)
	case <-timedOut:
		// The plan bounds each wait for another process, but not one for this process's own parts.
		return errors.Join(err, fmt.Errorf("distlock: leave: this process has not stopped within %s; its disk, its logger or an observer may hang: %w",
			timeout, context.DeadlineExceeded))
	}
}

// stopPlan has the latest end of each step of a stop. The zero value sets no limits.
type stopPlan struct {
	calls    time.Time // the context of the functions before Leave
	returns  time.Time // the wait for these functions, which need a moment to return
	locks    time.Time // the wait for jobs and held locks
	handover time.Time // closing the session, and leaving the Raft configuration
	goodbye  time.Time // telling the other processes
	end      time.Time
}

// The documentation of LeaveWhenDone promises these values.
const (
	// stopReserve is the part of a timeout that jobs and locks do not get. The steps after them take
	// milliseconds in a healthy cluster. In any other, failure detection does their work later.
	stopReserve = 2 * time.Second
	// maxLeaveShare is the most time that the functions before Leave must leave to it.
	maxLeaveShare = 15 * time.Second
)

// planStop divides timeout among the steps of a stop that begins now.
func planStop(now time.Time, timeout time.Duration) stopPlan {
	end := now.Add(timeout)
	share := min(timeout/2, maxLeaveShare)
	reserve := min(timeout/3, stopReserve)
	return stopPlan{
		calls: end.Add(-share), returns: end.Add(-share + share/12),
		locks: end.Add(-reserve), handover: end.Add(-reserve / 2), goodbye: end.Add(-reserve / 5), end: end,
	}
}

// callInOrder calls each function with ctx and returns their errors. It stops waiting when
// timedOut is closed, and the calls then continue in the background.
func (c *Cluster) callInOrder(ctx context.Context, timedOut <-chan struct{}, functions []func(context.Context) error) (all error) {
	results := make(chan error, len(functions))
	// The goroutine ends when the user's functions return, which the Cluster cannot force.
	c.spawner.GoForApplication(new(base.WaitGroup), func(own func(func())) {
		for _, fn := range functions {
			own(func() { results <- fn(ctx) })
		}
	})
	for i := range functions {
		select {
		case err := <-results:
			if err != nil {
				all = errors.Join(all, fmt.Errorf("distlock: function %d before Leave: %w", i+1, err))
			}
		case <-timedOut:
			return errors.Join(all, fmt.Errorf("distlock: function %d before Leave has not returned: %w", i+1, context.DeadlineExceeded))
		}
	}
	return all
}

// leaveBy implements Leave. After ctx has ended, it takes at most leaveRest, or what plan allows.
// Before that, a voter may wait up to maxLeaveWait for permission to leave.
func (c *Cluster) leaveBy(ctx context.Context, plan stopPlan) (err error) {
	if err := c.usable(); err != nil {
		return err
	}
	defer c.spawner.Catch(&err)                     // as in Reform
	cause := fmt.Errorf("distlock: %w", ErrLeaving) // a new value in each call
	c.leave(cause)
	if !errors.Is(context.Cause(c.leaving), cause) { // another call of Leave or Close came first
		select {
		case <-c.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.node.BeginStop()
	c.sessions.Refuse()
	// The steps after the wait for locks run even if ctx has ended. Otherwise the other processes
	// would have to wait until this session expires.
	handover := context.WithoutCancel(ctx)
	if !plan.handover.IsZero() {
		var cancel context.CancelFunc
		handover, cancel = context.WithDeadline(handover, plan.handover)
		defer cancel()
	}
	if !isClosed(c.joined) {
		c.leaveBriefly(handover, plan.goodbye)
		c.stop(nil)
		return nil
	}
	err = c.drain(ctx)
	after, cancel := context.WithTimeout(handover, leaveRest)
	defer cancel()
	if cerr := c.sessions.CloseSession(after); cerr != nil {
		err = errors.Join(err, cerr)
	}
	if ctx.Err() == nil {
		after, cancel = c.extend(ctx, handover)
		defer cancel()
	}
	err = errors.Join(err, c.node.LeaveBy(after, plan.goodbye))
	c.stop(nil)
	if err != nil {
		return fmt.Errorf("distlock: leave: %w", err)
	}
	return nil
}

// leaveBriefly is Leave for a process that has never been ready. It has no locks. Without a session
// it may have no leader that could agree either, so it then asks only briefly before its goodbye.
func (c *Cluster) leaveBriefly(ctx context.Context, goodbyeBy time.Time) {
	defer c.spawner.Catch(nil) // as in Reform
	select {
	case <-c.node.Driver.Resumed(): // only the stored log says whether this process votes
	case <-time.After(base.CallTimeout):
	case <-ctx.Done():
	}
	limit := membership.GoodbyeTimeout
	if isClosed(c.joined) && c.sessions.Ready() {
		limit = base.TaskTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_ = c.sessions.CloseSession(ctx)   // otherwise the session, if there is one, expires
	_ = c.node.LeaveBy(ctx, goodbyeBy) // otherwise the leader removes a voter that is gone
}

// drain waits until the locks are unlocked. Before ctx's deadline it cancels the functions that
// still hold locks.
func (c *Cluster) drain(ctx context.Context) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		return c.sessions.Drain(ctx)
	}
	early := min(time.Until(deadline)/4, maxLeaveNotice)
	untilNotice, cancel := context.WithDeadline(ctx, deadline.Add(-early))
	defer cancel()
	err := c.sessions.Drain(untilNotice)
	if err == nil || ctx.Err() != nil {
		return err
	}
	c.sessions.EndContexts(context.Cause(c.leaving))
	return c.sessions.Drain(ctx)
}

// maxLeaveNotice is how long before the end of Leave's context the contexts of locks end, at most.
// It is also at most a quarter of the time. The documentation of Leave promises this value.
const maxLeaveNotice = 5 * time.Second

// extend returns a context that ends later than ctx by leaveRest, but at most after maxLeaveWait,
// and with limit.
func (c *Cluster) extend(ctx, limit context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithTimeout(limit, maxLeaveWait)
	stop := c.spawner.AfterDone(ctx, func() { c.spawner.AfterFunc(leaveRest, cancel) })
	return later, func() { stop(); cancel() }
}

// maxLeaveWait limits how long a voter waits for permission to leave, even without a deadline.
// The documentation of Leave promises this value.
const maxLeaveWait = 45 * time.Second

// leaveRest limits the last steps of Leave: closing the session, transferring leadership and
// leaving the Raft configuration. The documentation of Leave promises this value.
const leaveRest = 10 * time.Second

// stop closes Done of every lock. Then it stops Raft, closes the port and unlocks the directory.
// The next process that gets the port or the directory relies on this order. failure is nil for
// Close and Leave.
func (c *Cluster) stop(failure error) {
	// No sync.Once: a second caller that waits for its mutex would stop the time in a synctest bubble.
	if c.stopBegun.CompareAndSwap(false, true) {
		reason := ErrClosed
		if failure != nil {
			reason = fmt.Errorf("%w: %w", ErrClosed, failure)
		}
		c.leave(reason)
		c.reason = reason
		c.failure = failure
		close(c.stopping)
		err := c.awaitStopOfParts()
		c.endLog()
		c.err = errors.Join(reason, err)
		if panicked := c.spawner.Err(); panicked != nil && !errors.Is(c.err, panicked) {
			c.err = errors.Join(c.err, panicked)
		}
		close(c.done)
	}
	<-c.done
	c.observers.Flush() // after done is closed, because an observer may call Close
}

// awaitStopOfParts calls stopParts. After a panic it waits only for stopAfterPanic, because a part
// may wait for the goroutine that has panicked.
func (c *Cluster) awaitStopOfParts() error {
	stopped := make(chan error, 1)
	c.spawner.Go(func() { stopped <- c.stopParts() })
	select {
	case err := <-stopped:
		return err
	case <-c.spawner.Panicked():
	}
	select {
	case err := <-stopped:
		return err
	case <-time.After(stopAfterPanic):
		return fmt.Errorf("some parts have not stopped within %s of the panic, so the port may stay open", stopAfterPanic)
	}
}

// stopAfterPanic outlasts the waits with which the parts themselves bound their stop.
const stopAfterPanic = 2 * leaveRest

// stopParts stops the parts in the order that stop describes. Each step runs also if an earlier one
// has panicked.
func (c *Cluster) stopParts() (err error) {
	step := c.spawner.Run
	step(func() { c.sessions.Stop(c.reason) })
	joined := isClosed(c.joined)
	step(func() {
		if c.failure != nil { // it has been logged, or Join returns it
			err = c.node.Abort()
			return
		}
		err = c.node.Close()
		if err == nil && joined {
			c.settings.Logger.Info("left", "member", c.settings.Name)
		}
	})
	c.cancelLookups()
	if joined {
		step(c.transport.release)
	} else {
		step(c.transport.abandon)
	}
	c.watchMu.Lock()
	c.watched = true
	c.watchMu.Unlock()
	c.watchers.Wait()
	return err
}

// watch runs f, which ends with the Cluster, on a goroutine that stop waits for. When stop waits
// already, f ends at once, so watch calls it directly.
func (c *Cluster) watch(f func()) {
	c.watchMu.Lock()
	defer c.watchMu.Unlock()
	if c.watched {
		f()
		return
	}
	c.spawner.GoIn(&c.watchers, f)
}

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/membership"
)

// Leave implements Cluster.Leave.
func (s *Stopper) Leave(ctx context.Context) error { return s.leaveBy(ctx, stopPlan{}) }

// ShutDown calls each function in before and then Leave, all within timeout. It uses ctx's values,
// but ignores its cancellation.
func (s *Stopper) ShutDown(ctx context.Context, timeout time.Duration, before []func(context.Context) error) error {
	s.state.draining.Store(true)
	s.node.BeginStop()
	plan := planStop(time.Now(), timeout)
	locks, cancel := context.WithDeadline(context.WithoutCancel(ctx), plan.locks)
	defer cancel()
	calls, cancelCalls := context.WithDeadline(locks, plan.calls)
	defer cancelCalls()
	wait, cancelWait := context.WithDeadline(locks, plan.returns)
	defer cancelWait()
	err := s.callInOrder(calls, wait.Done(), before)

	left := make(chan error, 1)
	s.spawner.Go(func() { // exits when the Cluster stops
		if s.state.Usable() != nil {
			<-s.state.done
			left <- base.WithStack(s.state.Stopped())
			return
		}
		left <- s.leaveBy(locks, plan)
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
		// The plan bounds every wait for another process, but not waits for our own components.
		return errors.Join(err, fmt.Errorf("distlock: leave: shutdown did not finish within %s; the disk, the logger or an observer may be stuck: %w",
			timeout, context.DeadlineExceeded))
	}
}

// stopPlan holds the deadline for each step of a shutdown. The zero value sets no deadlines.
type stopPlan struct {
	calls    time.Time // the context passed to the functions that run before Leave
	returns  time.Time // waiting for those functions, which need a moment to return
	locks    time.Time // waiting for jobs and held locks
	handover time.Time // closing the session, and leaving the Raft configuration
	goodbye  time.Time // sending leave notices
	end      time.Time
}

// The timeline in LeaveWhenDone's documentation is derived from these values.
const (
	// stopReserve is the part of the timeout that is held back for the steps after jobs and locks. In
	// a healthy cluster those take milliseconds, and in an unhealthy one, failure detection eventually
	// does their work instead.
	stopReserve = 2 * time.Second
	// maxLeaveShare caps the part of the timeout that is reserved for Leave itself, rather than for
	// the functions that run before it.
	maxLeaveShare = 15 * time.Second
)

// planStop divides timeout among the steps of a shutdown that starts at now.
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
func (s *Stopper) callInOrder(ctx context.Context, timedOut <-chan struct{}, functions []func(context.Context) error) (all error) {
	results := make(chan error, len(functions))
	// The goroutine exits when the user's functions return, which the Cluster can't force.
	s.spawner.GoForApplication(new(base.WaitGroup), func(own func(func())) {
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

// leaveBy implements Leave. Once ctx is done, it takes at most leaveStepsTimeout plus the time to
// send leave notices, or whatever plan allows. Until then, a voter may wait up to maxLeaveWait for
// permission to leave.
func (s *Stopper) leaveBy(ctx context.Context, plan stopPlan) (err error) {
	if err := s.state.Usable(); err != nil {
		return err
	}
	defer s.spawner.Catch(&err)                          // Peers.ForEach propagates panics
	cause := fmt.Errorf("distlock: %w", base.ErrLeaving) // unique to this call; see the check below
	s.leave(cause)
	if !errors.Is(context.Cause(s.state.leaving), cause) { // another Leave or Close got there first
		select {
		case <-s.state.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.node.BeginStop()
	s.sessions.Refuse()
	// The steps after the wait for locks run even if ctx is done. Otherwise the other processes would
	// have to wait for this session to expire.
	handover := context.WithoutCancel(ctx)
	if !plan.handover.IsZero() {
		var cancel context.CancelFunc
		handover, cancel = context.WithDeadline(handover, plan.handover)
		defer cancel()
	}
	if !s.state.hasJoined() {
		s.leaveBriefly(handover, plan.goodbye)
		s.stop(nil)
		return nil
	}
	err = s.drain(ctx)
	if plan.handover.IsZero() && s.sessions.HoldsLocks() { // ctx may have ended before any notice
		s.sessions.EndContexts(cause)
		last, cancel := context.WithTimeout(handover, lastNotice)
		defer cancel()
		_ = s.sessions.Drain(last) // err already names the locks
	}
	after, cancel := context.WithTimeout(handover, leaveStepsTimeout)
	defer cancel()
	s.node.AwaitRestore(after)
	// Releasing a lock that its holder hasn't unlocked would start the next holder at once. Expiry
	// leaves this process a SessionTTL to exit.
	end := s.sessions.CloseSession
	if s.sessions.HoldsLocks() {
		end = s.sessions.AbandonSession
	}
	if cerr := end(after); cerr != nil {
		err = errors.Join(err, cerr)
	}
	if ctx.Err() == nil {
		after, cancel = s.leaveStepsContext(ctx, handover)
		defer cancel()
	}
	err = errors.Join(err, s.node.LeaveBy(after, plan.goodbye))
	s.stop(nil)
	if err != nil {
		return fmt.Errorf("distlock: leave: %w", err)
	}
	return nil
}

// leaveBriefly is Leave for a process that has never been ready, and so holds no locks. If it has
// no session, there may be no leader to approve its departure either, so it only tries briefly
// before sending its leave notice.
func (s *Stopper) leaveBriefly(ctx context.Context, goodbyeBy time.Time) {
	defer s.spawner.Catch(nil) // Peers.ForEach propagates panics from its goroutines
	select {
	case <-s.node.Driver.Resumed(): // only the stored log shows whether we are a voter
	case <-time.After(base.CallTimeout):
	case <-ctx.Done():
	}
	limit := membership.LeaveNoticeTimeout
	if s.state.hasJoined() && s.sessions.Ready() {
		limit = base.TaskTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s.node.AwaitRestore(ctx)
	_ = s.sessions.CloseSession(ctx)   // on failure, any session simply expires
	_ = s.node.LeaveBy(ctx, goodbyeBy) // on failure, the leader removes the missing voter later
}

// drain waits for the locks to be released. ctx may come from a job or a lock, in which case Leave
// itself cancels it. That must not cut short the wait for other goroutines, so the wait then goes
// on until ctx's deadline.
func (s *Stopper) drain(ctx context.Context) error {
	err := s.drainUntilDone(ctx)
	if err == nil || !errors.Is(context.Cause(ctx), context.Cause(s.state.leaving)) {
		return err
	}
	deadline, ok := ctx.Deadline()
	if !ok { // the caller's own job can't return until Leave does
		deadline = time.Now().Add(maxLeaveShare)
	}
	rest, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	return s.drainUntilDone(rest)
}

// drainUntilDone waits for the locks to be released. Shortly before ctx's deadline, it cancels the
// contexts of any that are still held.
func (s *Stopper) drainUntilDone(ctx context.Context) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		return s.sessions.Drain(ctx)
	}
	early := min(time.Until(deadline)/4, maxLeaveNotice)
	untilNotice, cancel := context.WithDeadline(ctx, deadline.Add(-early))
	defer cancel()
	err := s.sessions.Drain(untilNotice)
	if err == nil || ctx.Err() != nil {
		return err
	}
	s.sessions.EndContexts(context.Cause(s.state.leaving))
	return s.sessions.Drain(ctx)
}

// maxLeaveNotice caps how long before Leave's deadline the contexts of held locks are cancelled.
// The lead time is also limited to a quarter of the time remaining. LeaveWhenDone's documented
// timeline depends on it.
const maxLeaveNotice = 5 * time.Second

// lastNotice is how long holders have to unlock after the context of Leave is done.
const lastNotice = time.Second

// leaveStepsContext returns the context for Leave's final steps. It is cancelled leaveStepsTimeout
// after ctx is, after maxLeaveWait, or when limit is, whichever comes first.
func (s *Stopper) leaveStepsContext(ctx, limit context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithTimeout(limit, maxLeaveWait)
	stop := s.spawner.AfterDone(ctx, func() { s.spawner.AfterFunc(leaveStepsTimeout, cancel) })
	return later, func() { stop(); cancel() }
}

// maxLeaveWait limits how long a voter waits for permission to leave, even without a deadline.
// The documentation of Leave promises this value.
const maxLeaveWait = 45 * time.Second

// leaveStepsTimeout limits Leave's final steps: closing the session, transferring leadership and
// leaving the Raft configuration. The limit in Leave's documentation also includes the three leave
// notices that follow (to the witness, the servers and gossip), each of which may take
// membership.LeaveNoticeTimeout.
const leaveStepsTimeout = 10 * time.Second

// abandonJoin stops a process whose Join has failed with err, and returns Join's error. It wraps
// err, unless the wait was cut short because the node failed.
func (s *Stopper) abandonJoin(ctx context.Context, err error) error {
	hasSession := s.state.hasJoined() && s.sessions.Ready()
	isCancelledMember := errors.Is(ctx.Err(), context.Canceled) && !s.node.ClusterID().IsZero()
	if hasSession || isCancelledMember { // we may be a voter that the others depend on
		s.leaveBriefly(context.WithoutCancel(ctx), time.Time{})
	}
	s.stop(err)
	s.owner.Wait()
	return fmt.Errorf("distlock: join group %q as %q: %w", s.settings.Group, s.settings.Name, base.WithStack(s.failure))
}

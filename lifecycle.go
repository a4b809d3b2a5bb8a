package distlock

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

func join(ctx context.Context, cfg Config, env environment) (*Cluster, error) {
	s, err := cfg.resolve(ctx, env.Machine)
	if err != nil {
		return nil, fmt.Errorf("distlock: join: %w", err)
	}
	var c *Cluster
	joined := make(chan struct{})
	go func() { // ends with join; labels the Cluster's goroutines without changing the caller's
		defer close(joined)
		pprof.Do(ctx, pprof.Labels("distlock", s.Group), func(ctx context.Context) {
			s.startLog()
			if c, err = s.join(ctx, env); err != nil {
				s.endLog()
			}
		})
	}()
	<-joined
	return c, err
}

func (s *settings) join(ctx context.Context, env environment) (*Cluster, error) {
	began := time.Now()
	t, err := openTransport(s, env)
	if err != nil {
		return nil, fmt.Errorf("distlock: join: %w", err)
	}
	c := &Cluster{settings: s, transport: t, stopping: make(chan struct{}), done: make(chan struct{}), failed: make(chan error, 1)}
	c.observers, c.cancels = &session.Observers{Logger: s.Logger}, new(cancels)
	c.leaving, c.leave = context.WithCancelCause(context.Background())
	lifetime, cancelLookups := context.WithCancel(context.Background())
	c.cancelLookups = cancelLookups
	nc := t.nodeConfig(lifetime, s, env, func(err error) { c.failed <- err })
	if c.node, err = node.Start(nc); err != nil {
		cancelLookups()
		t.close()
		return nil, fmt.Errorf("distlock: join: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.JoinTimeout)
	defer cancel()
	if err := c.openSession(ctx, nc, env); err != nil {
		if errors.Is(err, ErrNoQuorum) {
			err = fmt.Errorf("%w; %s", err, c.node.JoinProgress(c.settings.onlyLocal()))
		}
		_ = c.node.GiveUp()
		cancelLookups()
		t.abandon()
		return nil, fmt.Errorf("distlock: join group %q as %q: %w", s.Group, s.Name, err)
	}
	c.jobs = &jobs.Runner{
		Name: s.Name, Logger: s.Logger, Now: env.Hooks.Now, Leaving: c.leaving,
		Reader: c.node, Acquire: c.lockForJob, Force: c.sessions.Force,
	}
	status := c.Status()
	s.Logger.Info("joined", "member", s.Name, "addr", s.Advertise, "leader", status.Leader, "members", len(status.Members),
		"took", time.Since(began).Round(time.Millisecond))
	c.owner.Go(c.watchFailure) // ends with the Cluster
	return c, nil
}

// openSession waits for the first session and the stored log, or for the end of ctx or of the node.
func (c *Cluster) openSession(ctx context.Context, nc node.Config, env environment) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	opened := make(chan struct{})
	go func() { // ends with openSession
		defer close(opened)
		c.sessions, err = session.Open(ctx, session.Config{
			Connect: c.node.ConnectLeader, Clock: env.Clock, TTL: c.settings.SessionTTL, OnTTL: c.node.Self.SetClusterTTL, Name: c.settings.Name, Logger: c.settings.Logger,
			MaxPending: c.settings.MaxPending, Failed: c.node.Fail,
			Create: func(nonce wire.UUID, previous uint64) wire.CreateSession {
				return wire.CreateSession{
					Nonce: nonce, Name: c.settings.Name, Server: c.node.Self.ServerID(), Instance: nc.Instance,
					Proof: nc.Proof, Previous: previous,
				}
			},
		})
		if err == nil {
			if err = c.awaitLog(ctx); err != nil {
				c.sessions.Stop(ErrClosed)
			}
		}
	}()
	progress := time.NewTimer(slowJoin)
	defer progress.Stop()
	var last string
	var repeats base.Repeats
	for {
		select {
		case <-opened:
			return err
		case failure := <-c.failed:
			cancel(failure)
			<-opened
			if err == nil {
				c.sessions.Stop(ErrClosed)
			}
			return failure
		case <-progress.C:
			progress.Reset(stillJoining)
			if reason := c.node.JoinProgress(c.settings.onlyLocal()); repeats.Due(time.Now()) || reason != last {
				c.settings.Logger.Info("still joining", "reason", reason)
				last = reason
			}
		}
	}
}

// awaitLog waits until the node has opened its stored log, and fails if ctx ends first. A session
// needs no log, but Join must report a damaged one.
func (c *Cluster) awaitLog(ctx context.Context) error {
	if c.settings.DataDir == "" {
		return nil
	}
	select {
	case <-c.node.Driver.Resumed():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the log in DataDir %q is not open yet; allow more time for Join: %w", c.settings.DataDir, ctx.Err())
	}
}

// Join first logs why it waits after slowJoin, which is longer than a normal start. After each
// stillJoining it logs the reason again if that has changed, and otherwise at growing intervals.
const (
	slowJoin     = time.Second
	stillJoining = 10 * time.Second
)

// watchFailure stops the Cluster when its node fails.
func (c *Cluster) watchFailure() {
	select {
	case err := <-c.failed:
		c.stop(fmt.Errorf("%w: %w", ErrClosed, err))
	case <-c.done:
	}
}

// leaveWithin implements Leave. After ctx has ended, it takes at most rest. Before that, a voter
// may wait up to maxLeaveWait for permission to leave.
func (c *Cluster) leaveWithin(ctx context.Context, rest time.Duration) error {
	if err := c.usable(); err != nil {
		return err
	}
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
	c.sessions.Refuse()
	err := c.drain(ctx)
	// The next steps run even if ctx has ended. Otherwise the other processes would have to wait until
	// this session expires.
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), rest)
	defer cancel()
	if cerr := c.sessions.CloseSession(after); cerr != nil {
		err = errors.Join(err, cerr)
	}
	if ctx.Err() == nil {
		after, cancel = extend(ctx, rest)
		defer cancel()
	}
	err = errors.Join(err, c.node.Membership.Leave(after))
	c.stop(ErrClosed)
	if err != nil {
		return fmt.Errorf("distlock: leave: %w", err)
	}
	return nil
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
// It is also at most a quarter of the time.
const maxLeaveNotice = 5 * time.Second

// extend returns a context that ends later than ctx by rest, but at most after maxLeaveWait.
func extend(ctx context.Context, rest time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLeaveWait)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(rest, cancel) })
	return later, func() { stop(); cancel() }
}

// maxLeaveWait limits how long a voter waits for permission to leave, even without a deadline.
const maxLeaveWait = 45 * time.Second

// leaveRest limits the last steps of Leave: closing the session, transferring leadership and
// leaving the Raft configuration.
const leaveRest = 10 * time.Second

// stop closes Done of every lock. Then it stops Raft, closes the port and unlocks the directory.
// The next process that gets the port or the directory relies on this order.
func (c *Cluster) stop(reason error) {
	c.stopOnce.Do(func() {
		c.leave(reason)
		c.reason = reason
		close(c.stopping)
		c.sessions.Stop(reason)
		var err error
		if reason != ErrClosed { //nolint:errorlint // another reason is a failure, which has been logged
			err = c.node.GiveUp()
		} else if err = c.node.Close(); err == nil {
			c.settings.Logger.Info("left", "member", c.settings.Name)
		}
		c.cancelLookups()
		c.transport.release()
		c.watchMu.Lock()
		c.watched = true
		c.watchMu.Unlock()
		c.watchers.Wait()
		c.settings.endLog()
		c.err = errors.Join(reason, err)
		close(c.done)
	})
	<-c.done
	c.observers.Flush() // outside of stopOnce, because an observer may call Close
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
	c.watchers.Go(f)
}

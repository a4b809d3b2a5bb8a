package distlock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Join finds the other processes by gossip, and joins their cluster or bootstraps a new one. It
// blocks until this process can take locks: a leader is known, and the process has a session.
// A new cluster first waits for one SessionTTL. If that grace period ends after cfg.JoinTimeout,
// Join returns early without an error, and lock calls wait.
//
// [Start] is the usual choice. Join suits a short program that can do nothing without locks.
//
// After cfg.JoinTimeout, Join returns an error that matches ErrNoQuorum and
// context.DeadlineExceeded. The error lists the processes that were seen and that were missing.
// Other errors match ErrInvalid if cfg is invalid, and ErrNameTaken if the name is in use. If the
// process is a member when Join fails, it first leaves the cluster. That takes up to about three
// seconds, or about eight if it has a vote to hand over.
//
// On a loopback address without Secret or TLS, every local user of the machine is a member, and can
// take and force all locks. Set Config.Secret if the machine has other users.
func Join(cfg Config) (*Cluster, error) { return JoinContext(context.Background(), cfg) }

// JoinContext is like Join, but also fails when ctx ends. After JoinContext has returned, ctx has
// no effect on the Cluster.
func JoinContext(ctx context.Context, cfg Config) (*Cluster, error) {
	if simulated := node.Reveal(&cfg).Join; simulated != nil {
		return simulated(ctx, cfg)
	}
	return join(ctx, cfg, machine())
}

// Start opens the port and the DataDir and returns. The process joins in the background, for as
// long as that takes: JoinTimeout does not apply. Until then lock calls, reads and jobs wait, and
// Status, Metrics, Handler, Reform, Leave and Close work. If the context of a waiting call ends,
// its error matches ErrNoQuorum and says what the process waits for.
//
// Start is the usual way to start, and [Cluster.LeaveWhenDone] the usual way to stop.
//
// Start fails if cfg is invalid (ErrInvalid), or if it cannot open the port or the DataDir. A later
// permanent failure, such as ErrNameTaken or a damaged log, closes Done, and Err returns it.
//
// Start waits for the network if it needs that to find its own address; see Config.Advertise.
//
// Join is Start and WaitReady within JoinTimeout, except that Join returns no error if only the
// grace period remains. Its note on loopback addresses applies to Start too.
func Start(cfg Config) (*Cluster, error) {
	if simulated := node.Reveal(&cfg).Start; simulated != nil {
		return simulated(cfg)
	}
	return start(context.Background(), cfg, machine())
}

// WaitReady blocks until this process can take locks. If ctx ends first, the error matches the
// context's error and says what is missing, and joining continues. The error also matches
// ErrNoQuorum if a leader is missing.
//
// WaitReady may be called at any time, and blocks again while the process has lost its leader. It
// returns ErrLeaving during Leave, and the result of Err if the Cluster stops.
func (c *Cluster) WaitReady(ctx context.Context) error {
	err := c.awaitReady(ctx, false)
	switch cause := context.Cause(c.leaving); {
	case errors.Is(cause, ErrClosed), c.usable() != nil:
		<-c.done
		return c.err
	case cause != nil:
		return cause
	case err != nil:
		return fmt.Errorf("distlock: wait for group %q as %q: %w", c.settings.Group, c.settings.Name, err)
	}
	return nil
}

// Cluster is this process's membership in a lock cluster. It implements Locker and is safe for
// concurrent use. After Close or Leave, all methods except Status, Metrics, Done, Err and Close
// return ErrClosed at once.
type Cluster struct {
	settings  *settings.Settings
	defaults  *lockOptions // nil without Config.Defaults
	spawner   *base.Spawner
	log       *base.LogQueue // nil if nothing is logged
	transport *transport
	node      *node.Node
	sessions  *session.Manager
	jobs      *jobs.Runner
	observers *session.Observers
	watchMu   sync.Mutex     // guards watched, and orders watchers.Go before watchers.Wait
	watched   bool           // stop waits for watchers, so no more may be added
	watchers  base.WaitGroup // the goroutines of Watch, and followJoin

	makeHandler sync.Once
	handler     http.Handler // one for all mounts, because it bounds concurrent requests

	*cancels // behind a pointer, because a Cluster is comparable

	joined chan struct{} // closed when the process has had a session, and its stored log is open

	draining  atomic.Bool // LeaveWhenDone or LeaveOnSignal has begun the stop
	stopBegun atomic.Bool
	leaving   context.Context // ends when Leave (ErrLeaving) or stop (ErrClosed) begins
	stopping  chan struct{}   // closed when stop begins
	reason    error           // written before stopping is closed
	failure   error           // the cause in reason; nil after Close and Leave
	done      chan struct{}
	err       error // written before done is closed
	failed    chan error
	owner     base.WaitGroup // the goroutine that waits for failed
}

// cancels holds the functions that end the contexts of a Cluster.
type cancels struct {
	cancelLookups context.CancelFunc      // ends a running call of Config.Discover
	leave         context.CancelCauseFunc // cancels Cluster.leaving
}

// Leave stops the Cluster in an orderly way. It cancels the jobs of RunSingleton, RunCron and
// RunShards, refuses new locks with ErrLeaving, waits until the held locks are unlocked or expire,
// and leaves the cluster. Meanwhile it hands its vote and the leadership to processes that stay. It
// does not wait for held Detached locks. A function that holds a lock can still take others with
// the context that Do or Lock.Context gave it.
//
// [Cluster.LeaveWhenDone] is the usual choice. Leave suits a program that ends by itself.
//
// ctx limits the wait for locks. Shortly before its deadline (a quarter of the time, at most five
// seconds), the contexts of Do and Lock.Context end with the cause ErrLeaving. Functions can then
// stop while they still hold their locks. When ctx ends, Leave releases the remaining locks and
// returns an error that names some of them. Give ctx a deadline: without a majority, the Unlock of
// a Detached lock and an interrupted tick of RunCron delay Leave until ctx ends.
//
// A voter also waits until the other voters have a quorum without it, or else until its Witness
// knows that it has left, for at most 45 seconds. After ctx has ended, all remaining steps take at
// most ten seconds. The Cluster has stopped when Leave returns, even with an error. A process that
// has not joined yet leaves within about three seconds, or five if it is still opening its DataDir.
func (c *Cluster) Leave(ctx context.Context) error { return c.leaveBy(ctx, stopPlan{}) }

// Close stops the Cluster at once, without telling the other processes. They can lock the keys of
// its locks when its session has expired. Before Close returns, Done of every lock is closed and
// every context of Do and Lock.Context has ended, with ErrClosed as the reason.
//
// [Cluster.LeaveWhenDone] is the usual choice, because the others take Close for a crash.
func (c *Cluster) Close() error {
	c.stop(nil)
	c.owner.Wait()
	return nil
}

// Done returns a channel that is closed when the Cluster has stopped, for any reason.
func (c *Cluster) Done() <-chan struct{} { return c.done }

// Err returns why the Cluster has stopped, or nil while it runs. The error matches ErrClosed.
//
// A panic on one of the Cluster's goroutines stops the Cluster, and not the program. The error then
// has the panic and its stack. That includes a panic of Config.Discover or of the log handler, but
// not one of a job, of a function of LeaveWhenDone, or inside Raft's or memberlist's own code. The
// errors of other calls name the panic without the stack.
func (c *Cluster) Err() error { return base.WithStack(c.stopped()) }

// stopped is Err without the stack of a panic, for answers that may leave the process.
func (c *Cluster) stopped() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}

// usable returns an error that matches ErrClosed once the Cluster begins to stop.
func (c *Cluster) usable() error {
	select {
	case <-c.stopping:
		return fmt.Errorf("distlock: %w", c.reason)
	default:
		return nil
	}
}

func (c *Cluster) isLeaving() bool { return c.leaving.Err() != nil }

// LeaveOnSignal waits for one of the signals sig (by default SIGINT and SIGTERM) or the end of ctx.
// Then it calls Leave, which takes at most timeout, and returns Leave's error. Jobs and held locks
// have all of timeout but two seconds, and at least two thirds of it; the rest is for the steps
// after that. The contexts of Do and Lock.Context end earlier, with a short timeout after half of
// it: see Leave.
//
// A second signal is not caught, so by default it ends the program. If c stops before a signal
// comes, LeaveOnSignal returns c.Err().
//
// [Cluster.LeaveWhenDone] is the usual choice, because it also lets running requests finish.
func LeaveOnSignal(ctx context.Context, c *Cluster, timeout time.Duration, sig ...os.Signal) error {
	if len(sig) == 0 {
		sig = []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	//nolint:forbidigo // the application asks for these signals
	wait, stop := signal.NotifyContext(ctx, sig...)
	defer stop()
	select {
	case <-wait.Done():
	case <-c.Done():
		return c.Err()
	}
	stop()
	return c.shutDown(ctx, timeout, nil)
}

// LeaveWhenDone blocks until ctx ends or the Cluster stops. It then calls each function of before,
// such as http.Server.Shutdown, and then Leave, all within timeout. Requests that still run can
// take locks until these functions have returned, and jobs continue until then. The endpoint readyz
// fails from the beginning, so a function that waits gives a load balancer the time to notice. The
// vote and the leadership also move at the beginning, if a process that stays can take them.
//
// LeaveWhenDone is the usual way to stop. Give it a context from signal.NotifyContext.
//
// The functions are called in order, also after an error. Their context ends after half of timeout,
// or 15 seconds before its end if that is later. Leave has the rest, and begins even if a function
// ignores its context. Jobs and held locks have until two seconds before the end of timeout, or two
// thirds of it if that is later. Then other processes get their keys, even if a job still runs.
//
// LeaveWhenDone returns nil after an orderly stop. Otherwise it returns the result of Err if the
// Cluster had stopped already, and the errors of the functions and of Leave. If timeout is not
// positive or a function is nil, it returns ErrInvalid at once, and the Cluster continues.
func (c *Cluster) LeaveWhenDone(ctx context.Context, timeout time.Duration, before ...func(context.Context) error) error {
	var errs input.Errors
	if timeout <= 0 {
		errs.Invalid("timeout", timeout, "it must be positive; allow as long as a request or a job needs to stop")
	}
	for i, fn := range before {
		if fn == nil {
			errs.Invalid("function", i+1, "it is nil")
		}
	}
	if err := errs.Err(); err != nil {
		return fmt.Errorf("distlock: leave when done: %w", err)
	}
	select {
	case <-ctx.Done():
	case <-c.done:
	}
	return c.shutDown(ctx, timeout, before)
}

// Locks lists the keys in use that begin with prefix, in key order. The result is linearizable: the
// leader commits a log entry before it reads. Locks blocks until the leader has answered or ctx
// ends. A list of more than 64 KiB, which is several hundred keys, needs a connection of its own.
// The leader sends only two such lists at a time, so a call may wait for others.
func (c *Cluster) Locks(ctx context.Context, prefix string) ([]LockInfo, error) {
	all, err := read(ctx, c, "locks", func() ([]raftfsm.LockInfo, error) { return c.node.Locks(ctx, prefix) })
	if err != nil {
		return nil, err
	}
	out := make([]LockInfo, 0, len(all))
	for _, k := range all {
		if !jobs.Hidden(k.Key, prefix) {
			out = append(out, lockInfo(k))
		}
	}
	return out, nil
}

// Holders returns the current holders of key, the oldest grant first. The result is empty if key is
// free or in its Cooldown, and it is never older than the call. Holders blocks until the leader
// answers; if ctx ends first, the error matches ErrNoQuorum.
func (c *Cluster) Holders(ctx context.Context, key string) ([]Holder, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	grants, err := read(ctx, c, "holders", func() ([]raftfsm.GrantInfo, error) { return c.node.Holders(ctx, key) })
	return holdersOf(grants), err
}

// Inspect returns the holders and waiters of one key. It is linearizable, and as cheap as Holders.
// A free key has neither, and an empty Mode. A request of LockAll waits at one of its unavailable
// keys at a time, and only that key shows it.
//
// Inspect blocks until the leader answers; if ctx ends first, the error matches ErrNoQuorum.
func (c *Cluster) Inspect(ctx context.Context, key string) (LockInfo, error) {
	if err := c.usable(); err != nil {
		return LockInfo{}, err
	}
	if err := checkKey(key); err != nil {
		return LockInfo{}, err
	}
	found, err := read(ctx, c, "inspect", func() ([]raftfsm.LockInfo, error) { return c.node.Inspect(ctx, key) })
	switch {
	case err != nil:
		return LockInfo{}, err
	case len(found) == 0:
		return LockInfo{Key: key}, nil
	}
	return lockInfo(found[0]), nil
}

// WatchHolders returns a channel that receives the holders of key, at once and after each change.
// An empty slice means that there is none. A slow reader gets the latest state, not every state in
// between. Without a majority nothing is sent, and the last state may be out of date. The channel
// is closed when ctx ends or the Cluster stops. Each call counts as one Watch; beyond the limit it
// returns ErrLimit.
func (c *Cluster) WatchHolders(ctx context.Context, key string) (<-chan []Holder, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	events, err := read(ctx, c, "watch holders", func() (<-chan wire.Event, error) { return c.node.Watch(ctx, key) })
	if err != nil {
		return nil, err
	}
	out := make(chan []Holder)
	c.watch(func() { jobs.FollowHolders(ctx, c.node, key, events, out, holdersOf) })
	return out, nil
}

func (c *Cluster) query(ctx context.Context, what string, q wire.Query) (leader.Answer, error) {
	return read(ctx, c, what, func() (leader.Answer, error) { return c.node.Query(ctx, q) })
}

// read calls ask once the process has joined, and wraps its error. If the Cluster stops, read
// returns that reason instead.
func read[T any](ctx context.Context, c *Cluster, what string, ask func() (T, error)) (none T, _ error) {
	if err := c.usable(); err != nil {
		return none, err
	}
	var v T
	err := c.awaitJoined(ctx)
	if err == nil {
		err = c.sessions.AwaitReleases(ctx)
	}
	if err == nil {
		v, err = ask()
	}
	if err != nil {
		if uerr := c.usable(); uerr != nil {
			return none, uerr
		}
		return none, fmt.Errorf("distlock: %s: %w", what, err)
	}
	return v, nil
}

// Stats returns the cluster's counters. The result is linearizable: the leader commits a log entry
// before it reads. Stats blocks until the leader has answered or ctx ends.
func (c *Cluster) Stats(ctx context.Context) (Stats, error) {
	a, err := c.query(ctx, "stats", wire.Query{Kind: wire.QueryStats})
	if err != nil {
		return Stats{}, err
	}
	n := a.Stats
	return Stats{
		Keys: n.Keys, Holders: n.Holders, Waiters: n.Waiters, Sessions: n.Sessions,
		Grants: n.Grants, Releases: n.Releases, Expirations: n.Expirations, LastFence: Fence(n.LastFence),
	}, nil
}

// CheckFence returns nil if the grant with this fence holds key now, and an error that matches
// ErrStaleFence if it does not. The check is linearizable. CheckFence blocks until the leader has
// answered or ctx ends. A fence of 0 is ErrInvalid.
func (c *Cluster) CheckFence(ctx context.Context, key string, fence Fence) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	if fence == 0 {
		return fmt.Errorf("%w fence 0 of %q: no grant has it", ErrInvalid, key)
	}
	a, err := c.query(ctx, "check fence", wire.Query{Kind: wire.QueryGrant, Key: key, Fence: uint64(fence)})
	switch {
	case err != nil:
		return err
	case a.Found && a.Fence == uint64(fence):
	case a.Fence == 0 || a.Fence == uint64(fence):
		return fmt.Errorf("fence %d of %q: %w: the grant is not held any more", fence, key, ErrStaleFence)
	default:
		return fmt.Errorf("fence %d of %q: %w: the grant held now has fence %d", fence, key, ErrStaleFence, a.Fence)
	}
	return nil
}

// ForceUnlock ends all grants of key. Waiters stay in the queue. ForceUnlock blocks until each
// holder has closed Done or lost its session. If ctx ends first, the outcome is unknown. If key is
// free, the error matches ErrNotHeld. A repeated call can end the lock of the next holder, so use
// Revoke in code that retries.
func (c *Cluster) ForceUnlock(ctx context.Context, key string) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	return c.explainJoin(c.sessions.Force(ctx, key))
}

// Revoke ends the grant of key that has this fence, as ForceUnlock ends all of them. It never
// touches another grant, so it is safe to repeat. If that grant has ended, the error matches
// ErrNotHeld. A grant of LockAll ends with all its keys. A fence of 0 is ErrInvalid.
//
// Revoke blocks until the holder has closed Done, with ErrForced, or has lost its session. The
// grant's Cooldown begins then. If ctx ends first, or the error matches ErrSessionLost, the outcome
// is unknown: call Revoke again. A new cluster knows no earlier grant, and answers ErrNotHeld also
// in its grace period, while a holder that is cut off may still rely on that grant.
func (c *Cluster) Revoke(ctx context.Context, key string, fence Fence) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	if fence == 0 {
		return fmt.Errorf("%w fence 0 of %q: no grant has it", ErrInvalid, key)
	}
	_, err := read(ctx, c, fmt.Sprintf("revoke fence %d", fence), func() (struct{}, error) {
		return struct{}{}, c.revoke(ctx, key, uint64(fence))
	})
	return err
}

// revoke commits the revocation of a grant, and then waits for the end of the grant.
func (c *Cluster) revoke(ctx context.Context, key string, fence uint64) error {
	cluster := c.node.Identity.ClusterID()
	switch err := c.sessions.Revoke(ctx, key, fence); {
	case errors.Is(err, ErrHeld):
		return fmt.Errorf("%w: only other grants hold %q", ErrNotHeld, key)
	case err != nil:
		return err
	}
	if err := c.node.AwaitGrantEnd(ctx, key, fence); err != nil {
		return fmt.Errorf("wait for the holder of %q: %w", key, err)
	}
	// A new cluster knows no earlier grant, although its holder may still rely on it.
	if c.node.Identity.ClusterID() != cluster {
		return fmt.Errorf("%w: the cluster ended before the holder of %q answered", ErrSessionLost, key)
	}
	return nil
}

// Release ends the lock that h names, also if another process took it. It returns once the holder
// has closed Done, with ErrUnlocked, or the holder's session has ended. If the holder was killed,
// that takes up to the holder's SessionTTL. If the lock is not held any more, the error matches
// ErrNotHeld. If ctx ends first, or this process loses its session, the outcome is unknown.
func (c *Cluster) Release(ctx context.Context, h Handle) error {
	if err := c.usable(); err != nil {
		return err
	}
	w, err := h.parse()
	if err != nil {
		return fmt.Errorf("release: %w", err)
	}
	return c.explainJoin(c.sessions.Release(ctx, w))
}

// Extend lets the Detached lock that h names end d from now, which may be earlier than before. It
// blocks until that is committed, and does not tie the lock to this process. d is more than zero
// and at most 30 days. Rely on four fifths of d, counted from the call, because clocks differ in
// rate.
//
// Done of the Lock that gave h does not close later for this call, but always before the next
// holder is granted the key. So if that process has died, the lock lasts at least as long as its
// session.
//
// If the lock has ended, the error matches ErrNotHeld, and if it is not detached, ErrInvalid. While
// a voter or standby runs a release without Extend, the error matches errors.ErrUnsupported. If ctx
// ends first, the outcome is unknown: call Extend again.
func (c *Cluster) Extend(ctx context.Context, h Handle, d time.Duration) error {
	var errs input.Errors
	checkTime(&errs, "Extend", d, 1)
	w, err := h.parse()
	if err := errors.Join(err, errs.Err()); err != nil {
		return fmt.Errorf("extend: %w", err)
	}
	_, err = read(ctx, c, fmt.Sprintf("extend the grant with fence %d", w.Fence), func() (struct{}, error) {
		return struct{}{}, c.node.Extend(ctx, w, d)
	})
	return err
}

// Adopt moves the lock that h names to this process, with the same fence and handle. Its TTL
// restarts, and a Detached lock becomes an ordinary lock. Adopt blocks until the old holder has
// closed Done, with ErrMoved, or has lost its session. If the lock is not held any more, the error
// matches ErrNotHeld.
//
// If ctx ends first, a lock that has already moved here is released. A Detached lock that has not
// moved yet stays locked until it expires.
func (c *Cluster) Adopt(ctx context.Context, h Handle) (_ *Lock, err error) {
	call := c.observers.Begin(ctx)
	defer c.observers.End(call, &err)
	if err := c.usable(); err != nil {
		return nil, err
	}
	w, err := h.parse()
	if err != nil {
		return nil, fmt.Errorf("adopt: %w", err)
	}
	grant, err := c.sessions.Adopt(ctx, w, call)
	if err != nil {
		return nil, c.explainJoin(err)
	}
	return tracked(ctx, &Lock{cluster: c, grant: grant}), nil
}

// Watch returns a channel of events about the keys that begin with prefix, in commit order. Events
// that are committed after Watch has returned are in the channel. It is closed when ctx ends or the
// Cluster stops; events that were not received by then may be dropped.
//
// A slow receiver does not delay the cluster. It loses events, and receives one EventMissed in
// their place. It also receives EventMissed after a change of leader, which can hide events. To
// follow the state of all keys, call Watch, then Locks, and Locks again after each EventMissed.
func (c *Cluster) Watch(ctx context.Context, prefix string) (<-chan Event, error) {
	if err := c.usable(); err != nil {
		return nil, err
	}
	if len(prefix) > wire.MaxKey {
		return nil, fmt.Errorf("watch: %w: a prefix of %d bytes; at most %d", ErrLimit, len(prefix), wire.MaxKey)
	}
	in, err := read(ctx, c, "watch", func() (<-chan wire.Event, error) { return c.node.Watch(ctx, prefix) })
	if err != nil {
		return nil, err
	}
	out := make(chan Event)
	c.watch(func() { // ends when in is closed: with ctx or with the Cluster
		defer close(out)
		for e := range in {
			if e.Type == wire.EventDetached || jobs.Hidden(e.Key, prefix) {
				continue
			}
			select {
			case out <- Event{
				Type: EventType(e.Type), Index: e.Index, Key: e.Key, Member: e.Member, Fence: Fence(e.Fence), Time: e.Time,
			}:
			case <-ctx.Done():
			case <-c.stopping:
			}
		}
	})
	return out, nil
}

// Reform lets the running processes start a new cluster without the missing ones. The caller
// guarantees that the members named in gone have stopped, and that they stay stopped or reachable
// until the first grant. An empty list means all members that do not answer. If one of them still
// runs, for example behind a partition, two processes can hold the same lock.
//
// After a lost majority, the remaining members discard the cluster and its locks. They bootstrap a
// new one, even if they are fewer than Config.Expect. Reform does the same before the first
// cluster, and it frees a new cluster that waits for silent addresses. The new cluster waits for no
// address that does not answer. It still waits for its grace period, and while a process of another
// cluster answers. Reform returns an error if the cluster has a leader and waits for no address.
//
// Processes with a DataDir keep a copy of the old log in it, in the folder "given-up-" and the ID
// of the cluster. Empty the DataDirs of missing voters before you start them again. Otherwise they
// resume the old cluster if they reach no process of the new one.
//
// To call Reform in a process that cannot join, use Start instead of Join, or see Config.DataDir.
func (c *Cluster) Reform(ctx context.Context, gone ...string) (err error) {
	if err := c.usable(); err != nil {
		return err
	}
	defer c.spawner.Catch(&err) // Peers.ForEach passes the panics of its goroutines on
	if err := c.node.Dashboard.Reform(ctx, gone); err != nil {
		return fmt.Errorf("distlock: reform: %w", err)
	}
	return nil
}

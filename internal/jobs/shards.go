package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// A sharded job's processes must divide the shards evenly without a coordinator. Each computes its
// own share from the same member list (planShards). They use three kinds of locks:
//
//   - "key/shards" is a semaphore whose limit encodes the shard count, which keeps out processes
//     that use a different count. A process holds it until its last job has returned.
//   - "key" is held in shared mode. Its holders, ordered by fencing token, form the member list.
//   - "key/7" is the lock for shard 7.
//
// Invariant: a shard's job only starts under that shard's lock. The plan merely decides which locks
// to request, so mutual exclusion doesn't depend on processes agreeing. If two of them see
// different member lists and pick the same shard, one waits.

// Limits on the arguments to Shards.
const (
	MaxShards   = 1024
	ShardSuffix = len(countSuffix) // maximum bytes appended to the job's key to form its lock keys
)

const (
	countSuffix = wire.ShardCountSuffix
	countUnits  = wire.ShardCountUnits

	// settleTime is how long a process waits after joining before it acquires any shards, and how long
	// the plan must assign a shard elsewhere before it releases one. This lets processes that start
	// together share the shards from the outset. docs/jobs.md documents this value.
	settleTime = time.Second
)

// sharding holds the state of one Runner.Shards call.
type sharding struct {
	store
	n            int
	request      session.Request
	job          func(context.Context, int) error
	registration registration
	wg           base.WaitGroup // tracks worker and watch goroutines, even from earlier memberships
}

// Shards implements distlock.Cluster.RunShards. request holds the options of the shards' locks.
func (r *Runner) Shards(ctx context.Context, key string, n int, request session.Request, job func(context.Context, int) error) error {
	if _, running := r.sharded.LoadOrStore(key, true); running {
		return fmt.Errorf("%w key %q: this process already runs its shards; call RunShards once", base.ErrInvalid, key)
	}
	defer r.sharded.Delete(key)
	st, err := r.begin(key, Shards, n)
	if err != nil {
		return err
	}
	s := &sharding{store: st, n: n, request: request, job: job}
	defer s.endCall()
	return r.untilLeaving(ctx, func(ctx context.Context) error {
		if err := r.checkCooldown(ctx, key, request); err != nil {
			return err
		}
		defer s.registration.release(ctx)
		defer s.wg.Wait()
		for !r.cancelled(ctx) {
			count, err := s.lockCount(ctx)
			if err != nil {
				return err
			}
			if err := r.runOnce(ctx, count, s.run); err != nil {
				return err
			}
		}
		return nil
	})
}

// lockCount acquires the shard count semaphore, waiting until no process uses a different count.
func (s *sharding) lockCount(ctx context.Context) (Lock, error) {
	// With a different shard count, the same work may fall under another shard's key and bypass the
	// cooldown, so apply the cooldown to the semaphore too.
	request := session.Request{Mode: wire.Units, Limit: uint32(s.n * countUnits), Weight: 1, Cooldown: s.request.Cooldown, Unmeasured: true}
	var repeats base.LogLimiter
	for ; ; sleep(ctx, retryInterval) {
		l, err := s.lock(ctx, s.key+countSuffix, request)
		if !errors.Is(err, base.ErrInvalid) {
			return l, err
		}
		if repeats.Allow(time.Now()) {
			s.Logger.Warn("shards wait: other processes use another number of shards; "+
				"finish or roll back the deployment that changes the shard count", "key", s.key,
				"reason", fmt.Sprintf("this process uses %d, and starts when the others have stopped", s.n))
		}
	}
}

// run participates in the job for as long as it holds the given lock on the shard count semaphore.
// When stopping, it keeps the semaphore until the last shard's job has returned, so that a process
// with a different shard count can't start early. If the semaphore was lost, it returns without
// waiting, so that one slow job doesn't keep this process from rejoining and running its other
// shards.
func (s *sharding) run(ctx context.Context, count Lock) (_ time.Duration, err error) {
	for err == nil && !s.cancelled(ctx) {
		err = s.participate(ctx)
	}
	if count.Err() == nil {
		s.wg.Wait()
	}
	return 0, err
}

// participate runs this process's share of the shards until ctx is done or its membership is lost.
func (s *sharding) participate(ctx context.Context) error {
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	events, err := s.Reader.WatchRoster(watching, s.key)
	if err != nil {
		return err
	}
	if err := s.registration.ensureHeld(ctx, s.store); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.Spawner.AfterDone(ctx, endWatch)
	b := &balancer{sharding: s, listener: &listener{store: s.store}, lost: cancel, workers: make(map[int]*worker), failed: make(chan error, 1)}
	if err := b.join(ctx); err != nil {
		return err
	}
	err = b.run(ctx, events)
	if ctx.Err() != nil {
		err = nil
	}
	cancel(err)
	b.listener.close(ctx)
	unlock(ctx, b.member) // leave now, so that others queue for the shards while our jobs stop
	return err
}

// balancer starts and cancels this process's shard workers, for as long as the process remains in
// the job's member list. All fields except the failed channel are owned by the goroutine running
// participate.
type balancer struct {
	*sharding
	listener *listener
	member   Lock
	// lost cancels the balancer and its workers. It is called if we lose the lock that keeps this
	// process in the job's member list.
	lost context.CancelCauseFunc
	// unfollow stops watching b.member for loss, so that releasing that lock deliberately doesn't
	// cancel the balancer.
	unfollow func() bool
	paused   bool
	// resumed is the fencing token of the last ResumeJob command that we have seen.
	resumed uint64
	workers map[int]*worker // by shard
	failed  chan error      // receives the first worker error
}

// join moves this process to the end of the member list, adding it if it isn't a member yet.
func (b *balancer) join(ctx context.Context) error {
	member, err := b.lock(ctx, b.key, session.Request{Mode: wire.Shared, Unmeasured: true})
	if err != nil {
		return err
	}
	if b.member != nil {
		b.unfollow()
		unlock(ctx, b.member)
	}
	held := member.Context(ctx)
	b.member = member
	b.unfollow = b.Spawner.AfterDone(held, func() { b.lost(context.Cause(held)) })
	return nil
}

// cancelIfPaused cancels all workers if the job has been paused, however briefly.
func (b *balancer) cancelIfPaused(ctx context.Context) error {
	rec, err := b.listener.subscribeAndRead(ctx, controlPart)
	if err != nil {
		return err
	}
	b.paused = rec.paused()
	// A resume that we haven't seen before means that the job was paused and resumed since our last
	// read.
	if b.paused || rec.wasResumedSince(b.resumed) {
		for _, w := range b.workers {
			w.cancel(errPaused)
		}
		clear(b.workers)
	}
	b.resumed = rec.resumed()
	return nil
}

// worker queues for one shard and runs its job.
type worker struct {
	cancel context.CancelCauseFunc
	lock   atomic.Pointer[Lock] // the latest lock on the shard; nil until one is granted
	inRun  atomic.Bool          // a run is in progress, even if its lock has been lost
	exited atomic.Bool
	// moveAt is when to release the shard to another process. It is zero while the shard is assigned
	// to this process.
	moveAt time.Time
}

func (w *worker) holds() bool {
	l := w.lock.Load()
	return l != nil && (*l).Err() == nil && !w.exited.Load()
}

// outlivesLock reports whether w has lost its shard but can't queue for it again, because its job
// is still running.
func (w *worker) outlivesLock() bool { return w.inRun.Load() && !w.holds() }

// run keeps this process's workers in line with its share of the shards as members come and go,
// until ctx is done or a worker fails.
func (b *balancer) run(ctx context.Context, events <-chan wire.Event) error {
	updates := make(chan []string)
	// The goroutine exits when ctx is done.
	b.Spawner.GoIn(&b.wg, func() { followMembers(ctx, b.Reader, b.key, events, updates) })
	settling := time.After(settleTime)
	rejoin := make(chan struct{}, 1)
	defer b.spreader.update(b.Spawner, b.Name, b.key, memberList{})
	check := time.NewTimer(base.RefreshInterval)
	defer check.Stop()
	var members []string
	err := b.cancelIfPaused(ctx)
	for open := true; open && err == nil; {
		if settling == nil && !b.paused {
			plan, err := b.plan(ctx, members)
			if err != nil {
				return err
			}
			b.apply(ctx, plan)
		}
		check.Reset(b.nextCheck())
		select {
		case members, open = <-updates:
			b.spreader.update(b.Spawner, b.Name, b.key, memberList{shards: b.n, members: members, rejoin: rejoin})
		case <-settling:
			settling = nil
		case <-rejoin:
			err = b.join(ctx)
		case <-b.listener.subscription.Done():
			err = b.cancelIfPaused(ctx)
		case <-check.C:
		case err = <-b.failed:
		}
	}
	return err
}

func (b *balancer) shardKey(shard int) string { return b.key + "/" + strconv.Itoa(shard) }

// holders returns the process that holds each shard, or "".
func (b *balancer) holders(ctx context.Context) ([]string, error) {
	locks, err := b.Reader.Grants(ctx, b.key+"/")
	holders := make([]string, b.n)
	for _, l := range locks {
		shard, _ := strconv.Atoi(strings.TrimPrefix(l.Key, b.key+"/"))
		if shard >= 0 && shard < b.n && l.Key == b.shardKey(shard) {
			holders[shard] = l.Member
		}
	}
	return holders, err
}

// plan returns the shards that this process should run. If the process already holds its full
// share, it doesn't matter who holds the other shards. The large list of holders is therefore only
// fetched from the leader when the process needs more shards.
func (b *balancer) plan(ctx context.Context, members []string) ([]int, error) {
	var own []int
	for shard, w := range b.workers {
		if w.holds() {
			own = append(own, shard)
		}
	}
	if quota := quotaOf(slices.Index(members, b.Name), len(members), b.n); len(own) >= quota {
		slices.Sort(own)
		return own[:quota], nil
	}
	holders, err := b.holders(ctx)
	if err != nil {
		return nil, err
	}
	return planShards(b.Name, members, holders), nil
}

// quotaOf returns how many shards a process should run, given its index in the member list
// (negative for a non-member). If the shards don't divide evenly, the oldest members each get one
// extra. This ensures that no quota shrinks when a member leaves, and none grows when one joins.
func quotaOf(index, members, shards int) int {
	switch {
	case index < 0:
		return 0
	case index < shards%members:
		return shards/members + 1
	}
	return shards / members
}

// planShards returns the shards that self should run, in ascending order. It is pure, so processes
// that see the same state get matching plans. members are the participating processes, the oldest
// first, each named once. holders[i] is the process that runs shard i, or "".
func planShards(self string, members, holders []string) []int {
	room := make(map[string]int, len(members))
	for i, member := range members {
		room[member] = quotaOf(i, len(members), len(holders))
	}
	var own, free []int
	for shard, holder := range holders {
		if room[holder] == 0 {
			free = append(free, shard)
			continue
		}
		room[holder]--
		if holder == self {
			own = append(own, shard)
		}
	}
	for _, member := range members {
		if member == self {
			own = append(own, free[:room[member]]...)
		}
		free = free[room[member]:]
	}
	slices.Sort(own)
	return own
}

// nextCheck returns how long to wait before replanning if the member list doesn't change.
func (b *balancer) nextCheck() time.Duration {
	wait := base.RefreshInterval
	for _, w := range b.workers {
		if !w.moveAt.IsZero() {
			wait = min(wait, time.Until(w.moveAt))
		}
	}
	return wait
}

// apply starts workers for the shards in plan, and cancels the others.
func (b *balancer) apply(ctx context.Context, plan []int) {
	now := time.Now()
	for shard, w := range b.workers {
		_, planned := slices.BinarySearch(plan, shard)
		switch {
		case planned && !w.exited.Load() && !w.outlivesLock():
			w.moveAt = time.Time{}
		case w.holds() && w.moveAt.IsZero():
			w.moveAt = now.Add(settleTime)
		case !w.holds() || !now.Before(w.moveAt):
			w.cancel(fmt.Errorf("shard %q: %w", b.shardKey(shard), base.ErrMoved))
			delete(b.workers, shard)
		}
	}
	for _, shard := range plan {
		if b.workers[shard] == nil {
			b.workers[shard] = b.start(ctx, shard)
		}
	}
}

func (b *balancer) start(ctx context.Context, shard int) *worker {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &worker{cancel: cancel}
	key := b.shardKey(shard)
	u := b.unit(key, shard, nil)
	// The goroutine exits once ctx is done and the job has returned.
	b.Spawner.GoForApplication(&b.wg, func(own func(func())) {
		defer w.exited.Store(true) // even if the job calls runtime.Goexit
		run := u.restarting(func(ctx context.Context) (err error) {
			own(func() { err = b.job(ctx, shard) })
			return err
		}, nil) // no abandonFunc: the balancer replaces a worker that loses its lock
		err := b.runLocked(ctx, key, b.request, func(ctx context.Context, l Lock) (time.Duration, error) {
			w.lock.Store(&l)
			w.inRun.Store(true)
			defer w.inRun.Store(false)
			return run(ctx, l)
		})
		if err != nil {
			select {
			case b.failed <- err:
			default:
			}
		}
	})
	return w
}

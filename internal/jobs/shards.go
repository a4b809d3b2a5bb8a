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

// The processes of a sharded job must divide its shards evenly, without a coordinator. Each
// computes its own share from the same list of members (planShards). They use three kinds of locks:
//
//   - "key/shards" is a semaphore whose limit encodes the number of shards. It keeps out processes
//     with another number. A process holds it until its last job has returned.
//   - "key" is shared. Its holders, ordered by fence, are the members.
//   - "key/7" is shard 7. Only these locks make jobs exclusive: if two processes see different
//     states, one of them waits.

// Bounds of the arguments of Shards.
const (
	MaxShards   = 1024
	ShardSuffix = len(countSuffix) // the most bytes that a lock adds to the key
)

const (
	countSuffix = wire.ShardCountSuffix
	countUnits  = wire.ShardCountUnits

	// A process takes no shard for settleTime after it has joined, and gives one up only when the plan
	// has said so for as long. Processes that start together then share the shards at once.
	// distlock.Cluster.RunShards promises this value.
	settleTime = time.Second
)

// sharding is one call of Shards.
type sharding struct {
	store
	n            int
	request      session.Request
	job          func(context.Context, int) error
	registration registration
	wg           base.WaitGroup // the workers and watches of all memberships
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
		defer s.registration.end(ctx)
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

// lockCount waits until no process uses another number of shards.
func (s *sharding) lockCount(ctx context.Context) (Lock, error) {
	// The cooldown also delays another number of shards, which has other keys.
	request := session.Request{Mode: wire.Units, Limit: uint32(s.n * countUnits), Weight: 1, Cooldown: s.request.Cooldown, Unmeasured: true}
	var repeats base.Repeats
	for ; ; sleep(ctx, retryPause) {
		l, err := s.lock(ctx, s.key+countSuffix, request)
		if !errors.Is(err, base.ErrInvalid) {
			return l, err
		}
		if repeats.Due(time.Now()) {
			s.Logger.Warn("shards wait: other processes use another number of shards; "+
				"finish or roll back the deployment that changes the shard count", "key", s.key,
				"reason", fmt.Sprintf("this process uses %d, and starts when the others have stopped", s.n))
		}
	}
}

// run participates while count is held. On a stop it keeps count until the last job has returned.
// After the loss of a lock it does not wait, so that a slow job delays no other shard.
func (s *sharding) run(ctx context.Context, count Lock) (_ time.Duration, err error) {
	for err == nil && !s.cancelled(ctx) {
		err = s.participate(ctx)
	}
	if count.Err() == nil {
		s.wg.Wait()
	}
	return 0, err
}

// participate runs this process's share until ctx ends or its membership is lost.
func (s *sharding) participate(ctx context.Context) error {
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	events, err := s.Reader.WatchRoster(watching, s.key)
	if err != nil {
		return err
	}
	if err := s.registration.keep(ctx, s.store); err != nil {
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
	unlock(ctx, b.member) // first, so that other processes queue for the shards while the jobs stop
	return err
}

// balancer starts and cancels the workers of one membership. Its fields, except failed, belong to
// the goroutine of participate.
type balancer struct {
	*sharding
	listener *listener
	member   Lock
	lost     context.CancelCauseFunc // ends the membership
	unfollow func() bool             // after this call, the end of member does not call lost
	paused   bool
	resumed  uint64          // the fence of the last resume
	workers  map[int]*worker // by shard
	failed   chan error      // takes the first error of a worker
}

// join makes this process the last member, also if it is a member already.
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
	if b.paused || rec.resumed() > b.resumed { // a new resume shows a pause that is already over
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
	lock   atomic.Pointer[Lock] // its latest lock; nil before the first
	inRun  atomic.Bool          // the run under that lock has not returned yet
	exited atomic.Bool
	moveAt time.Time // when the shard moves away; zero while the plan keeps it here
}

func (w *worker) holds() bool {
	l := w.lock.Load()
	return l != nil && (*l).Err() == nil && !w.exited.Load()
}

// outlivesLock reports whether w has lost its shard, and cannot queue again because its job runs
// on.
func (w *worker) outlivesLock() bool { return w.inRun.Load() && !w.holds() }

// run follows the plan until ctx ends or a worker fails.
func (b *balancer) run(ctx context.Context, events <-chan wire.Event) error {
	updates := make(chan []string)
	// Ends with ctx.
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

// plan returns the shards that this process should run. If its own shards fill its quota, the other
// holders do not affect the plan. So only a process that needs more shards asks the leader for the
// list, which is large.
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

// quotaOf returns how many shards the member with this index runs. The index of a process that is
// no member is negative. The oldest members get the larger quotas. So no quota shrinks when a
// member leaves, and none grows when one joins.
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

// nextCheck returns the time until the next plan, if the members do not change meanwhile.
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
	// The goroutine ends when ctx has ended and the job has returned.
	b.Spawner.GoForApplication(&b.wg, func(own func(func())) {
		defer w.exited.Store(true) // also if the job calls runtime.Goexit
		run := u.restarting(func(ctx context.Context) (err error) {
			own(func() { err = b.job(ctx, shard) })
			return err
		}, nil) // the balancer replaces a worker that outlives its lock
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

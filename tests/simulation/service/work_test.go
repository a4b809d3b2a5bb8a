//go:build long || slowbuild

package service_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/service"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	// probeEvery is how often each process locks a free key with each kind of call, and how often a
	// running singleton reports.
	probeEvery = time.Second
	cronPeriod = 10 * time.Second

	cron, singleton = "cron", "singleton"
)

// kind is one of the service's uses of a lock.
type kind struct {
	name     string
	detached time.Duration // the expiry, if the lock is detached
	cooldown time.Duration
	limit    int // how many may hold a key
	keys     int // how many keys the workers compete for
	work     time.Duration
	isLong   bool // a witness must store the lock
	kept     int  // how many locks of free keys each process holds
}

var kinds = []kind{
	{name: "plain", limit: 1, keys: 2, work: 300 * time.Millisecond},
	{name: "stream", detached: 8 * time.Second, limit: 1, keys: 20, work: 300 * time.Millisecond},
	{name: "export", detached: 5 * time.Minute, limit: 1, keys: 4, work: time.Minute, isLong: true, kept: 16},
	{name: "cooldown", cooldown: 45 * time.Second, limit: 1, keys: 2, work: 2 * time.Second, isLong: true},
	{name: "semaphore", limit: 2, keys: 1, work: time.Second},
}

func (k kind) options() (opts []distlock.LockOption) {
	if k.detached > 0 {
		opts = append(opts, distlock.Detached(k.detached))
	}
	if k.cooldown > 0 {
		opts = append(opts, distlock.Cooldown(k.cooldown))
	}
	if k.limit > 1 {
		opts = append(opts, distlock.Limit(k.limit))
	}
	return opts
}

// process is one run of the service's program.
type process struct {
	*service.Process
	ledger *ledger
	id     string // unique among all runs
}

// startWork starts each kind of call in a new process, and a job of each kind.
func startWork(started *service.Process, l *ledger) {
	p := &process{Process: started, ledger: l, id: fmt.Sprint(started.Name(), "#", started.Run)}
	w := p.Member.World
	for i, k := range kinds {
		p.Serve(func(ctx context.Context) { p.work(ctx, k, w.RandFor(p.Run, 2*i)) })
		p.Serve(func(ctx context.Context) { p.probe(ctx, k, w.RandFor(p.Run, 2*i+1)) })
	}
	p.RunJob(func(ctx context.Context) error {
		return p.Cluster.RunCron(ctx, cron, distlock.Every(cronPeriod), p.tick)
	})
	p.RunJob(func(ctx context.Context) error { return p.Cluster.RunSingleton(ctx, singleton, p.lead) })
}

// lock acquires a lock of the given kind, or returns nil. No event is a reason to refuse one.
func (p *process) lock(ctx context.Context, k kind, key string, opts ...distlock.LockOption) *distlock.Lock {
	l, err := p.Cluster.Lock(ctx, key, append(k.options(), opts...)...)
	if errors.Is(err, distlock.ErrInvalid) || errors.Is(err, distlock.ErrLimit) {
		p.Member.World.Errorf("%s: Lock(%q) = %v", p.id, key, err)
	}
	if err != nil {
		return nil
	}
	if k.isLong {
		p.ledger.countLongLock()
	}
	return l
}

// work competes with the other processes for k's keys.
func (p *process) work(ctx context.Context, k kind, rng *rand.Rand) {
	for world.SleepWithin(ctx, time.Millisecond+world.RandomDuration(rng, time.Second)) {
		key := fmt.Sprint(k.name, "/", rng.IntN(k.keys))
		l := p.lock(ctx, k, key, distlock.Wait(15*time.Second))
		if l == nil {
			continue
		}
		h := &hold{key: key, process: p.id, covers: p.cover(k, l)}
		p.ledger.begin(h, l.Fence(), k.limit)
		lost := l.Done()
		if k.detached > 0 {
			lost = nil // ported code doesn't look
		}
		select {
		case <-time.After(k.work):
		case <-lost:
		case <-ctx.Done():
		}
		if p.KilledAt() == nil && (lost == nil || l.Err() == nil) {
			p.ledger.end(h)
		}
		p.unlock(ctx, l)
	}
}

// cover returns for how long l's key must stay locked if nobody unlocks it.
func (p *process) cover(k kind, l *distlock.Lock) func(time.Time) bool {
	granted := time.Now()
	return func(now time.Time) bool {
		killedAt := p.KilledAt()
		switch {
		case k.detached > 0:
			return now.Before(granted.Add(k.work)) // the work goes on elsewhere, even after a crash
		case killedAt != nil && l.Err() != nil:
			return now.Before(killedAt.Add(k.cooldown))
		}
		return l.Err() == nil
	}
}

func (p *process) unlock(ctx context.Context, l *distlock.Lock) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = l.Unlock(ctx) // after a failure, the key only stays locked for longer
}

// probe locks keys that nobody else uses. Once it holds more than k.kept, it unlocks a random one.
func (p *process) probe(ctx context.Context, k kind, rng *rand.Rand) {
	var held []*distlock.Lock
	for n := 0; world.SleepWithin(ctx, probeEvery); n++ {
		if l := p.lock(ctx, k, fmt.Sprintf("free/%s/%04d/%016d", k.name, p.Run, n)); l != nil {
			p.ledger.served(k.name)
			held = append(held, l)
		}
		if len(held) > k.kept {
			i := rng.IntN(len(held))
			p.unlock(ctx, held[i])
			held = slices.Delete(held, i, i+1)
		}
	}
	var unlocks sync.WaitGroup
	for _, l := range held {
		unlocks.Go(func() { p.unlock(ctx, l) })
	}
	unlocks.Wait()
}

// holdJob records a run of a job, until the returned function is called or ctx is done.
func (p *process) holdJob(ctx context.Context, key string) (end func()) {
	fence, _ := distlock.FenceFrom(ctx)
	lock := distlock.LockFrom(ctx)
	h := &hold{key: key, process: p.id, covers: func(time.Time) bool { return lock.Err() == nil }}
	p.ledger.begin(h, fence, 1)
	return func() { p.ledger.end(h) }
}

func (p *process) tick(ctx context.Context, _ time.Time) error {
	defer p.holdJob(ctx, cron)()
	p.ledger.served(cron)
	world.SleepWithin(ctx, 2*time.Second)
	return ctx.Err()
}

func (p *process) lead(ctx context.Context) error {
	defer p.holdJob(ctx, singleton)()
	for p.ledger.served(singleton); world.SleepWithin(ctx, probeEvery); {
		p.ledger.served(singleton)
	}
	return nil
}

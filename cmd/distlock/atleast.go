package main

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

// leastFinalLimit is the shortest time limit that a keeper leaves behind. The cooldown alone may
// cover the rest of --at-least, but Extend needs a limit that outlasts its own answer.
const leastFinalLimit = 500 * time.Millisecond

// A keeper implements --at-least. Only a Detached lock outlives run, also if run is killed. But
// such a lock has a time limit, and the command has none. So the keeper extends the limit while the
// command runs, and cuts it to the rest of --at-least at the end.
type keeper struct {
	lock                *distlock.Lock
	atLeast             time.Duration
	leastLimit          time.Duration // see member.leastLimit
	killAfter, cooldown time.Duration

	clock     base.Clock
	safeUntil atomic.Int64 // on clock; the time limit lasts beyond it

	stopExtending context.CancelFunc
	extending     sync.WaitGroup
}

// start sets the first time limit, and keeps extending it until finish. ctx limits only the former.
//
// A time limit counts from a moment during Extend, so a slow reply uses up part of it. That is why
// the second extension follows immediately, and the others on a ticker rather than after a sleep.
func (k *keeper) start(ctx context.Context) error {
	if err := k.extend(ctx, k.clock.Now()+k.atLeast); err != nil {
		return err
	}
	end := k.clock.Now() + k.atLeast // the command starts only now
	ctx, k.stopExtending = context.WithCancel(context.WithoutCancel(ctx))
	k.extending.Go(func() {
		ticker := time.NewTicker(k.leastLimit / 4)
		defer ticker.Stop()
		for k.extend(ctx, end) == nil { // extend waits through an outage, so an error is final
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	})
	return nil
}

func (k *keeper) extend(ctx context.Context, end time.Duration) error {
	now := k.clock.Now()
	limit := max(end-now, k.leastLimit)
	if err := k.lock.Extend(ctx, limit); err != nil {
		return err
	}
	k.safeUntil.Store(int64(now + limit/5*4)) // as Lock.Done
	return nil
}

// safeFor returns for how long the time limit cannot end the lock.
func (k *keeper) safeFor() time.Duration {
	return max(0, time.Duration(k.safeUntil.Load())-k.clock.Now())
}

// finish reports whether the key stays locked for the rest of --at-least. Otherwise the caller
// unlocks it. started is zero if the command has never started.
func (k *keeper) finish(started time.Time, signals <-chan os.Signal) (kept bool) {
	end := started.Add(k.atLeast)
	// A cooldown follows the time limit, and a long one would keep the key far beyond the end.
	if rest := time.Until(end); rest < k.killAfter {
		select {
		case <-time.After(max(rest, 0)):
		case <-k.lock.Done():
		case <-signals:
		}
	}
	k.stopExtending()
	k.extending.Wait()
	rest := time.Until(end)
	if rest <= 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	// After an error the earlier limit stays, which also covers the rest.
	_ = k.lock.Extend(ctx, max(rest-k.cooldown, leastFinalLimit))
	return true
}

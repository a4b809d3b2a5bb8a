//go:build long

package life_test

import (
	"context"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	drainTime    = 2 * time.Second
	leaveTimeout = 25 * time.Second
	jobInterval  = 5 * time.Minute
)

// runShop is the program's main function, from the point where Start has returned. The jobs report
// their problems in the log and on the dashboard.
func (p *process) runShop(signalled context.Context, cluster *distlock.Cluster, cronJob string) error {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(signalled)
	defer cancel()
	// With a key of its own, each process notices a lost session. The other key is held for life, and
	// everyone else waits for it, so the history would see a second cluster as a second holder.
	for _, key := range []string{"inbox/" + p.Config.Name, "leader"} {
		work.Go(func() {
			for world.SleepWithin(ctx, time.Second) {
				p.hold(ctx, cluster, key)
			}
		})
	}
	work.Go(func() {
		cluster.RunSingleton(ctx, "mailer", func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
	})
	work.Go(func() {
		cluster.RunCron(ctx, cronJob, distlock.Every(jobInterval), func(context.Context, time.Time) error { return nil })
	})
	return cluster.LeaveWhenDone(ctx, leaveTimeout, func(context.Context) error {
		time.Sleep(drainTime)
		return nil
	})
}

// hold waits for key, and holds it until ctx is done.
func (p *process) hold(ctx context.Context, cluster *distlock.Cluster, key string) {
	history := p.site.History
	call := history.BeginCall()
	lock, err := cluster.Lock(ctx, key)
	if err != nil {
		if ctx.Err() == nil {
			p.reportLoss("its place in the queue", key, err)
		}
		return
	}
	hold := history.Granted(p.Index, call, lock)
	select {
	case <-lock.Done():
		p.reportLoss("its lock", key, lock.Err())
	case <-ctx.Done():
		unlocking, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		history.Releasing(hold)
		history.Released(hold, lock.Unlock(unlocking))
	}
}

func (p *process) reportLoss(what, key string, err error) {
	if !p.mayLoseLocks.Load() && !p.Instance.Stopped() {
		p.site.Errorf("%v lost %s for %q, want it kept: %v", p, what, key, err)
	}
}

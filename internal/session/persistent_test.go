package session

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// reporter is a Carryover that only implements what a new session needs.
type reporter struct {
	Carryover
	report func()
}

// Cluster returns another ID each time, as if every session were in a new cluster.
func (reporter) Cluster() wire.UUID { return wire.NewUUID() }

func (reporter) Policy(context.Context, wire.PolicyCall) (wire.DetachedPolicy, error) {
	return wire.DetachedPolicy{}, nil
}

func (r reporter) ReportLocks(context.Context, []wire.Restored, time.Duration) ([]wire.Restored, error) {
	r.report()
	return nil, nil
}

// Reporting can fail, for example because the cluster has just ended. Only an attached session ends
// with its cluster. Any other would take over the session with the same ID in the next one.
func TestANewSessionIsAttachedBeforeItReportsItsLocks(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		link := &slowLeader{instant: instant{done: make(chan struct{})}}
		attached := make(chan int32, 1)
		cfg := instantConfig(link, &link.instant, ttl)
		cfg.Clock = simhost.NewClock()
		cfg.Carryover = reporter{report: func() { attached <- link.attached.Load() }}
		m, err := Open(bg, cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		m.mu.Lock()
		m.persistent.byFence = map[uint64]*persistentLock{7: {keys: []string{"k"}, cooldown: time.Hour, expires: cfg.Clock.Now()}}
		m.mu.Unlock()

		wire.ReportEnded(link.sink, m.Session())
		if got := <-attached; got != 2 {
			t.Errorf("%d sessions were attached when the second one reported its locks, want 2", got)
		}
	})
}

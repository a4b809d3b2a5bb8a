package simulation_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_policy_test.go with jobs whose cooldown must be stored.

// coolingJobs has a Run call of each kind, with a long cooldown. Each job calls run when it starts.
var coolingJobs = map[string]func(ctx context.Context, c *distlock.Cluster, s distlock.Schedule, run func()) error{
	"singleton": func(ctx context.Context, c *distlock.Cluster, _ distlock.Schedule, run func()) error {
		return c.RunSingleton(ctx, "job", func(ctx context.Context) error { run(); <-ctx.Done(); return nil }, distlock.Cooldown(5*time.Minute))
	},
	"cron": func(ctx context.Context, c *distlock.Cluster, s distlock.Schedule, run func()) error {
		return c.RunCron(ctx, "job", s, func(context.Context, time.Time) error { run(); return nil }, distlock.Cooldown(5*time.Minute))
	},
	"shards": func(ctx context.Context, c *distlock.Cluster, _ distlock.Schedule, run func()) error {
		return c.RunShards(ctx, "job", 2, func(ctx context.Context, _ int) error { run(); <-ctx.Done(); return nil }, distlock.Cooldown(5*time.Minute))
	},
}

func TestVirtualAJobWithoutStorageRefusesALongCooldown(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.DefaultSessionTTL)
		for _, m := range w.Members {
			m.Start()
		}
		c := w.Members[1].Cluster()
		for kind, runJob := range coolingJobs {
			err := runJob(w.Until(time.Minute), c, distlock.Every(24*time.Hour), func() { w.Errorf("the %s job has run", kind) })
			w.WantFailure(kind, err, "a Witness or a DataDir (DISTLOCK_DATA_DIR)", distlock.ErrInvalid)
		}
	})
}

func TestVirtualAJobWaitsForTheRolloutThatAddsStorage(t *testing.T) {
	for cure, add := range map[string]func(*world.Member, distlock.Witness){
		"a witness": func(m *world.Member, store distlock.Witness) { m.Config.Witness = store },
		"a DataDir": func(m *world.Member, _ distlock.Witness) { world.OnDisk(m) },
	} {
		for kind, runJob := range coolingJobs {
			t.Run(cure+"/"+kind, func(t *testing.T) {
				world.Run(t, 1, func(w *world.World) {
					o, store := startWithoutWitness(w), distlocktest.NewWitness()
					var runs atomic.Int64
					ctx, stop := context.WithCancel(w.T.Context())
					returned := make(chan error, len(o.all))
					for i, m := range o.all {
						if runs.Load() > 0 {
							w.Fatalf("an acknowledged grant is lost with its cluster, because nothing stores it")
						}
						w.LeaveInTurn(m)
						add(m, store)
						c := m.Start()
						go func() { returned <- runJob(ctx, c, distlock.Every(10*time.Second), func() { runs.Add(1) }) }()
						time.Sleep(time.Minute)
						if i == 0 {
							w.WantLogged("job delayed: the cluster cannot store its cooldown yet")
							o.wantFinding(m, "long-lock-refused", diagnose.Bad)
						}
					}
					if runs.Load() == 0 {
						w.Errorf("the job has not run after the update")
					}
					stop()
					for range o.all {
						w.Succeeds(<-returned)
					}
				})
			})
		}
	}
}

package migrations

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/testkit/scenario"
)

func TestScenariosOfRun(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Key = "migrations"
		var db schema
		s.Once(0, func(ctx context.Context, p *scenario.Pod, up scenario.Func) error {
			return Run(ctx, p.Cluster, db.check, func(ctx context.Context) error { return db.record(up(ctx)) })
		})
	})
}

func TestScenariosOfRunDetached(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Key = key
		var db schema
		s.Once(time.Minute, func(ctx context.Context, p *scenario.Pod, up scenario.Func) error {
			return RunDetached(ctx, p.Cluster, time.Minute, db.check, func() error { return db.record(up(ctx)) })
		})
	})
}

package nightly

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/scenario"
)

func TestScenariosOfRun(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		s.Key = "billing"
		record := newLedger(time.Now())
		s.Tick = time.Now().UTC().Truncate(day).Add(3 * time.Hour)
		s.Serve(func(ctx context.Context, p *scenario.Pod) error {
			work := billing{record, func(ctx context.Context) error {
				defer s.Returned(p)
				return s.Work(ctx, p, "invoices", 15*time.Second)
			}}
			return Job{Key: s.Key, Schedule: distlock.Daily(3, 0, time.UTC), Timeout: timeout, Work: work}.Run(ctx, p.Cluster)
		})
		s.Within(checkInterval+time.Minute, "the work is done", func() bool { return len(record.marked()) > 0 })
		if got, want := record.marked(), []time.Time{s.Tick}; !slices.EqualFunc(got, want, time.Time.Equal) {
			t.Errorf("got %v recorded as done, want %v", got, want)
		}
	})
}

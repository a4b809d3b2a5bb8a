package simulation_test

import (
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests check that a fault of the pages of jobs costs no more than it must.

// A schema tool drops the table. The leader notices, and has all that it needs to repair the pages.
func TestVirtualAnEmptiedWitnessBlocksNoLaterTakeover(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		store.Delete(fixture.DefaultGroup)
		for i := range jobs.PageCount {
			store.Delete(record.PageName(fixture.DefaultGroup, record.JobPage(i)))
		}
		time.Sleep(3 * time.Minute)
		if _, version, err := store.Load(o.T.Context(), fixture.DefaultGroup); err != nil || version == "" {
			o.Fatalf("the leader has not written its record again: %v", err)
		}
		o.awaitGrants(m)
		o.crashAndRestart(m)
		if _, err := m.Cluster().TryLock(o.Until(2*time.Minute), "free"); err != nil {
			o.Errorf("the takeover needs an operator: %v", err)
		}
	})
}

func TestVirtualGivingUpOnePageOfJobsKeepsTheOthers(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		s.pause(m, s.keys...)
		time.Sleep(jobsStored)
		store.setFault(func(page int, _ bool) error {
			if page == record.JobPage(jobs.PageCount-1) {
				return errors.New("forbidden by the Role")
			}
			return nil
		})
		pausedAfterRestart := func() []string {
			o.restartGracefully(m)
			if _, err := m.Cluster().TryLock(o.Until(time.Minute), "free", distlock.TTL(time.Second)); err != nil {
				o.Succeeds(m.Cluster().Reform(o.Until(world.AMoment)))
			}
			time.Sleep(2 * jobsStored)
			return s.listed(m, isPausedJob)
		}
		for restart := 1; restart <= 2; restart++ {
			if got := pausedAfterRestart(); len(got) < manyJobs*3/4 {
				o.Errorf("a saved job is lost: got %d pauses after restart %d, want those of the other pages", len(got), restart)
			}
		}
	})
}

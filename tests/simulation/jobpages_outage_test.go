package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests check that no operator is asked to give up pages of jobs that are intact.

// outageStore fails every call for a while, beginning with the next read of a page of jobs.
type outageStore struct {
	*pagedStore
	next atomic.Int64 // the length of the outage that hasn't begun yet
	end  atomic.Pointer[time.Time]
}

func (s *outageStore) failure() error {
	if end := s.end.Load(); end != nil && time.Now().Before(*end) {
		return errors.New("connection refused")
	}
	return nil
}

func (s *outageStore) Load(ctx context.Context, name string) ([]byte, string, error) {
	if strings.Contains(name, ".locks-200") {
		if d := s.next.Swap(0); d > 0 {
			s.end.Store(new(time.Now().Add(time.Duration(d))))
		}
	}
	if err := s.failure(); err != nil {
		return nil, "", err
	}
	return s.pagedStore.Load(ctx, name)
}

func (s *outageStore) Swap(ctx context.Context, name, version string, data []byte) (string, bool, error) {
	if err := s.failure(); err != nil {
		return "", false, err
	}
	return s.pagedStore.Swap(ctx, name, version, data)
}

// Reform can't help while the witness is down, and there is nothing to fix afterwards.
func TestVirtualAWitnessOutageAsksForNoReformOfThePagesOfJobs(t *testing.T) {
	for _, outage := range []time.Duration{5 * time.Second, 10 * time.Second, 30 * time.Second} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				store := &outageStore{pagedStore: newPagedStore()}
				o := startPersistent(w, 1, store)
				m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
				s.start(m)()
				s.pause(m, s.keys...)
				time.Sleep(jobsStored)
				m.Crash()
				store.next.Store(int64(outage))
				m.Start()
				o.Within(2*time.Minute, "the outage", func() bool { return store.end.Load() != nil })
				for began := time.Now(); time.Since(began) < outage+5*time.Second; time.Sleep(100 * time.Millisecond) {
					if shown := overview(m); slices.Contains(shown.Gone, diagnose.UnknownHolders) {
						o.Errorf("the page asks for Reform %v after the outage began: %s", time.Since(began), shown.Findings[0].Help)
						_ = m.Node().Dashboard.ConfirmGone(o.Until(time.Second), "anna", shown.Gone)
						break
					}
				}
				if got := s.listed(m, isPausedJob); !slices.Equal(got, s.keys) {
					o.Errorf("a saved job is lost: got %d pauses, want %d", len(got), len(s.keys))
				}
			})
		})
	}
}

func TestVirtualACrashAmidTheFirstPagesOfJobsNeedsNoReform(t *testing.T) {
	for stored := range jobs.PageCount + 2 {
		t.Run(fmt.Sprint(stored), func(t *testing.T) {
			withPages(t, 1, func(o persistent, store *pagedStore) {
				m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
				var writes atomic.Int64
				store.setFault(func(page int, isSwap bool) error {
					if isSwap && page >= record.JobPage(0) && writes.Add(1) > int64(stored) {
						return errors.New("the process is about to crash")
					}
					return nil
				})
				s.start(m)()
				m.Crash()
				store.allow(record.JobPage(jobs.PageCount))
				m.Start()
				_, err := m.Cluster().TryLock(o.Until(2*time.Minute), "free")
				o.Succeeds(err)
			})
		})
	}
}

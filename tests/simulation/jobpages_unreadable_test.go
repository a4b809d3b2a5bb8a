package simulation_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/webtest"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue jobpages_test.go with a new cluster that can't read the pages. It overwrites
// them once it grants locks, so what it hasn't read by then is lost for good.

// withPausedJobs runs f on a cluster that has more paused jobs than its record holds.
func withPausedJobs(t *testing.T, n int, f func(s *jobSet, store *pagedStore)) {
	t.Helper()
	withPages(t, n, func(o persistent, store *pagedStore) {
		s := o.newJobSet(manyJobs, time.Hour)
		s.start(o.all[0])()
		s.pause(o.all[0], s.keys...)
		time.Sleep(jobsStored)
		f(s, store)
	})
}

// wantWaitForPages checks that m's cluster grants no lock, and says what an operator can do.
func (s *jobSet) wantWaitForPages(m *world.Member) {
	s.T.Helper()
	_, err := m.Cluster().TryLock(s.Until(time.Minute), "free")
	if err == nil {
		s.Fatalf("a saved job is lost: the cluster grants locks without its pages of jobs")
	}
	s.WantFailure("TryLock", err, `"distlock.locks-200`, context.DeadlineExceeded)
	s.WantFailure("TryLock", err, "run Reform", context.DeadlineExceeded)
	if probe := webtest.Send(m.Cluster().Handler(), "GET /startupz"); probe.Code != http.StatusOK {
		s.Errorf("/startupz fails with %s, want it to pass while locking is down", probe.Body)
	}
}

// wantAllPausedWithin checks that m's cluster grants locks within limit, and has every pause.
func (s *jobSet) wantAllPausedWithin(limit time.Duration, m *world.Member) {
	s.T.Helper()
	began := time.Now()
	if got := s.listed(m, isPausedJob); !slices.Equal(got, s.keys) {
		s.Errorf("a saved job is lost: got %d pauses, want %d", len(got), len(s.keys))
	}
	s.WantBetween("the first grant", time.Since(began), 0, limit)
}

func TestVirtualABriefFaultOfThePagesLosesNoPauseInATakeover(t *testing.T) {
	withPausedJobs(t, 1, func(s *jobSet, store *pagedStore) {
		faultEnd := sync.OnceValue(func() time.Time { return time.Now().Add(2 * time.Second) })
		store.setFault(func(page int, _ bool) error {
			if page >= record.JobPage(0) && time.Now().Before(faultEnd()) {
				return errors.New("too many requests")
			}
			return nil
		})
		s.wantPausedAfterCrash(s.all[0], s.keys)
	})
}

func TestVirtualANewClusterWaitsForItsPagesOfJobs(t *testing.T) {
	for name, restart := range map[string]func(persistent, *world.Member){
		"crash":    func(o persistent, m *world.Member) { o.crashAndRestart(m) },
		"shutdown": persistent.restartGracefully,
	} {
		t.Run(name, func(t *testing.T) {
			withPausedJobs(t, 1, func(s *jobSet, store *pagedStore) {
				m := s.all[0]
				store.allow(oldRole)
				for range 2 { // the wait outlasts a further restart
					restart(s.persistent, m)
					s.wantWaitForPages(m)
				}
				store.allow(record.JobPage(jobs.PageCount))
				s.wantAllPausedWithin(world.AMoment, m)
			})
		})
	}
}

func TestVirtualTheWaitForPagesOfJobsOutlastsItsLeader(t *testing.T) {
	withPausedJobs(t, 3, func(s *jobSet, store *pagedStore) {
		store.allow(record.JobPage(jobs.PageCount - 2))
		for _, m := range s.all {
			m.Crash()
		}
		s.Start() // fails the test if a Join fails
		s.wantWaitForPages(s.LeaderFirst()[1])
		s.all = s.LeaderFirst()
		s.changeLeader()
		s.wantWaitForPages(s.all[1])
		store.allow(record.JobPage(jobs.PageCount))
		s.wantAllPausedWithin(world.AMoment, s.all[1])
	})
}

func TestVirtualHangingPagesOfJobsAreReportedWithinSeconds(t *testing.T) {
	for name, endWait := range map[string]func(s *jobSet, answer func()){
		"they answer": func(s *jobSet, answer func()) {
			answer()
			s.wantAllPausedWithin(world.AMoment, s.all[0])
		},
		"Reform": func(s *jobSet, _ func()) {
			s.Succeeds(s.all[0].Cluster().Reform(s.Until(world.AMoment)))
			_, err := s.all[0].Cluster().TryLock(s.Until(2*time.Second), "free")
			s.Succeeds(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPausedJobs(t, 1, func(s *jobSet, store *pagedStore) {
				m, answers := s.all[0], make(chan struct{})
				answer := sync.OnceFunc(func() { close(answers) })
				defer answer()
				s.LeaveInTurn(m)
				store.setFault(func(int, bool) error { <-answers; return nil })
				m.Start()
				awaitOverview(m, world.AMoment, `missing-page: .*"distlock.locks-2001".*run Reform`)
				endWait(s, answer)
			})
		})
	}
}

func TestVirtualALostPageOfJobsBlocksTheNextClusterUntilReform(t *testing.T) {
	name := record.PageName(fixture.DefaultGroup, record.JobPage(0))
	for kind, lose := range map[string]func(s *jobSet, store *pagedStore){
		"deleted": func(_ *jobSet, store *pagedStore) { store.Delete(name) },
		"damaged": func(s *jobSet, store *pagedStore) {
			_, version, err := store.Load(s.T.Context(), name)
			s.Succeeds(err)
			_, _, err = store.Swap(s.T.Context(), name, version, record.Page{Jobs: []byte("garbage")}.Encode())
			s.Succeeds(err)
		},
	} {
		t.Run(kind, func(t *testing.T) {
			withPausedJobs(t, 1, func(s *jobSet, store *pagedStore) {
				m := s.all[0]
				m.Crash()
				lose(s, store)
				m.Start()
				s.wantWaitForPages(m)
				shown := awaitOverview(m, time.Second, `missing-page: .*"distlock.locks-2001"`)
				s.Succeeds(m.Node().Dashboard.ConfirmGone(s.Until(world.AMoment), "anna", shown.Gone))
				kept := s.listed(m, isPausedJob)
				if len(kept) < manyJobs*3/4 {
					s.Errorf("a saved job is lost: got %d pauses, want those of the other pages too", len(kept))
				}
				s.WantLogged("1 of 8 pages of jobs can't be read")
				s.WantFailure("a further Reform", m.Cluster().Reform(s.Until(world.AMoment)), "nothing to fix")
				time.Sleep(jobsStored)
				s.wantPausedAfterCrash(m, kept)
			})
		})
	}
}

// The Role has lost the pages' names for good, and the jobs still overflow the record.
func TestVirtualRefusedPagesOfJobsNeedOnlyOneReform(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		paused := s.pause(m, s.keys[manyJobs-1])
		store.allow(oldRole)
		o.restartGracefully(m)
		s.wantWaitForPages(m)
		stop := s.start(m)
		o.Succeeds(m.Cluster().Reform(o.Until(world.AMoment)))
		time.Sleep(2 * jobsStored)
		stop()
		o.WantLogged("8 of 8 pages of jobs can't be read")
		s.wantPromptRestart(m, paused)
	})
}

func TestVirtualPagesOfJobsThatWereNeverWrittenDelayNoStart(t *testing.T) {
	onKubernetes(t, oldRole, func(o persistent, _ *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		s.wantPromptRestart(m, s.pause(m, s.keys[manyJobs-1]))
	})
}

// wantPromptRestart checks that a graceful restart waits for nothing, and keeps the given pauses.
func (s *jobSet) wantPromptRestart(m *world.Member, paused []string) {
	s.T.Helper()
	s.restartGracefully(m)
	if _, err := m.Cluster().TryLock(s.Until(time.Second), "free"); err != nil {
		s.Fatalf("no fault explains that the restart waits: %v", err)
	}
	if got := s.listed(m, isPausedJob); !slices.Equal(got, paused) {
		s.Errorf("got the pauses %.7q, want the record's %.7q", got, paused)
	}
}

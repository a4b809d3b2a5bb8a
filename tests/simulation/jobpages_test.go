package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests cover the pages in which the witness stores the jobs that its record has no room for.

const (
	// manyJobs is about twice as many of a jobSet's jobs as the record holds.
	manyJobs = 30
	// jobsStored is enough time for a heartbeat, a round of pages and another heartbeat.
	jobsStored = 8 * time.Second
	// oldRole is the number of pages in a Role that has none for jobs.
	oldRole = 24
)

// jobSet is a service's cron jobs, which share a daily tick. Their keys are long, so that a few of
// them fill the record.
type jobSet struct {
	persistent
	keys []string // sorted
	tick time.Time
	runs atomic.Int64
}

func (o persistent) newJobSet(n int, tickIn time.Duration) *jobSet {
	s := &jobSet{persistent: o, tick: time.Now().Add(tickIn).Truncate(time.Second)}
	for i := range n {
		s.keys = append(s.keys, fmt.Sprintf("job-%03d-%s", i, strings.Repeat("x", 450)))
	}
	return s
}

// Next implements distlock.Schedule.
func (s *jobSet) Next(after time.Time) time.Time {
	next := s.tick.Add(-48 * time.Hour)
	for !next.After(after) {
		next = next.Add(24 * time.Hour)
	}
	return next
}

// start runs the jobs in m, until the result is called.
func (s *jobSet) start(m *world.Member) (stop func()) {
	ctx, cancel := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	cluster := m.Cluster()
	for _, key := range s.keys {
		running.Go(func() {
			_ = cluster.RunCron(ctx, key, s, func(context.Context, time.Time) error { s.runs.Add(1); return nil })
		})
	}
	time.Sleep(jobsStored)
	return func() { cancel(); running.Wait() }
}

// listed returns the keys of the jobs that match, once m's cluster grants locks.
func (s *jobSet) listed(m *world.Member, matches func(distlock.JobInfo) bool) (keys []string) {
	s.T.Helper()
	s.awaitGrants(m)
	all, err := m.Cluster().Jobs(s.Until(time.Minute))
	s.Succeeds(err)
	for _, j := range all {
		if matches(j) {
			keys = append(keys, j.Key)
		}
	}
	return keys
}

func isPausedJob(j distlock.JobInfo) bool   { return j.Paused }
func isUnstoredJob(j distlock.JobInfo) bool { return j.Unstored }

// pause pauses the jobs in turn, and returns those whose pause was confirmed.
func (s *jobSet) pause(m *world.Member, keys ...string) (confirmed []string) {
	s.T.Helper()
	for _, key := range keys {
		if err := m.Cluster().PauseJob(s.Until(time.Minute), key); err == nil {
			confirmed = append(confirmed, key)
		} else {
			s.WantFailure("PauseJob", err, `"distlock.locks-2001"`, distlock.ErrLimit)
		}
	}
	return confirmed
}

// wantPausedAfterCrash restarts m, and checks that exactly the given jobs are paused.
func (s *jobSet) wantPausedAfterCrash(m *world.Member, want []string) {
	s.T.Helper()
	s.crashAndRestart(m)
	if got := s.listed(m, isPausedJob); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		s.Errorf("a saved job is lost: got the pauses %.7q, want %.7q", got, want)
	}
}

// failWrites makes the store refuse to write any page.
func (s *pagedStore) failWrites() {
	s.setFault(func(_ int, isSwap bool) error {
		if isSwap {
			return errors.New("the pages are read-only")
		}
		return nil
	})
}

func TestVirtualJobsInPagesCatchUpAfterAShutdown(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, 2*jobsStored)
		s.start(m)()
		if got := s.listed(m, isUnstoredJob); len(got) > 0 {
			o.Errorf("got the unstored jobs %.7q, want none", got)
		}
		store.Delete(record.PageName(fixture.DefaultGroup, record.JobPage(0)))
		o.LeaveInTurn(m)
		time.Sleep(2 * jobsStored)
		m.Start()
		s.start(m)()
		if got := s.runs.Load(); got != manyJobs {
			o.Errorf("a saved job is lost: got %d runs, want %d", got, manyJobs)
		}
	})
}

// The pages still say that the tick is due, while the record is that of a clean shutdown.
func TestVirtualAnOldPageOfJobsRepeatsNoTick(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, jobsStored+2*time.Second)
		stop := s.start(m)
		store.failWrites()
		time.Sleep(3 * time.Second)
		stop()
		if got := s.runs.Load(); got != manyJobs {
			o.Fatalf("got %d runs while the pages fail, want %d", got, manyJobs)
		}
		o.restartGracefully(m)
		s.start(m)()
		if got := s.runs.Load(); got != manyJobs {
			o.Errorf("a tick ran twice: got %d runs, want %d", got, manyJobs)
		}
	})
}

func TestVirtualAJobCommandWaitsForItsPage(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		store.setFault(func(int, bool) error { time.Sleep(time.Second / 2); return nil })
		if got := s.pause(m, s.keys...); len(got) != manyJobs {
			o.Errorf("got %d confirmed pauses, want %d", len(got), manyJobs)
		}
		s.wantPausedAfterCrash(m, s.keys)
		o.Succeeds(m.Cluster().ResumeJob(o.Until(time.Minute), s.keys[0]))
		s.wantPausedAfterCrash(m, s.keys[1:])
	})
}

func TestVirtualRefusedPagesOfJobsEvictNoConfirmedPause(t *testing.T) {
	onKubernetes(t, oldRole, func(o persistent, _ *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		slices.Reverse(s.keys) // against the order of the keys
		confirmed := s.pause(m, s.keys[:20]...)
		if len(confirmed) < 14 {
			o.Fatalf("got %d confirmed pauses, want as many as the record holds", len(confirmed))
		}
		s.pause(m, confirmed[0]) // a repeat keeps its place
		s.wantPausedAfterCrash(m, confirmed)
		if len(confirmed) == 20 {
			o.Errorf("got 20 confirmed pauses, want ErrLimit for those beyond the record")
		}
	})
}

func TestVirtualJobsThatDoNotFitAreReported(t *testing.T) {
	onKubernetes(t, oldRole, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		defer s.start(m)()
		unstored := s.listed(m, isUnstoredJob)
		if len(unstored) == 0 || len(unstored) == manyJobs {
			o.Fatalf("got %d unstored jobs, want those beyond the record", len(unstored))
		}
		o.wantFinding(m, "jobs-omitted", diagnose.Warn)
		o.WantLogged("job state not stored")
		// The record makes room for a command, so the old Role fails none of these.
		o.Succeeds(m.Cluster().TriggerJob(o.Until(time.Minute), unstored[0]))
		o.Succeeds(m.Cluster().PauseJob(o.Until(time.Minute), unstored[0]))
		o.Succeeds(m.Cluster().ResumeJob(o.Until(time.Minute), unstored[0]))

		store.allow(record.JobPage(jobs.PageCount))
		time.Sleep(time.Minute + jobsStored)
		if got := s.listed(m, isUnstoredJob); len(got) > 0 {
			o.Errorf("got %d unstored jobs with the new Role, want none", len(got))
		}
	})
}

// The next cluster would find the pause in the page.
func TestVirtualAResumeFailsIfItsPageKeepsThePause(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		last := s.keys[manyJobs-1]
		s.pause(m, last)
		time.Sleep(jobsStored)
		store.failWrites()
		if err := m.Cluster().ResumeJob(o.Until(time.Minute), last); !errors.Is(err, distlock.ErrLimit) {
			o.Errorf("a saved job is lost: ResumeJob() = %v, want ErrLimit", err)
		}
	})
}

// A trigger only keeps its job in the record until the run starts. The page then decides again.
func TestVirtualATriggerConfirmsNoResume(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		cluster, key := m.Cluster(), s.keys[manyJobs-1]+"-busy"
		ctx, cancel := context.WithCancel(o.T.Context())
		defer cancel()
		runsEnd := make(chan struct{})
		go cluster.RunCron(ctx, key, s, func(context.Context, time.Time) error { <-runsEnd; return nil })
		o.Succeeds(cluster.TriggerJob(o.Until(time.Minute), key)) // this run delays the next trigger's
		s.pause(m, key)
		time.Sleep(jobsStored)

		store.failWrites()
		// Both commands take effect, even if they aren't stored. The repeated resume then finds the
		// trigger, as one does that a concurrent trigger overtakes.
		_ = cluster.ResumeJob(o.Until(time.Minute), key)
		_ = cluster.TriggerJob(o.Until(time.Minute), key)
		err := cluster.ResumeJob(o.Until(time.Minute), key)
		close(runsEnd)
		if err != nil {
			o.WantFailure("ResumeJob", err, "the pages are read-only", distlock.ErrLimit)
			return
		}
		time.Sleep(jobsStored)
		cancel()
		s.wantPausedAfterCrash(m, nil)
	})
}

// The pages keep the pauses from when they were last needed.
func TestVirtualAbandonedPagesOfJobsPauseNothing(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		ctx, cancel := context.WithCancel(o.T.Context())
		defer cancel()
		cluster := m.Cluster()
		for _, key := range s.keys { // a singleton only takes room while it is paused
			go cluster.RunSingleton(ctx, key, func(ctx context.Context) error { <-ctx.Done(); return nil })
		}
		s.pause(m, s.keys...)
		for _, key := range s.keys {
			o.Succeeds(cluster.ResumeJob(o.Until(time.Minute), key))
		}
		cancel()
		store.failWrites()
		for i := range s.keys {
			s.keys[i] += "-daily"
		}
		s.start(m)()
		s.wantPausedAfterCrash(m, nil)
	})
}

// A deposed leader's calls for pages arrive after the next leader has confirmed the pauses.
func TestVirtualADeposedLeaderOverwritesNoPageOfJobs(t *testing.T) {
	world.OnlyInLongTier(t)
	withPages(t, 3, func(o persistent, store *pagedStore) {
		s := o.newJobSet(manyJobs, jobsStored+2*time.Second)
		stop := s.start(o.all[1])
		arrive := make(chan struct{})
		store.setFault(func(int, bool) error { <-arrive; return nil })
		time.Sleep(5 * time.Second)
		stop()
		store.allow(record.JobPage(jobs.PageCount))
		o.Net.Isolate(o.all[0].IP)
		s.pause(o.all[1], s.keys...)
		close(arrive)
		time.Sleep(world.AMoment)
		o.all[0].Crash()
		o.crashAndRestart(o.all[1:]...)
		if got := s.listed(o.all[1], isPausedJob); len(got) != manyJobs {
			o.Errorf("a saved job is lost: got %d pauses, want %d", len(got), manyJobs)
		}
	})
}

func TestVirtualPagesOfJobsAreRarelyWritten(t *testing.T) {
	for n, want := range map[int]int64{10: 0, manyJobs: 1} {
		t.Run(fmt.Sprint(n, " jobs"), func(t *testing.T) {
			withPages(t, 1, func(o persistent, store *pagedStore) {
				o.newJobSet(n, time.Hour).start(o.all[0])()
				time.Sleep(jobsStored)
				before := store.writes.Load()
				time.Sleep(time.Minute)
				if got := store.writes.Load() - before; got != want {
					o.Errorf("got %d writes of pages in an idle minute, want %d", got, want)
				}
				if got := store.loads.Load(); want == 0 && got > 0 {
					o.Errorf("got %d reads of pages, want none", got)
				}
			})
		})
	}
}

// recordOutage is a store whose record can fail while its pages remain reachable.
type recordOutage struct {
	*pagedStore
	isDown atomic.Bool
}

func (s *recordOutage) Swap(ctx context.Context, name, version string, data []byte) (next string, swapped bool, _ error) {
	if s.isDown.Load() && name == fixture.DefaultGroup {
		return "", false, errors.New("too many connections")
	}
	return s.pagedStore.Swap(ctx, name, version, data)
}

func TestVirtualPagesOfJobsWaitWhileHeartbeatsFail(t *testing.T) {
	store := &recordOutage{pagedStore: newPagedStore()}
	withPersistent(t, 1, store, func(o persistent) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		store.failWrites()
		s.pause(m, s.keys[0]) // the record holds it, and its page remains to be written
		store.isDown.Store(true)
		o.Within(5*time.Second, "a failed heartbeat", func() bool { return m.Node().Witness.Failure() != nil })
		time.Sleep(2 * witnessCall)
		before := store.loads.Load() + store.writes.Load()
		time.Sleep(3 * time.Second)
		if got := store.loads.Load() + store.writes.Load() - before; got > 0 {
			o.Errorf("got %d calls for pages while the heartbeats fail, want none", got)
		}
	})
}

func TestVirtualJobsShareThePaceOfKubernetesWithLocks(t *testing.T) {
	world.OnlyInLongTier(t)
	onKubernetes(t, record.JobPage(jobs.PageCount), func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		s.pause(m, s.keys[:20]...) // fills the record
		load, rest := o.newChurn(m, 2400), s.keys[20:]
		o.wantWithinEtcdsShare(store, func() {
			var commands sync.WaitGroup
			defer commands.Wait()
			commands.Go(func() {
				time.Sleep(3 * time.Second)
				if err := m.Cluster().PauseJob(o.Until(4*time.Second), rest[0]); err != nil {
					o.Errorf("PauseJob() = %v while the writes are paced, want nil", err)
				}
				rest = rest[1:]
			})
			load.run(100, 8*time.Second)
		})
	})
}

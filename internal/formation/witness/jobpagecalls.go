package witness

import (
	"cmp"
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/lockpages"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
)

// This file reads the pages of jobs, for a new cluster's restore and before each write.

// loadPages returns the pages of jobs that the record refers to, or nil if there are none to
// restore. A page that the store has lost or refuses is nil, because locks must not wait for job
// state. loadPages only fails while the witness is down.
func (j *jobFeed) loadPages(ctx context.Context, term *leader.Term) (pages [][]byte, err error) {
	if !j.state.LastSeen().JobPages.AreUsed() || j.heartbeats.isAboutToGrant(term.Leadership()) {
		return nil, nil
	}
	pages = make([][]byte, jobs.PageCount)
	_, err = j.probe(ctx, term, func() error {
		return j.eachPage(jobs.PageCount, func(i int) (err error) {
			if pages[i] == nil {
				pages[i], _, err = j.load(ctx, i)
			}
			return err
		})
	})
	return pages, err
}

// withPages returns r with the jobs in the given pages added to its own.
func (j *jobFeed) withPages(r record.Record, pages [][]byte) record.Record {
	if pages == nil {
		return r
	}
	saved := &r.Jobs
	if r.Jobs == nil {
		saved = &r.RecentJobs
	}
	merged, missing := jobs.Merge(*saved, pages, r.JobPages.Digests)
	*saved = merged
	if missing > 0 && r.OmittedJobs > 0 {
		j.cfg.Logger.Warn("job state lost: some paused jobs start again, and some cron jobs won't catch up on missed ticks; "+
			"pause those jobs again, and trigger those that were due during the downtime",
			"reason", fmt.Sprintf("%d of %d pages of jobs can't be read from the witness", missing, len(pages)))
	}
	return r
}

// load returns the jobs in the page with the given index, and its version. It makes no call while
// the heartbeats are failing, because they need the store's connections more.
func (j *jobFeed) load(ctx context.Context, i int) (content []byte, version string, _ error) {
	if err := j.state.Failure(); err != nil {
		return nil, "", err
	}
	page, version, err := j.client.load(ctx, record.JobPage(i))
	return page.Jobs, version, err
}

// probe is lockpages.Probe with a backoff, so that a brief fault doesn't count as a refusal.
func (j *jobFeed) probe(ctx context.Context, term *leader.Term, call func() error) (refusal, failure error) {
	return lockpages.Probe(ctx, call, func(ctx context.Context) error {
		if err := base.Sleep(ctx, jobPageBackoff, nil); err != nil {
			return err
		}
		return j.heartbeats.await(ctx, term, j.heartbeats.requested)
	})
}

// eachPage calls f with the index of each page, on the given number of goroutines. Each goroutine
// stops at its first error, and eachPage returns one of those.
func (j *jobFeed) eachPage(goroutines int, f func(i int) error) error {
	errs := make([]error, goroutines)
	var wg base.WaitGroup
	for g := range goroutines {
		j.cfg.Spawner.GoIn(&wg, func() { // exits when its calls time out
			for i := g; i < jobs.PageCount && errs[g] == nil; i += goroutines {
				errs[g] = f(i)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

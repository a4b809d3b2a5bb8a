package witness

import (
	"cmp"
	"context"
	"slices"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/lockpages"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
)

// This file makes the calls for the pages of jobs, for a new cluster's restore and for the writer.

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

// pagesWhere returns the indexes of the pages that match.
func pagesWhere(matches func(i int) bool) (indexes []int) {
	for i := range jobs.PageCount {
		if matches(i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// eachPage calls f with each index, on the given number of goroutines. It repeats the calls that
// fail for as long as others succeed, because a full database may only serve one at a time. It
// returns the indexes that are left, and one of their errors.
func (j *jobFeed) eachPage(indexes []int, goroutines int, f func(i int) error) (left []int, err error) {
	for {
		left, err = j.tryPages(indexes, goroutines, f)
		if err == nil || len(left) == len(indexes) {
			return left, err
		}
		indexes = left
	}
}

// tryPages is one pass of eachPage. Each goroutine stops at its first error.
func (j *jobFeed) tryPages(indexes []int, goroutines int, f func(i int) error) (left []int, _ error) {
	var isDone [jobs.PageCount]bool
	errs := make([]error, min(goroutines, len(indexes)))
	var wg base.WaitGroup
	for g := range errs {
		j.cfg.Spawner.GoIn(&wg, func() { // exits when its calls time out
			for n := g; n < len(indexes) && errs[g] == nil; n += goroutines {
				errs[g] = f(indexes[n])
				isDone[indexes[n]] = errs[g] == nil
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(slices.Clone(indexes), func(i int) bool { return isDone[i] }), cmp.Or(errs...)
}

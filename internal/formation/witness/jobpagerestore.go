package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/lockpages"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
)

// This file reads the earlier cluster's pages of jobs, for a new cluster's restore.
//
// Invariant: a new cluster grants nothing until it has every page that the record refers to, or an
// operator gives the others up. A job starts with the first grant, even if its pause is in one of
// those pages, and the leader then overwrites them.
//
// The record only refers to pages that have all been written, so a store that has always refused
// them causes no wait.

const (
	// reportJobPagesAfter is how long the pages may take before we turn to an operator.
	reportJobPagesAfter = 3 * time.Second
	// maxJobPageBackoff limits the backoff between the attempts, and so the delay after a fix.
	maxJobPageBackoff = 2 * time.Second
)

// A jobPageRestore is one term's attempt to read the pages. It is safe for concurrent use.
type jobPageRestore struct {
	done <-chan struct{} // closed when the pages are read or given up, or the term is over
	end  context.CancelFunc

	mu       sync.Mutex // guards the fields below
	pages    [][]byte   // nil for a page that hasn't been read
	failures []error    // why each page hasn't been read, or nil
	// since is when the reads began, or when the witness was last seen to be down.
	since time.Time
}

// awaitPages returns the pages of jobs that the record refers to, with nil for those that an
// operator has given up. It blocks only briefly. The reads go on in the background until ctx is
// done, so ctx must last as long as term.
func (j *jobFeed) awaitPages(ctx context.Context, term *leader.Term) ([][]byte, lockpages.Wait) {
	reader := j.readerOf(term)
	r := reader.restore.Load()
	if r == nil {
		referred := j.state.LastSeen().JobPages
		if !referred.AreUsed() {
			return nil, lockpages.Wait{}
		}
		r = j.beginRestore(ctx, term, pagesWhere(referred.Includes))
		reader.restore.Store(r)
	}
	if err := base.Sleep(ctx, base.RefreshInterval, r.done); err != nil {
		return nil, lockpages.Wait{Reason: err}
	}
	if r.isDone() {
		return r.result(), lockpages.Wait{}
	}
	if err := j.unknownJobs(term); err != nil {
		return nil, lockpages.Wait{Reason: err, IsBlocked: true}
	}
	if err := j.state.Failure(); err != nil {
		return nil, lockpages.Wait{Reason: fmt.Errorf("the previous cluster's jobs must be restored first: %w", err), IsBlocked: true}
	}
	return nil, lockpages.Wait{Reason: errors.New("the previous cluster's jobs are being restored; no action is needed")}
}

// beginRestore starts to read the pages with the given indexes.
func (j *jobFeed) beginRestore(ctx context.Context, term *leader.Term, unread []int) *jobPageRestore {
	ctx, end := context.WithCancel(ctx)
	r := &jobPageRestore{
		done: ctx.Done(), end: end, pages: make([][]byte, jobs.PageCount), failures: make([]error, jobs.PageCount), since: time.Now(),
	}
	for _, i := range unread {
		r.failures[i] = fmt.Errorf("the witness has not returned %q yet", j.pageName(i))
	}
	read := func(i int) error {
		page, err := j.loadIntact(ctx, i)
		r.note(i, page, err)
		return err
	}
	term.Go(func() { // exits when ctx is done
		defer end()
		for backoff := jobPageBackoff; ; backoff = min(2*backoff, maxJobPageBackoff) {
			unread, _ = j.eachPage(unread, jobs.PageCount, read) // r has the errors
			if len(unread) == 0 || base.Sleep(ctx, backoff, nil) != nil {
				return
			}
		}
	})
	return r
}

// loadIntact returns the jobs in the page with the given index. It fails if the page has none.
func (j *jobFeed) loadIntact(ctx context.Context, i int) ([]byte, error) {
	page, _, err := j.load(ctx, i)
	if err != nil {
		return nil, err
	}
	if !jobs.IsIntact(page) {
		return nil, fmt.Errorf("the witness has lost the page %q", j.pageName(i))
	}
	return page, nil
}

func (j *jobFeed) pageName(i int) string { return record.PageName(j.cfg.Group, record.JobPage(i)) }

// unknownJobs returns an error that says which pages of jobs term is waiting for, or nil. It is nil
// during a witness outage, because giving the pages up wouldn't end that wait.
func (j *jobFeed) unknownJobs(term *leader.Term) error {
	r := j.readerOf(term).restore.Load()
	if r == nil || r.isDone() || r.triedFor(j.isWitnessDown()) < reportJobPagesAfter {
		return nil
	}
	failure := r.failure()
	if failure == nil {
		return nil
	}
	return fmt.Errorf("the previous cluster's pages of jobs can't be read, so paused jobs could start; "+
		"let every process read %q to %q, or run Reform to go on without their jobs' pauses and history (%w)",
		j.pageName(0), j.pageName(jobs.PageCount-1), failure)
}

func (j *jobFeed) isWitnessDown() bool { return j.state.Failure() != nil }

// giveUpPages ends the wait that unknownJobs reports, and reports whether there was one.
func (j *jobFeed) giveUpPages(term *leader.Term) (hadWait bool) {
	if j.unknownJobs(term) == nil {
		return false
	}
	reader := j.readerOf(term)
	r := reader.restore.Load()
	reader.pages.giveUp(r.unread())
	r.end()
	return true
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

func (r *jobPageRestore) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// note stores the outcome of reading the page with the given index.
func (r *jobPageRestore) note(i int, page []byte, failure error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pages[i], r.failures[i] = page, failure
}

// triedFor returns how long the reads have had a working witness. An outage begins that time again,
// because the errors that it leaves behind say nothing about the pages.
func (r *jobPageRestore) triedFor(isWitnessDown bool) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isWitnessDown {
		r.since = time.Now()
	}
	return time.Since(r.since)
}

// unread returns the indexes of the pages that are still to be read.
func (r *jobPageRestore) unread() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return pagesWhere(func(i int) bool { return r.failures[i] != nil })
}

// failure returns why the first of the unread pages hasn't been read, or nil if all are.
func (r *jobPageRestore) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.failures...)
}

func (r *jobPageRestore) result() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.pages)
}

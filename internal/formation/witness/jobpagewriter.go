package witness

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/lockpages"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/wire"
)

// The rules for two leaders are those of package lockpages. A term writes every page itself, and
// only over a version that it has read before a barrier. A deposed leader's late write then fails,
// or is overwritten before any command relies on the page.

const (
	// maxJobPageCalls limits the concurrent calls, because each needs a database connection. Only a
	// clean shutdown and a restore, which have no time to lose, use all pages at once.
	maxJobPageCalls = 2
	// minJobRoundInterval limits the writes for jobs that run very often. Commands don't wait for it.
	minJobRoundInterval = 2 * time.Second
	// rewriteJobPageEvery is how often one unchanged page is written again, in case it was deleted.
	rewriteJobPageEvery = time.Minute
	// jobPageBackoff is the pause after a call has failed.
	jobPageBackoff = 250 * time.Millisecond
)

// This only compiles if a page of jobs fits in a record.
const _ = uint(record.PageRoom - jobs.MaxPage)

// jobPageWriter stores the offers in a term's jobPages. Only run uses it.
type jobPageWriter struct {
	*jobFeed
	pages *jobPages

	written     [jobs.PageCount][]byte // what this term has stored in each page, or nil
	rewrites    int                    // how many pages have had their turn to be written again
	rewrittenAt time.Time
	lostWriteAt time.Time // the latest loss after which all pages were due again
	wasEnding   bool
	hasWarned   bool // some jobs are not stored, and the log says so
}

// run writes the pages until ctx is done.
func (w *jobPageWriter) run(ctx context.Context) {
	for pause := minJobRoundInterval; ; {
		select {
		case <-w.pages.changed:
		case <-ctx.Done():
			return
		}
		round, err := w.runRound(ctx)
		for err != nil { // the heartbeats have the same trouble, and report it
			if base.Sleep(ctx, jobPageBackoff, nil) != nil {
				return
			}
			round, err = w.runRound(ctx)
		}
		if w.pages.finish(round) {
			base.Wake(w.heartbeats.requested)
		}
		w.warnOfUnstored(round)
		if round.refusal == nil {
			pause = minJobRoundInterval
		} else {
			pause = min(2*pause, recheckPagesAfter)
		}
		_ = base.Sleep(ctx, pause, w.pages.urgent)
	}
}

// runRound stores the latest offer. It returns an error if the witness is down.
func (w *jobPageWriter) runRound(ctx context.Context) (round jobRound, err error) {
	round.refusal, err = w.probe(ctx, w.pages.term, func() error {
		offer, isEnding := w.pages.next()
		round.jobOffer = offer
		if offer.Pages == nil {
			return nil
		}
		w.scheduleRewrites(isEnding)
		calls := maxJobPageCalls
		if isEnding {
			calls = jobs.PageCount
		}
		changed := pagesWhere(func(i int) bool { return !bytes.Equal(w.written[i], offer.Pages[i]) })
		_, err := w.eachPage(changed, calls, func(i int) error { return w.write(ctx, i, offer.Pages[i]) })
		return err
	})
	return round, err
}

// scheduleRewrites has the pages take turns to be written again. A clean shutdown writes them all.
// So does the loss of the record, because the pages are probably gone too.
func (w *jobPageWriter) scheduleRewrites(isEnding bool) {
	lostWriteAt := w.state.LostWriteAt()
	switch {
	case isEnding && !w.wasEnding, lostWriteAt.After(w.lostWriteAt):
		clear(w.written[:])
	case time.Since(w.rewrittenAt) >= rewriteJobPageEvery:
		w.written[w.rewrites%jobs.PageCount] = nil
		w.rewrites++
		w.rewrittenAt = time.Now()
	}
	w.wasEnding, w.lostWriteAt = isEnding, lostWriteAt
}

// write stores the page with the given index. It may run concurrently for different pages.
func (w *jobPageWriter) write(ctx context.Context, i int, content []byte) error {
	w.written[i] = nil
	_, version, err := w.load(ctx, i)
	if err != nil {
		return err
	}
	if err := w.pages.term.Barrier(ctx); err != nil {
		return err
	}
	if err := cmp.Or(w.awaitPace(ctx), w.state.Failure()); err != nil {
		return err
	}
	if !w.lease.covers(w.pages.term) {
		return lockpages.ErrNoLease
	}
	// A store may keep the version if the content is the same, which would admit a late write.
	page := record.Page{Series: wire.NewUUID(), Jobs: content}
	next, err := w.client.swap(ctx, record.JobPage(i), version, page)
	if err != nil {
		return err
	}
	if next == "" {
		return fmt.Errorf("another process is writing %q", w.pageName(i))
	}
	w.written[i] = content
	return nil
}

// awaitPace blocks until the store's pace allows a write. A clean shutdown has no time to wait.
func (w *jobPageWriter) awaitPace(ctx context.Context) error {
	for {
		if _, isEnding := w.pages.next(); isEnding {
			return nil
		}
		delay := w.client.pacer.delay()
		if delay == 0 {
			return nil
		}
		if err := base.Sleep(ctx, delay, nil); err != nil {
			return err
		}
	}
}

// warnOfUnstored logs the jobs that the witness lacks after round, unless it already lacked some.
func (w *jobPageWriter) warnOfUnstored(round jobRound) {
	unstored := round.unstored(round.Summary)
	if len(unstored) > 0 && !w.hasWarned {
		w.cfg.Logger.Warn("job state not stored: these jobs run normally, but would lose their pauses and history in a new cluster",
			"key", unstored.Loss().Keys(), "reason", round.cure(w.cfg.Group))
	}
	w.hasWarned = len(unstored) > 0
}

package witness

import (
	"context"
	"fmt"
	"sync"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
)

// If the record can't hold all jobs, the leader also writes them to pages (see jobs/overflow.go).
// It does so in rounds, in the background, so neither a heartbeat nor a tick waits for a page. Each
// heartbeat offers its job state, and each round stores the latest offer.
//
// This file tracks the offers and their outcome. jobpagewriter.go runs the rounds.

// jobPages is what one term knows about its pages of jobs. It is safe for concurrent use.
type jobPages struct {
	term *leader.Term

	// Both channels have a buffer of one.
	changed chan struct{} // asks for another round
	urgent  chan struct{} // ends the pause before that round

	mu       sync.Mutex    // guards the fields below
	progress chan struct{} // closed and replaced after each round
	offers   uint64        // the number of offers so far
	wanted   jobOffer      // what the next round stores
	last     jobRound      // the latest round that has finished
	// unusedAt is the latest offer that needed no pages, and storedAt the latest whose pages have all
	// been written.
	unusedAt, storedAt uint64
	isEnding           bool  // wanted is the state for a clean shutdown
	givenUp            []int // the earlier cluster's pages that an operator has given up
}

// jobOffer is a numbered state of the jobs. A later offer has a later state.
type jobOffer struct {
	jobs.Summary
	number uint64
}

// jobRound is the outcome of storing an offer's pages.
type jobRound struct {
	jobOffer
	refusal error // why the store has refused a page, or nil
}

// unstored returns the jobs of s that the witness lacks, if the store treats its pages as in r.
func (r jobRound) unstored(s jobs.Summary) jobs.Selection {
	if r.refusal != nil {
		return s.BeyondRecord
	}
	return s.BeyondPages
}

// cure says why r has left jobs out, and what an operator can do.
func (r jobRound) cure(group string) string {
	if r.refusal == nil {
		return "the witness's pages for jobs are full; use fewer jobs or shorter keys, or set a DataDir"
	}
	return fmt.Sprintf("the witness refuses the pages for jobs; let every process read and write %q to %q, or set a DataDir (%v)",
		record.PageName(group, record.JobPage(0)), record.PageName(group, record.JobPage(jobs.PageCount-1)), r.refusal)
}

func newJobPages(term *leader.Term) *jobPages {
	return &jobPages{term: term, urgent: make(chan struct{}, 1), changed: make(chan struct{}, 1), progress: make(chan struct{})}
}

// offer has the pages of s written, and returns s for a heartbeat. It doesn't block.
func (p *jobPages) offer(s jobs.Summary) (_ record.Jobs, number uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offers++
	if s.Pages == nil {
		p.unusedAt = p.offers
	}
	if !p.isEnding {
		p.wantLocked(s)
	}
	return p.describeLocked(s), p.offers
}

func (p *jobPages) wantLocked(s jobs.Summary) {
	p.wanted = jobOffer{Summary: s, number: p.offers}
	if s.Pages != nil || p.last.number > 0 { // most clusters never need a round
		base.Wake(p.changed)
	}
}

func (p *jobPages) describeLocked(s jobs.Summary) record.Jobs {
	state := record.Jobs{HasState: s.HasState, Data: s.Data, Omitted: len(s.BeyondRecord)}
	if s.Pages != nil {
		state.Pages = record.JobPages{Digests: jobs.Digests(s.Pages), Omitted: len(p.last.unstored(s))}
		state.ArePagesStored = p.storedAt > p.unusedAt
		state.GivenUpPages = p.givenUp
	}
	return state
}

// giveUp notes that an operator has ended the wait for some of the earlier cluster's pages.
func (p *jobPages) giveUp(indexes []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.givenUp = indexes
}

// unstored returns the jobs that the witness has no room for.
func (p *jobPages) unstored() jobs.Selection {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last.unstored(p.wanted.Summary)
}

// next returns what a round must store, and whether it is for a clean shutdown.
func (p *jobPages) next() (_ jobOffer, isEnding bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wanted, p.isEnding
}

// finish notes the outcome of a round. It reports whether the record may now begin to refer to the
// pages.
func (p *jobPages) finish(r jobRound) (isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Pages != nil && r.refusal == nil {
		isFirst = p.storedAt <= p.unusedAt
		p.storedAt = r.number
	}
	p.last = r
	close(p.progress)
	p.progress = make(chan struct{})
	return isFirst
}

// await blocks until a round has finished for the offer with the given number, or for a later one.
// It also returns the number of the first offer that knows of that round.
func (p *jobPages) await(ctx context.Context, number uint64) (_ jobRound, nextOffer uint64, _ error) {
	for isFirst := true; ; isFirst = false {
		p.mu.Lock()
		last, offers, progress := p.last, p.offers, p.progress
		p.mu.Unlock()
		if last.number >= number {
			return last, offers + 1, nil
		}
		if isFirst {
			base.Wake(p.urgent)
		}
		select {
		case <-progress:
		case <-p.term.Done():
			return jobRound{}, 0, leader.ErrNotLeader
		case <-ctx.Done():
			return jobRound{}, 0, ctx.Err()
		}
	}
}

// beginEnd starts to store s, the state for a clean shutdown, and returns the offer to wait for,
// or 0. The heartbeats' offers are then ignored until cancelEnd, because their pages have other
// digests.
func (p *jobPages) beginEnd(s jobs.Summary) (number uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Pages == nil {
		return 0
	}
	p.offers++
	p.isEnding = true
	p.wantLocked(s)
	base.Wake(p.urgent)
	if p.last.refusal != nil { // the round would only delay the shutdown
		return 0
	}
	return p.offers
}

// cancelEnd undoes beginEnd.
func (p *jobPages) cancelEnd() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isEnding = false
}

// describeEnd returns s for the record of a clean shutdown, and the jobs that the witness lacks.
func (p *jobPages) describeEnd(s jobs.Summary) (record.Jobs, jobs.Selection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.describeLocked(s), p.last.unstored(s)
}

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"
)

// job is a run in a batch.
type job struct {
	run
	twice bool // the second run prints its log, and must have the same fingerprint
}

// batch runs jobs on several cores, and sums up their results.
type batch struct {
	*binaries
	batchSettings

	mu         sync.Mutex // guards the fields below
	out        io.Writer
	seeds      int
	repeated   int // seeds that have given the same run twice
	simulated  time.Duration
	processor  time.Duration
	allowances allowances
	reports    []string // one for each failed job
	err        error    // the error that has ended the batch early
}

// progressEvery is the time between two lines with the totals so far.
const progressEvery = time.Minute

func (b *batch) run(ctx context.Context, jobs iter.Seq[job]) error {
	began, reported := time.Now(), time.Now()
	slots := make(chan struct{}, b.parallel)
	var running sync.WaitGroup
	for j := range jobs {
		slots <- struct{}{}
		timeIsUp := b.limit > 0 && time.Since(began) >= b.limit
		if timeIsUp || b.hasEnded() {
			break
		}
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			b.printTotals(began)
		}
		running.Go(func() {
			b.carryOut(ctx, j)
			<-slots
		})
	}
	running.Wait()
	b.allowances.report(b.out)
	if len(b.reports) > 0 {
		fmt.Fprintf(b.out, "\nAll failures:\n%s", strings.Join(b.reports, ""))
	}
	b.printTotals(began)
	if len(b.reports) > 0 {
		return errors.Join(b.err, fmt.Errorf("%d of %d seeds have failed", len(b.reports), b.seeds))
	}
	return b.err
}

func (b *batch) hasEnded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.err != nil || b.failFast && len(b.reports) > 0
}

func (b *batch) printTotals(began time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	repeated := ""
	if b.repeated > 0 {
		repeated = fmt.Sprintf(", %d replayed exactly", b.repeated)
	}
	fmt.Fprintf(b.out, "%d seeds, %.2f simulated hours, %d failed%s; took %s, and %s of processor time\n",
		b.seeds, b.simulated.Hours(), len(b.reports), repeated, time.Since(began).Round(time.Second), b.processor.Round(time.Second))
}

func (b *batch) carryOut(ctx context.Context, j job) {
	outcome, err := b.play(ctx, j.run, "")
	var again *result
	if err == nil && j.twice {
		again = new(result)
		*again, err = b.play(ctx, j.run, "debug")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		err = b.recordLocked(j.run, outcome, again)
	}
	if b.err == nil {
		b.err = err
	}
}

// recordLocked counts a run, and reports its failure. again is nil if the run was not repeated.
func (b *batch) recordLocked(r run, outcome result, again *result) error {
	b.seeds++
	b.allowances.add(r.seed, outcome)
	b.processor += outcome.processor
	if outcome.end != nil {
		b.simulated += outcome.end.Simulated
	}
	if b.verbose {
		fmt.Fprintf(b.out, "%6.3fs %s, seed %d: %s\n", outcome.processor.Seconds(), r.name, r.seed, outcome.summary())
	}
	if again != nil {
		b.processor += again.processor
		if outcome.summary() != again.summary() {
			difference := fmt.Sprintf("does not replay: first %s; then %s", outcome.summary(), again.summary())
			outcome.output += "\nThe second run, with -log debug:\n" + again.output
			return b.failLocked(r, outcome, difference)
		}
		if outcome.end != nil { // a crash leaves no fingerprint to compare
			b.repeated++
		}
	}
	if outcome.failed {
		return b.failLocked(r, outcome, outcome.headline())
	}
	return nil
}

// summary is equal for two results of the same run.
func (r result) summary() string {
	switch {
	case r.end == nil:
		return fmt.Sprintf("crashed after %d faults", len(r.faults))
	case r.failed:
		return fmt.Sprint("failed after ", r.end)
	}
	return fmt.Sprint("passed after ", r.end)
}

// failLocked reports a failure, and saves it with the run's output.
func (b *batch) failLocked(r run, outcome result, cause string) error {
	file := filepath.Join(b.failures, fileName(r))
	report := fmt.Sprintf("--- FAIL: %s, seed %d\n  %s\n%s  output: %s\n", r.name, r.seed, cause, b.advice(r, outcome), file)
	b.reports = append(b.reports, report)
	fmt.Fprint(b.out, report)
	if err := os.MkdirAll(b.path(b.failures), 0o755); err != nil {
		return err
	}
	return os.WriteFile(b.path(file), []byte(report+"\n"+outcome.output), 0o644)
}

var unsafeInFileName = regexp.MustCompile(`\W+`)

// fileName returns a short name that differs for each run of a batch.
func fileName(r run) string {
	readable := unsafeInFileName.ReplaceAllString(r.name, "_")
	sum := sha256.Sum256([]byte(r.name))
	return fmt.Sprintf("%.80s-%x-%d.txt", readable, sum[:3], r.seed)
}

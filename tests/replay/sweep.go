package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"math"
	"runtime"
	"time"
)

// selection holds the flags that sweep and check share.
type selection struct {
	pattern string
	first   uint64
}

func (s *selection) define(flags *flag.FlagSet) {
	flags.StringVar(&s.pattern, "run", "", "only the simulations whose names contain a match of this `expression`")
	flags.Uint64Var(&s.first, "seed", 1, "the first seed")
}

func sweepCommand(flags *flag.FlagSet) action {
	var chosen selection
	chosen.define(flags)
	var settings batchSettings
	settings.define(flags)
	seeds := flags.Int("seeds", 0, "the number of seeds for each simulation; 0 is no limit")
	twice := flags.Bool("twice", false, "verify that each run repeats")
	flags.DurationVar(&settings.limit, "time", 0, "start no run after this time; 0 is no limit")
	return func(ctx context.Context, options buildOptions, args []string, out io.Writer) error {
		neverEnds := *seeds == 0 && settings.limit == 0
		if *seeds < 0 || settings.limit < 0 || neverEnds {
			return errors.New("sweep needs a positive -time or -seeds")
		}
		rounds := *seeds
		if rounds == 0 {
			rounds = math.MaxInt
		}
		return runBatch(ctx, options, args, chosen.pattern, settings, out, func(all []simulation) iter.Seq[job] {
			return sweepJobs(all, chosen.first, rounds, *twice)
		})
	}
}

// sweepJobs gives each simulation one seed before any gets the next, so that a time limit leaves
// them equally many.
func sweepJobs(all []simulation, first uint64, rounds int, twice bool) iter.Seq[job] {
	return func(yield func(job) bool) {
		for round := range rounds {
			for _, s := range all {
				if !yield(job{run{simulation: s, seed: first + uint64(round)}, twice}) {
					return
				}
			}
		}
	}
}

func checkCommand(flags *flag.FlagSet) action {
	var chosen selection
	chosen.define(flags)
	var settings batchSettings
	settings.define(flags)
	return func(ctx context.Context, options buildOptions, args []string, out io.Writer) error {
		return runBatch(ctx, options, args, chosen.pattern, settings, out, func(all []simulation) iter.Seq[job] {
			return checkJobs(all, chosen.first)
		})
	}
}

// checkJobs gives each simulation the seeds that its test asks for. The first seed runs twice.
func checkJobs(all []simulation, first uint64) iter.Seq[job] {
	return func(yield func(job) bool) {
		for _, s := range all {
			for i := range s.seeds {
				if !yield(job{run{simulation: s, seed: first + uint64(i)}, i == 0}) {
					return
				}
			}
		}
	}
}

// batchSettings say how a batch runs.
type batchSettings struct {
	parallel int
	failFast bool
	verbose  bool
	failures string        // the directory for the output of failed runs
	limit    time.Duration // 0 for none
}

func (s *batchSettings) define(flags *flag.FlagSet) {
	flags.IntVar(&s.parallel, "parallel", runtime.GOMAXPROCS(0), "the number of runs at a time")
	flags.BoolVar(&s.failFast, "failfast", false, "start no run after the first failure")
	flags.BoolVar(&s.verbose, "v", false, "print a line for each run")
	flags.StringVar(&s.failures, "failures", "bin/replay/failures", "save the output of failed runs in this `directory`")
}

// runBatch builds the tests, and runs the jobs that plan makes of the matching simulations.
func runBatch(ctx context.Context, options buildOptions, args []string, pattern string, settings batchSettings, out io.Writer, plan func([]simulation) iter.Seq[job]) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q; select simulations with -run", args[0])
	}
	if settings.parallel < 1 {
		return errors.New("-parallel must be at least 1")
	}
	return withBinaries(ctx, options, func(b *binaries) error {
		all, err := b.matching(ctx, pattern)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%d simulations, %d runs at a time\n", len(all), settings.parallel)
		err = (&batch{binaries: b, batchSettings: settings, out: out}).run(ctx, plan(all))
		if b.cover != "" {
			b.coverage.summarize(out)
		}
		return err
	})
}

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"regexp"
	"runtime"
	"slices"
	"sync"

	"github.com/godistlock/distlock/tests/planted"
)

func plantedCommand(flags *flag.FlagSet) action {
	var s faultSearch
	pattern := flags.String("run", "", "only the faults whose names contain a match of this `expression`")
	flags.Uint64Var(&s.first, "seed", 1, "the first seed")
	flags.Uint64Var(&s.seeds, "seeds", 2500, "the number of seeds within which each fault must be found")
	return func(ctx context.Context, options buildOptions, args []string, out io.Writer) error {
		if len(args) > 0 {
			return fmt.Errorf("unexpected argument %q; select faults with -run", args[0])
		}
		faults, err := matchingFaults(*pattern)
		if err != nil {
			return err
		}
		options.fault = faults[0] // with any fault, the binary contains all of them
		return withBinaries(ctx, options, func(b *binaries) error {
			s.binaries, s.out = b, out
			return s.findAll(ctx, faults)
		})
	}
}

func matchingFaults(expression string) ([]string, error) {
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	faults := slices.DeleteFunc(planted.Names(), func(name string) bool { return !pattern.MatchString(name) })
	if len(faults) == 0 {
		return nil, fmt.Errorf("no planted fault matches %q", expression)
	}
	return faults, nil
}

// faultSearch looks for the first seed that finds each planted fault.
type faultSearch struct {
	binaries     *binaries
	first, seeds uint64

	mu     sync.Mutex // guards the fields below
	out    io.Writer
	broken map[string]string // the headline of each run that fails without a fault, by its command
}

func (s *faultSearch) findAll(ctx context.Context, faults []string) error {
	s.broken = map[string]string{}
	slots, errs := make(chan struct{}, runtime.GOMAXPROCS(0)), make([]error, len(faults))
	var running sync.WaitGroup
	for i, fault := range faults {
		slots <- struct{}{}
		running.Go(func() {
			errs[i] = s.find(ctx, fault)
			<-slots
		})
	}
	running.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, command := range slices.Sorted(maps.Keys(s.broken)) {
		errs = append(errs, fmt.Errorf("a seed fails without a planted fault: %s\n  repeat: %s", s.broken[command], command))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Fprintf(s.out, "the simulations have found all %d faults\n", len(faults))
	return nil
}

// find runs seeds until one shows a breach of safety. A seed that also fails without the
// fault proves nothing about it, so find notes that seed in s.broken and goes on.
func (s *faultSearch) find(ctx context.Context, fault string) error {
	finder, err := s.binaries.named(ctx, planted.Finder(fault))
	if err != nil {
		return err
	}
	faulty := s.binaries.withFault(fault)
	for seed := s.first; seed < s.first+s.seeds; seed++ {
		r := run{simulation: finder, seed: seed}
		outcome, err := faulty.play(ctx, r, "")
		if err != nil {
			return err
		}
		breach := planted.Breach(outcome.output)
		if !outcome.failed || breach == "" {
			continue
		}
		faultless := s.binaries.withFault("")
		outcome, err = faultless.play(ctx, r, "")
		if err != nil {
			return err
		}
		if outcome.failed {
			s.mu.Lock()
			s.broken[faultless.commandLine("run", r)] = outcome.headline()
			s.mu.Unlock()
			continue
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		fmt.Fprintf(s.out, "%s is found after %d seeds: %s\n  repeat: %s\n", fault, seed-s.first+1, breach, faulty.commandLine("run", r))
		return nil
	}
	return fmt.Errorf("%s survives %d seeds", fault, s.seeds)
}

// withFault returns the same program, with another planted fault switched on, or none.
func (b *binaries) withFault(fault string) *binaries {
	other := *b
	other.fault = fault
	return &other
}

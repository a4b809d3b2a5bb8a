package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// members is the number of voters of each cluster.
const members = 3

// options holds the command-line flags.
type options struct {
	strains   []string
	strainFor time.Duration

	parts   []string
	stores  []string
	callers []int
	measure time.Duration
	warm    time.Duration
	kills   int
	keys    int
	values  int
	crowds  []int
	dir     string
	args    []string // the original arguments
}

// Values of the flags -parts and -stores.
const (
	partFailover   = "failover"
	partMemory     = "memory"
	partKinds      = "kinds"
	partOverload   = "overload"
	partRestart    = "restart"
	partValues     = "values"
	partTransfers  = "transfers"
	partDeadWaiter = "deadwaiter"

	storeDurable = "durable"
	storeMemory  = "memory"
)

func parse(args []string, usage io.Writer) (options, error) {
	o := options{args: args}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(usage)
	parts := flags.String("parts", "kinds,transfers,failover,deadwaiter,restart,memory,values", "what to measure; overload runs only if it is named")
	stores := flags.String("stores", "durable,memory", "where clusters keep their log in failover, values and overload")
	callers := flags.String("callers", "256", "concurrent callers of kinds")
	flags.DurationVar(&o.measure, "measure", 4*time.Second, "measured time of each row of kinds and transfers")
	flags.DurationVar(&o.warm, "warm", time.Second, "warm-up time before each measurement")
	flags.IntVar(&o.kills, "kills", 20, "kills per row in the parts failover and deadwaiter")
	flags.IntVar(&o.keys, "keys", 1_000_000, "keys that the parts memory and restart hold at once")
	flags.IntVar(&o.values, "values", 1_000_000, "locks with a value of 4 KiB, taken and released, for each store of values")
	crowds := flags.String("crowds", "100,3000", "concurrent callers of transfers")
	strained := flags.String("strains", strings.Join(strainNames(), ","), "rows of the part overload")
	flags.DurationVar(&o.strainFor, "strain", 30*time.Second, "duration of each row of the part overload")
	flags.StringVar(&o.dir, "dir", "", "folder in which a temporary one is made for all data; the default is the system's")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var errs [5]error
	o.parts, errs[0] = choice("parts", *parts, partKinds, partTransfers, partFailover, partDeadWaiter, partRestart, partMemory, partValues, partOverload)
	o.stores, errs[1] = choice("stores", *stores, storeDurable, storeMemory)
	o.strains, errs[2] = choice("strains", *strained, strainNames()...)
	o.callers, errs[3] = numbers("callers", *callers)
	o.crowds, errs[4] = numbers("crowds", *crowds)
	err := errors.Join(errs[:]...)
	switch {
	case err != nil:
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected %q", flags.Arg(0))
	case o.measure <= 0 || o.warm < 0:
		err = errors.New("-measure must be positive, and -warm must not be negative")
	case o.kills < 1 || o.keys < 1 || o.values < 1:
		err = errors.New("-kills, -keys and -values must be at least 1; -parts leaves a part out")
	}
	if err != nil {
		fmt.Fprintln(usage, err)
	}
	return o, err
}

// choice parses a comma-separated list of names. Each name must be in all.
func choice(flag, list string, all ...string) ([]string, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("-%s: unknown value %q; choose from %s", flag, name, strings.Join(all, ","))
		}
	}
	return names, nil
}

// numbers parses a comma-separated list of positive integers.
func numbers(flag, list string) (all []int, err error) {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-%s: %q is not a positive integer", flag, text)
		}
		all = append(all, n)
	}
	return all, nil
}

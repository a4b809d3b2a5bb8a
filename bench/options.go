package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// members is the number of voters of each cluster.
const members = 3

// options holds the command-line flags.
type options struct {
	strains   []string
	strainFor time.Duration

	parts  []string
	stores []string
	kills  int
	keys   int
	dir    string
	args   []string // the original arguments
}

// Values of the flags -parts and -stores.
const (
	partFailover = "failover"
	partOverload = "overload"
	partRestart  = "restart"

	storeDurable = "durable"
	storeMemory  = "memory"
)

func parse(args []string, usage io.Writer) (options, error) {
	o := options{args: args}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(usage)
	parts := flags.String("parts", "failover,restart", "what to measure; overload runs only if it is named")
	stores := flags.String("stores", "durable,memory", "where clusters keep their log in failover and overload")
	flags.IntVar(&o.kills, "kills", 20, "kills per row in the part failover")
	flags.IntVar(&o.keys, "keys", 1_000_000, "keys that the part restart holds at once")
	strained := flags.String("strains", strings.Join(strainNames(), ","), "rows of the part overload")
	flags.DurationVar(&o.strainFor, "strain", 30*time.Second, "duration of each row of the part overload")
	flags.StringVar(&o.dir, "dir", "", "folder in which a temporary one is made for all data; the default is the system's")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var errs [3]error
	o.parts, errs[0] = choice("parts", *parts, partFailover, partRestart, partOverload)
	o.stores, errs[1] = choice("stores", *stores, storeDurable, storeMemory)
	o.strains, errs[2] = choice("strains", *strained, strainNames()...)
	err := errors.Join(errs[:]...)
	switch {
	case err != nil:
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected %q", flags.Arg(0))
	case o.kills < 1 || o.keys < 1:
		err = errors.New("-kills and -keys must be at least 1; -parts leaves a part out")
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

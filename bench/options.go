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

const (
	members    = 3  // size of the standard cluster
	leastSwarm = 10 // smallest value of -swarm other than 0
)

// options holds the command-line flags.
type options struct {
	strains   []string
	strainFor time.Duration

	parts    []string
	stores   []string
	from     []string
	callers  []int
	measure  time.Duration
	warm     time.Duration
	rounds   int
	kills    int
	starts   int
	idle     time.Duration
	keys     int
	values   int
	sizes    []int
	swarm    int
	flooders int
	crowds   []int
	held     int
	settle   time.Duration
	dir      string
	profile  string
	args     []string // the original arguments
}

// Values of the flags -parts, -stores and -from.
const (
	partThroughput = "throughput"
	partFailover   = "failover"
	partAlone      = "alone"
	partMemory     = "memory"
	partKinds      = "kinds"
	partFleet      = "fleet"
	partFlood      = "flood"
	partOverload   = "overload"
	partBlueGreen  = "bluegreen"
	partSecret     = "secret"
	partWitness    = "witness"
	partRestart    = "restart"
	partValues     = "values"
	partTransfers  = "transfers"
	partOneCaller  = "onecaller"
	partDeadWaiter = "deadwaiter"

	storeDurable = "durable"
	storeMemory  = "memory"

	fromLeader   = "leader"
	fromFollower = "follower"
)

func parse(args []string, usage io.Writer) (options, error) {
	o := options{args: args}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(usage)
	parts := flags.String("parts", "throughput,failover,alone,memory,kinds,transfers,fleet,flood,secret,witness,values,restart,onecaller,deadwaiter", "what to measure; overload and bluegreen run only if they are named")
	stores := flags.String("stores", "durable,memory", "where clusters keep their log in throughput, failover, secret, witness, values, overload and bluegreen")
	from := flags.String("from", "leader,follower", "which member takes the locks of throughput, floods, or is the dead waiter")
	callers := flags.String("callers", "1,64,256", "concurrent callers of throughput and kinds")
	flags.DurationVar(&o.measure, "measure", 4*time.Second, "measured time of each row of throughput, kinds and flood")
	flags.DurationVar(&o.warm, "warm", time.Second, "warm-up time before each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "rounds per row and cluster in the parts secret, witness and onecaller")
	flags.IntVar(&o.kills, "kills", 20, "kills per row in the parts failover, witness and deadwaiter")
	flags.IntVar(&o.starts, "starts", 50, "process starts in the part alone")
	flags.DurationVar(&o.idle, "idle", 10*time.Second, "idle time in the parts alone and fleet")
	flags.IntVar(&o.keys, "keys", 1_000_000, "keys that the part memory holds at once and then frees")
	flags.IntVar(&o.values, "values", 1_000_000, "locks with a value of 4 KiB, taken and released, for each store of values")
	sizes := flags.String("sizes", "3,4,7,50", "numbers of processes in the part fleet")
	flags.IntVar(&o.swarm, "swarm", 1000, "members of one more fleet, mostly simulated in one process; 0 skips it")
	flags.IntVar(&o.flooders, "flooders", 4096, "concurrent callers of the member that floods")
	crowds := flags.String("crowds", "100,400,3000,10000", "concurrent callers of transfers")
	flags.IntVar(&o.held, "held", 10_000, "locks that an idle fleet holds")
	flags.DurationVar(&o.settle, "settle", 6*time.Second, "time for a fleet to settle before it is measured, and between the kills of the part witness")
	strained := flags.String("strains", strings.Join(strainNames(), ","), "rows of the part overload")
	flags.DurationVar(&o.strainFor, "strain", 30*time.Second, "duration of each row of the parts overload and bluegreen")
	flags.StringVar(&o.dir, "dir", "", "folder in which a temporary one is made for all data; the default is the system's")
	flags.StringVar(&o.profile, "profile", "", "folder for profiles of all members, one set for each row of throughput and transfers, and each phase of fleet")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var errs [6]error
	o.parts, errs[0] = choice("parts", *parts, partThroughput, partFailover, partAlone, partMemory, partKinds, partTransfers, partFleet, partFlood, partSecret, partWitness, partValues, partRestart, partOneCaller, partDeadWaiter, partOverload, partBlueGreen)
	o.stores, errs[1] = choice("stores", *stores, storeDurable, storeMemory)
	o.from, errs[2] = choice("from", *from, fromLeader, fromFollower)
	o.callers, errs[3] = numbers("callers", *callers)
	o.sizes, errs[4] = numbers("sizes", *sizes)
	o.crowds, errs[5] = numbers("crowds", *crowds)
	err := errors.Join(errs[:]...)
	var unknown error
	o.strains, unknown = choice("strains", *strained, strainNames()...)
	err = errors.Join(err, unknown)
	switch {
	case err != nil:
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected %q", flags.Arg(0))
	case o.measure <= 0 || o.warm < 0 || o.idle <= 0 || o.settle < 0:
		err = errors.New("-measure and -idle must be positive; -warm and -settle must not be negative")
	case o.rounds < 1 || o.kills < 1 || o.starts < 1 || o.keys < 1 || o.values < 1 || o.held < 1 || o.flooders < 1:
		err = errors.New("-rounds, -kills, -starts, -keys, -values, -held and -flooders must be at least 1; -parts leaves a part out")
	case slices.Min(o.sizes) < members || o.swarm != 0 && o.swarm < leastSwarm:
		err = fmt.Errorf("-sizes must be at least %d, -swarm 0 or at least %d", members, leastSwarm)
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

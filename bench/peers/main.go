//go:build linux

// Command peers compares this library with etcd, redsync on Redis, and PostgreSQL. It needs Linux.
//
//	make bench PART=peers
//
// The loopback part measures the throughput of callers that never pause. The command part times
// "distlock run" and "etcdctl lock" as whole processes. The network part measures the latency of
// requests that arrive at a fixed rate, over delayed links. The sale part measures a complete
// database transaction under each kind of lock, over the same links. The failover part measures how
// soon a client gets a lock after the leader or its machine has died. The last three need root.
//
// The systems take turns in each round. A turn starts new servers and one load process, measures
// them, and kills them. No other system runs meanwhile, because idle servers also use CPU time
// (the callers of startTogether make exceptions). Except for Redis and PostgreSQL, the processes
// are copies of this program.
//
// The program uses only the library's public API, so that it also builds with an earlier commit
// (see the run script). For that reason, and because Redis does not exit when stdin closes,
// it does not use package subprocess.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// roles maps the first argument of a child process to its main function.
var roles = map[string]func(args []string) error{
	"etcd":          serveEtcd,
	"distlock":      serveDistlock,
	"etcd-load":     serveLoad(connectEtcd),
	"redis-load":    serveLoad(connectRedis),
	"distlock-load": serveLoad(connectDistlock),

	"delay-line":        serveDelayLine,
	"etcd-arrivals":     serveArrivals(etcdHandler),
	"redis-arrivals":    serveArrivals(redisHandler),
	"postgres-arrivals": serveArrivals(postgresHandler),
	"distlock-arrivals": serveCaller,
	"raft":              serveBareRaft,
	"raft-arrivals":     serveArrivals(bareRaftHandler),

	"buyers": serveBuyers,

	"etcd-survivor":     serveSurvivor(etcdSurvivor),
	"distlock-survivor": serveSurvivor(distlockSurvivor),
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench-peers:", err)
		os.Exit(1) //nolint:forbidigo // a program may exit its own process
	}
}

func run() error {
	flag.Parse()
	if role, ok := roles[flag.Arg(0)]; ok {
		return role(flag.Args()[1:])
	}
	if err := checkFlags(); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	return compare(ctx)
}

// compare runs the parts that the flags select.
func compare(ctx context.Context) error {
	names, err := regexp.Compile(*systemNames)
	if err != nil {
		return fmt.Errorf("-systems: %w", err)
	}
	mayUseRoot := *part != "" || os.Geteuid() == 0
	if !mayUseRoot {
		fmt.Fprintln(os.Stderr, "SKIPPED: the network, sale and failover parts need root")
	}
	selected := func(name string, p plan, mayRun bool) plan {
		if mayRun && (*part == "" || *part == name) {
			return p.only(names)
		}
		return plan{}
	}
	onLoopback, commands := selected("loopback", loopbackPlan(), true), selected("command", commandPlan(), true)
	onNetwork := selected("network", networkPlan(), mayUseRoot)
	sales, failovers := selected("sale", salePlan(), mayUseRoot), selected("failover", failoverPlan(), mayUseRoot)
	if len(slices.Concat(onLoopback.systems, commands.systems, onNetwork.systems, sales.systems, failovers.systems)) == 0 {
		return fmt.Errorf("-systems %q matches no system", names)
	}
	setup, err := describeSetup()
	if err != nil {
		return err
	}
	if err := compareOnLoopback(ctx, setup, onLoopback); err != nil {
		return err
	}
	if len(commands.systems) > 0 {
		if err := playRounds(ctx, commands.systems, playCommandRound); err != nil {
			return err
		}
		printCommandReport(os.Stdout, setup, commands.systems, commands.comparisons)
	}
	if err := compareOnNetwork(ctx, setup, onNetwork, playNetworkRound, printNetworkReport); err != nil {
		return err
	}
	if err := compareOnNetwork(ctx, setup, sales, playSaleRound, printSaleReport); err != nil {
		return err
	}
	if !isSet("rounds") {
		*rounds = failoverRounds
	}
	return compareOnNetwork(ctx, setup, failovers, playFailoverRound, printFailoverReport)
}

func compareOnLoopback(ctx context.Context, setup string, p plan) error {
	if len(p.systems) == 0 {
		return nil
	}
	if err := playRounds(ctx, p.systems, playLoopbackRound); err != nil {
		return err
	}
	printReport(os.Stdout, setup, p.systems, p.comparisons)
	fmt.Fprintln(os.Stderr, "writing", *svgFile)
	return os.WriteFile(*svgFile, picture(p.systems), 0o644)
}

type (
	roundFunc  func(context.Context, []*system) error
	reportFunc func(out io.Writer, setup string, systems []*system, comparisons []comparison)
)

func compareOnNetwork(ctx context.Context, setup string, p plan, play roundFunc, report reportFunc) error {
	if len(p.systems) == 0 {
		return nil
	}
	postgres, err := versionOf("PostgreSQL", strings.Fields(postgresCommand()))
	if err != nil {
		return err
	}
	if err := playRounds(ctx, p.systems, play); err != nil {
		return err
	}
	report(os.Stdout, setup+", "+postgres, p.systems, p.comparisons)
	return nil
}

func playRounds(ctx context.Context, systems []*system, play roundFunc) error {
	for round := range *rounds {
		first := round % len(systems) // each round starts with another system
		if err := play(ctx, slices.Concat(systems[first:], systems[:first])); err != nil {
			return err
		}
	}
	return nil
}

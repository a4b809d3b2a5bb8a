//go:build linux

// Command peers compares this library with etcd and with redsync on Redis. It needs Linux.
//
//	make bench-peers
//
// The systems take turns in each round. A turn starts three new servers and one load process,
// measures them, and kills them. No other system runs meanwhile, because idle servers also use
// processor time. Except for Redis, the processes are copies of this program.
//
// The program uses only the library's public API, so that it also builds with an earlier commit
// (see the script run). For that reason, and because Redis does not exit at the end of its input,
// it does not use package subprocess.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

var (
	rounds    = flag.Int("rounds", 4, "number of rounds")
	warmUp    = flag.Duration("warm", 300*time.Millisecond, "duration of the load before each measurement")
	measured  = flag.Duration("measure", time.Second, "duration of each measurement")
	busyFor   = flag.Duration("busy", 3*time.Second, "duration of the measurement of a caller in a busy process")
	dataDir   = flag.String("dir", "/var/tmp", "directory for the servers' data; it should be on a disk")
	svgFile   = flag.String("svg", "bin/bench-peers.svg", "file for the picture")
	onlyEtcd  = flag.Bool("only-etcd", false, "measure only the durable library and etcd")
	noSecret  = flag.Bool("no-secret", false, "run the library without encryption, like the other systems")
	refName   = flag.String("ref", "", "name of an earlier commit of the library")
	refBinary = flag.String("ref-binary", "", "this program, built with the library of that commit")
)

// roles maps the first argument of a child process to its main function.
var roles = map[string]func(args []string) error{
	"etcd":          serveEtcd,
	"distlock":      serveDistlock,
	"etcd-load":     serveLoad(connectEtcd),
	"redis-load":    serveLoad(connectRedis),
	"distlock-load": serveLoad(connectDistlock),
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
	if flag.NArg() > 0 || *rounds < 1 || min(*measured, *busyFor) <= 0 {
		return errors.New("invalid arguments: see -help")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	return compare(ctx)
}

// compare runs all rounds, prints the tables and writes the picture.
func compare(ctx context.Context) error {
	setup, err := describeSetup()
	if err != nil {
		return err
	}
	systems, comparisons := plan()
	for round := range *rounds {
		for i := range systems {
			s := systems[(round+i)%len(systems)] // each round starts with another system
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, *rounds, s.name)
			if err := s.takeTurn(ctx); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	printReport(os.Stdout, setup, systems, comparisons)
	fmt.Fprintln(os.Stderr, "writing", *svgFile)
	return os.WriteFile(*svgFile, picture(systems), 0o644)
}

// plan returns the systems to measure and the ratios to report.
func plan() ([]*system, []comparison) {
	self := os.Args[0]
	durable, memory := distlockSystems("distlock", self)
	etcd, redis := etcdSystem(self), redisSystem(self)
	if *onlyEtcd {
		return []*system{durable, etcd}, []comparison{{durable, etcd}}
	}
	systems := []*system{durable, memory, etcd, redis}
	comparisons := []comparison{{durable, etcd}, {durable, redis}}
	if *refName != "" {
		oldDurable, oldMemory := distlockSystems(*refName, *refBinary)
		oldDurable.dashed, oldMemory.dashed = true, true
		systems = append(systems, oldDurable, oldMemory)
		comparisons = append(comparisons, comparison{durable, oldDurable}, comparison{memory, oldMemory})
	}
	return systems, comparisons
}

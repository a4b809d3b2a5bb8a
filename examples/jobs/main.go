// Jobs runs three processes that share a singleton, a cron job and 12 shards. It kills one of them,
// performs a rolling update, and prints a row whenever work moves:
//
//	go run ./examples/jobs
//
// The last line starts with OK or BROKEN. Pass -v to see the library's logs. The code your service
// needs is in worker.go; the other files launch and check the processes.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const (
	workerMode = "worker" // as the first argument, makes this program a child process
	timeLimit  = 38 * time.Second
)

var names = []string{"a", "b", "c"}

func main() {
	if args := os.Args[1:]; len(args) > 3 && args[0] == workerMode {
		os.Exit(runWorker(args[1], args[2], args[3:]))
	}
	verbose := flag.Bool("v", false, "print each process's logs")
	flag.Parse()
	os.Exit(runParent(*verbose))
}

func runParent(verbose bool) (exitCode int) {
	signals, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(signals, timeLimit)
	defer cancel()

	f, err := newFleet(verbose)
	if err != nil {
		fmt.Println("BROKEN", err)
		return 1
	}
	s := &script{fleet: f, state: newChecker(), began: time.Now()}
	err = s.run(ctx)
	f.close()
	switch {
	case signals.Err() != nil:
		fmt.Println("\nInterrupted. All processes have stopped.")
		return 130
	case err != nil:
		fmt.Println("\nBROKEN", err)
		return 1
	}
	fmt.Printf("\nOK ticks=%d missed=%d shard-moves=%d after-kill=%v after-leave=%v\n", s.state.ticks, s.state.missed,
		s.state.moves, s.afterKill.Round(time.Millisecond), s.state.longestHandoff.Round(100*time.Microsecond))
	return 0
}

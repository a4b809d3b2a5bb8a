// Bench measures a cluster of three real processes on loopback. Each part prints its figures for
// docs/performance.md as Markdown:
//
//	go -C bench run .
//
// Each member is a child process that runs this program. The parent controls a member with
// newline-delimited JSON over stdin and stdout (message.go). Members talk to each other only
// through the library (member.go). All data is in a temporary directory, which Bench removes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == memberMode {
		runMember(os.Stdin, os.Stdout)
		return
	}
	o, err := parse(os.Args[1:], os.Stderr)
	if err != nil {
		if errors.Is(err, flag.ErrHelp) {
			os.Exit(0)
		}
		os.Exit(2)
	}
	ctx, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer release()
	if err := run(ctx, o, os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run measures the selected parts and writes each part's report to out when it is done.
func run(ctx context.Context, o options, out, progress io.Writer) (err error) {
	folder, err := os.MkdirTemp(o.dir, "distlock-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	b := &bench{options: o, folder: folder, out: out, progress: progress}
	writeMachine(out, folder, o.args)
	measure := map[string]func(context.Context) error{
		partFailover: b.failover,
		partRestart:  b.restart,
		partOverload: b.overload,
	}
	for _, part := range o.parts {
		if err := measure[part](ctx); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	return nil
}

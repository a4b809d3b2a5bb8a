// Command distlock-convert converts the DataDirs of a stopped cluster of commit efbe60c:
//
//	distlock-convert -out NEW_DIR OLD_DIR...
//
// It writes one new DataDir for each old one, and changes no old one. The steps are in
// docs/upgrading.md.
//
// The converter holds a Raft election on paper. If a log is at least as new as those of a majority
// of its voters, it has every committed entry. The converter replays that log and lets all sessions
// expire. Each server's new directory gets the result as a snapshot.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
)

const usage = `usage: distlock-convert -out NEW_DIR OLD_DIR...

Converts the DataDirs of a cluster that an earlier release wrote. Stop all processes first, and name
the directories of all of them, or at least those of a majority of the voters. The new directories
are NEW_DIR/1, NEW_DIR/2 and so on, in the order of the arguments. The old ones do not change.
The flag -out must come before them.
`

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr, func() {})) //nolint:forbidigo // a program
}

// run returns the exit status. It calls step after each change of the disk, so that tests can
// interrupt it there.
func run(args []string, stdout, stderr io.Writer, step func()) int {
	flags := flag.NewFlagSet("distlock-convert", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { fmt.Fprint(stderr, usage) }
	out := flags.String("out", "", "the directory to create")
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		return 2
	case *out == "" || flags.NArg() == 0:
		flags.Usage()
		return 2
	}
	report, err := convert(*out, flags.Args(), step)
	if err != nil {
		fmt.Fprintln(stderr, "distlock-convert:", err)
		return 1
	}
	fmt.Fprint(stdout, report)
	return 0
}

func convert(out string, paths []string, step func()) (report string, err error) {
	var dirs []*oldDir
	for _, path := range paths {
		unlock, err := lockOld(path)
		if err != nil {
			return "", fmt.Errorf("%q: %w", path, err)
		}
		defer unlock()
		d, err := readOld(path)
		if err != nil {
			return "", fmt.Errorf("%q: %w; leave this directory out if the others are a majority of the voters", path, err)
		}
		dirs = append(dirs, d)
	}
	p, err := makePlan(dirs)
	if err != nil {
		return "", err
	}
	return p.report, p.write(out, step)
}

// Command distlock-convert converts the DataDirs of a stopped cluster from the bbolt format, which
// the library does not open:
//
//	distlock-convert -out NEW_DIR OLD_DIR...
//
// It writes one new DataDir for each old one, and changes no old one; read-only copies are enough.
// NEW_DIR must be absent or empty, and no mount point. It also gets the report, as converted.txt.
// The [README] has the steps. In a checkout, run "go -C cmd/distlock-convert run ." with absolute
// paths.
//
// # What is carried
//
//   - A detached lock stays held, with its keys, mode, weight, value, fence, cooldown and handle.
//   - A key in its cooldown stays blocked.
//   - The remaining time of either continues from the last value in the log. The time without a
//     cluster does not count.
//   - A lock that a process held when it stopped ends as if its session had expired.
//   - A waiting request is dropped.
//   - Every new fence is greater than every old one.
//
// # Refusals and interruptions
//
// The converter writes nothing, and exits with status 1, if its error says:
//
//   - "a running process uses the directory": stop the process. The converter cannot see a process
//     on another machine, or one whose directory you copied.
//   - "the directories of 1 of 3 voters": add those that it lists. Only a majority is sure to have
//     every lock. Without one, start all processes with empty directories; all locks are lost then.
//   - "belong to different clusters": leave out the directory of the other cluster.
//   - "the same directory, or copies of one": name each directory once.
//   - "is damaged", or that a file is missing: copy the directory again, or leave it out. Start its
//     process with an empty directory after the others have a leader.
//
// After an interruption, run the same command again. The converter writes to NEW_DIR.unfinished-…
// and renames that at the end, so NEW_DIR is complete if it exists. Each conversion makes a cluster
// with a new ID, so directories from different conversions do not work together.
//
// # How it works
//
// The converter holds a Raft election on paper. If a log is at least as new as those of a majority
// of its voters, it has every committed entry. The converter replays that log and lets all sessions
// expire. Each server's new directory gets the result as a snapshot.
//
// [README]: https://github.com/godistlock/distlock/blob/main/cmd/distlock-convert/README.md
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

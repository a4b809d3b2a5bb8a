// Command distlock-convert migrates a stopped cluster's DataDirs from the bbolt format, which the
// library cannot open:
//
//	distlock-convert -out NEW_DIR OLD_DIR...
//
// It writes a new DataDir for each old one and never modifies the originals, so read-only copies
// work. NEW_DIR must be empty or nonexistent, and must not be a mount point. A report is saved
// there as converted.txt. See the [README] for the full procedure. From a checkout, run "go -C
// cmd/distlock-convert run ." with absolute paths.
//
// # What is preserved
//
//   - Detached locks keep their keys, mode, weight, value, fencing token, cooldown and handle.
//   - Keys in cooldown stay blocked.
//   - Both resume with the remaining time last recorded in the log. Downtime does not count.
//   - Other locks held at shutdown are released as if their session had expired.
//   - Waiting requests are dropped.
//   - New fencing tokens are higher than all old ones.
//
// # Errors and interruptions
//
// On any of these errors, the converter writes nothing and exits with status 1:
//
//   - "in use by a running process": stop the process. The converter cannot detect one that runs on
//     another machine or whose directory you copied.
//   - "directories for 1 of 3 voters": add the ones listed. Only a majority is guaranteed to have
//     every lock. Failing that, start all processes with empty directories, which loses all locks.
//   - "belong to different clusters": omit the other cluster's directory.
//   - "the same directory, or copies of one": pass each directory only once.
//   - "is damaged", or a missing file: copy the directory again. Alternatively, omit it and start
//     its process with an empty directory once the others have elected a leader.
//
// If the converter is interrupted, rerun the same command. It writes to NEW_DIR.unfinished-… and
// renames it when done, so NEW_DIR is never partially written. Each conversion generates a new
// cluster ID, so you can't mix directories from different conversions.
//
// # How it works
//
// The converter simulates a Raft election: a log that is at least as up to date as a majority of
// its voters' logs contains every committed entry. It replays that log, expires all sessions and
// writes the result to each server's new directory as a snapshot.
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

Converts DataDirs written by an earlier release. Stop all processes first, then pass all their
directories, or at least enough to cover a majority of the voters. The results are written to
NEW_DIR/1, NEW_DIR/2 and so on, in argument order, and the old directories are not modified.
The -out flag must come first.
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
			return "", fmt.Errorf("%q: %w; you can omit this directory if the others make up a majority of the voters", path, err)
		}
		dirs = append(dirs, d)
	}
	p, err := makePlan(dirs)
	if err != nil {
		return "", err
	}
	return p.report, p.write(out, step)
}

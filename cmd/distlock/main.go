// Distlock runs a command while holding a distributed lock. It can also inspect and manage a
// cluster through any member's HTTP endpoints. Run "distlock --help" for usage.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

const usage = `usage:
  distlock run KEY -- COMMAND [ARG...]  run COMMAND under a lock; see "distlock run --help"
  distlock top URL                      show findings and contention; exit 0 if granting locks
  distlock ls URL [PREFIX [AFTER]]      list up to 1,000 keys in use
  distlock members URL                  list cluster members
  distlock jobs URL                     list jobs
  distlock trigger URL KEY              run a cron job once, immediately
  distlock pause URL KEY                cancel a job and prevent it from starting
  distlock resume URL KEY               resume a paused job
  distlock unlock URL KEY FENCE         force-unlock a key, after confirmation
  distlock reform URL [NAME...]         declare the missing processes permanently gone;
                                        prompts unless you list them all
  distlock version                      print the CLI version

Options (before URL):
  --json        print JSON; implies --exit-codes
  --yes, -y     skip confirmation prompts
  --exit-codes  make top, ls and unlock fail with the codes below instead of 1
  --            stop parsing options, in case KEY starts with a dash

URL is the dashboard address, such as http://shop-2:8090/debug/locks/.
If DISTLOCK_URL is set, omit URL and quote any PREFIX that looks like an address.
KEY and PREFIX accept the double-quoted, escaped form that ls prints.
These commands need an operator's credentials. Only reading an open dashboard needs none.
DISTLOCK_AUTHORIZATION sets the Authorization header, or you can put user:password@ in URL.
In the password, encode /, ?, # and % as %2F, %3F, %23 and %25.
If there is no leader, ls and jobs print the process's last known state and fail.

Exit codes:
  64  invalid arguments          76  outcome unknown
  68  no dashboard at URL        77  not authorized
  75  no quorum                   1  any other failure
`

// Exit codes. Those from 64 are the nearest of sysexits.h, which flock(1) uses too.
const (
	exitFailure    = 1
	exitUsage      = 64
	exitWrongURL   = 68
	exitCannotRun  = 69
	exitLost       = 74
	exitNoMajority = 75
	exitUnknown    = 76
	exitForbidden  = 77
	exitSettings   = 78
	exitSignal     = 128 // plus the number of the signal
)

// exitError is an error with an exit code.
type exitError struct {
	code int
	err  error // nil if there is nothing to say
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func fail(code int, format string, args ...any) error {
	return &exitError{code, fmt.Errorf(format, args...)}
}

func exitCode(err error) int {
	switch e, ok := errors.AsType[*exitError](err); {
	case err == nil:
		return 0
	case ok:
		return e.code
	}
	return exitFailure
}

// stderr receives everything that is not the result of a command.
var stderr io.Writer = os.Stderr

func say(format string, args ...any) { fmt.Fprintf(stderr, "distlock: "+format+"\n", args...) }

func main() {
	err := run(os.Args[1:], os.Stdin, os.Stdout)
	if err != nil && err.Error() != "" {
		say("%s", strings.TrimPrefix(err.Error(), "distlock: "))
	}
	os.Exit(exitCode(err))
}

// A command is one of those that use the dashboard.
type command struct {
	do       func(*call) error
	required []string // the names of the arguments that must follow URL
	most     int      // the maximum number of arguments after URL, or -1 if there is none
	// plain marks a command that scripts know without options. It fails with the code 1 unless an
	// option asks for more, and its arguments may look like options.
	plain bool
}

const paused = "Paused. The job is cancelled and will not start anywhere until it is resumed.\n" +
	"Without a DataDir or a witness, the pause is lost if all voters and standbys stop."

var commands = map[string]command{
	"top":     {(*call).top, nil, 0, true},
	"ls":      {(*call).ls, nil, 2, true},
	"unlock":  {(*call).unlock, []string{"KEY", "FENCE"}, 2, true},
	"members": {(*call).members, nil, 0, false},
	"jobs":    {(*call).jobs, nil, 0, false},
	"trigger": {controlJob("Triggered. The job will run once, as soon as no other run is active."), []string{"KEY"}, 1, false},
	"pause":   {controlJob(paused), []string{"KEY"}, 1, false},
	"resume":  {controlJob("Resumed."), []string{"KEY"}, 1, false},
	"reform":  {(*call).reform, nil, -1, false},
}

// A call is one use of a command.
type call struct {
	options
	*client
	name string
	url  string   // the argument URL; "" if it is left out
	args []string // after URL
	in   io.Reader
	out  io.Writer
}

func run(args []string, in io.Reader, out io.Writer) error {
	if len(args) > 0 && args[0] == "run" {
		return runLocked(args[1:], in, out)
	}
	if len(args) > 0 && args[0] == supervisorCommand {
		return supervise(args[1:])
	}
	o, words, err := parseOptions(args)
	c := &call{options: o, in: in, out: out}
	if len(words) > 0 {
		c.name, words = words[0], words[1:]
	}
	if err == nil {
		err = c.dispatch(words)
	}
	if err != nil && !o.json && !o.exitCodes && (commands[c.name].plain || len(args) == 0) {
		return &exitError{exitFailure, err}
	}
	return err
}

func (c *call) dispatch(words []string) (err error) {
	cmd, known := commands[c.name]
	switch {
	case c.help || c.name == "help":
		text := usage
		if c.name == "run" || c.name == "help" && slices.Contains(words, "run") {
			text = runUsage
		}
		_, err = io.WriteString(c.out, text)
		return err
	case c.version || c.name == "version" && len(words) == 0:
		return c.printVersion()
	case c.name == "":
		return usageError("no command specified")
	case c.name == "run":
		return usageError("run must be the first argument")
	case !known && c.name != "version":
		return usageError("unknown command %q", withoutSecrets(c.name))
	}
	address := defaultURL()
	c.args = words
	if cmd.hasURL(words) {
		address = words[0]
		c.url = words[0]
		c.args = words[1:]
	}
	tooMany := cmd.most >= 0 && len(c.args) > cmd.most
	switch {
	case known && address == "":
		return usageError("%s requires a URL; pass it as the first argument or set DISTLOCK_URL", c.name)
	case !known || tooMany:
		return usageError("too many arguments for %s", c.name)
	case len(c.args) < len(cmd.required):
		return usageError("%s is missing %s", c.name, cmd.missing(words))
	}
	base, err := parseURL(address)
	if err != nil {
		return err
	}
	c.client = &client{base: base}
	return cmd.do(c)
}

func usageError(format string, args ...any) error {
	return fail(exitUsage, "%s\n%s", fmt.Sprintf(format, args...), usage[:len(usage)-1])
}

func (c *call) printVersion() error {
	version := "(unknown)"
	if build, ok := debug.ReadBuildInfo(); ok && build.Main.Version != "" {
		version = build.Main.Version
	}
	system := runtime.GOOS + "/" + runtime.GOARCH
	if c.json {
		return json.NewEncoder(c.out).Encode(map[string]string{"version": version, "go": runtime.Version(), "system": system})
	}
	_, err := fmt.Fprintln(c.out, "distlock", version, runtime.Version(), system)
	return err
}

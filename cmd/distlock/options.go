package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// options are those of all commands except run.
type options struct{ json, yes, exitCodes, help, version bool }

// field returns the field of the option word, or nil.
func (o *options) field(word string) *bool {
	if !isOption(word) {
		return nil
	}
	return map[string]*bool{
		"json": &o.json, "yes": &o.yes, "y": &o.yes, "exit-codes": &o.exitCodes, "help": &o.help, "h": &o.help, "version": &o.version,
	}[strings.TrimPrefix(word[1:], "-")]
}

func isOption(word string) bool { return len(word) > 1 && word[0] == '-' }

// parseOptions separates the options from the command and its arguments.
func parseOptions(args []string) (o options, words []string, err error) {
	// In "ls URL -x" and "unlock URL -x 7", -x is part of a key.
	beginsWithURL := len(args) > 1 && !isOption(args[1]) && isPlainlyURL(args[1])
	if beginsWithURL && commands[args[0]].plain && len(args)-2 <= commands[args[0]].most {
		for _, word := range args[2:] {
			if o.field(word) != nil {
				say("treating %s as an argument; options must come before URL", word)
			}
		}
		return o, args, nil
	}
	for i, word := range args {
		switch field := o.field(word); {
		case word == "--":
			return o, append(words, args[i+1:]...), err
		case field != nil:
			*field = true
		case !isOption(word):
			words = append(words, word)
		case err == nil:
			err = usageError("unknown option %q", withoutSecrets(word))
		}
	}
	return o, words, err
}

// runOptions are the arguments of run.
type runOptions struct {
	key     string
	command []string

	shared, try, verbose, help bool
	wait                       time.Duration // 0 means no limit
	atLeast                    time.Duration
	killAfter                  time.Duration // negative for the default
	heldCode                   int
	port                       int // 0 for a free one
}

// parseRun reads "[OPTION...] KEY [OPTION...] [--] COMMAND [ARG...]". Options are written as for
// flock(1): "-sn", "-w5" and "--timeout=5" work.
func parseRun(args []string) (runOptions, error) {
	o := runOptions{killAfter: -1, heldCode: exitFailure}
	args, ended, err := o.read(args)
	if err == nil && len(args) > 0 {
		o.key, args = args[0], args[1:]
		switch {
		case !ended:
			args, _, err = o.read(args)
		case len(args) > 0 && args[0] == "--":
			args = args[1:]
		default: // otherwise "run -- echo hello" would lock echo and run hello
			err = errors.New("KEY is missing before --; if KEY starts with a dash, use: -- KEY -- COMMAND")
		}
	}
	switch o.command = args; {
	case err != nil, o.help:
	case o.key == "":
		err = errors.New("KEY is missing or empty")
	case len(o.key) > wire.MaxKey:
		err = fmt.Errorf("KEY is %d bytes, but the limit is %d; use a hash instead", len(o.key), wire.MaxKey)
	case len(args) == 0:
		err = errors.New("COMMAND is missing")
	}
	if err != nil {
		return o, fail(exitUsage, `run: %w; see "distlock run --help"`, err)
	}
	return o, nil
}

// read consumes the options at the start of args. ended reports whether they ended with "--".
func (o *runOptions) read(args []string) (rest []string, ended bool, err error) {
	for len(args) > 0 && isOption(args[0]) {
		word := args[0]
		args = args[1:]
		if word == "--" {
			return args, true, nil
		}
		name, value, attached := strings.Cut(word, "=")
		long := word[1] == '-' || word == "-help"
		if !long {
			name = word[:2]
			value = word[2:]
			attached = len(word) > 2
		}
		set, takesValue := o.option(name)
		switch {
		case name == "-c" || name == "--command":
			return nil, false, errors.New("-c is not supported because COMMAND runs without a shell; use: -- sh -c SCRIPT")
		case set == nil:
			return nil, false, fmt.Errorf("unknown option %q", name)
		case takesValue && !attached && len(args) == 0:
			return nil, false, fmt.Errorf("%s needs a value", name)
		case takesValue && !attached:
			value, args = args[0], args[1:]
		case !takesValue && attached && (long || value[0] == '-'):
			return nil, false, fmt.Errorf("%s takes no value", name)
		case !takesValue && attached:
			args = slices.Concat([]string{"-" + value}, args)
		}
		if err := set(value); err != nil {
			return nil, false, fmt.Errorf("%s %q: %w", name, value, err)
		}
	}
	return args, false, nil
}

// option returns the function that sets the option name, or nil.
func (o *runOptions) option(name string) (set func(string) error, takesValue bool) {
	assign := func(field *bool, value bool) func(string) error {
		return func(string) error { *field = value; return nil }
	}
	switch name {
	case "-s", "--shared":
		return assign(&o.shared, true), false
	case "-x", "-e", "--exclusive":
		return assign(&o.shared, false), false
	case "-n", "--nb", "--nonblock":
		return assign(&o.try, true), false
	case "--verbose":
		return assign(&o.verbose, true), false
	case "-h", "-help", "--help":
		return assign(&o.help, true), false
	case "-w", "--wait", "--timeout":
		return func(value string) (err error) {
			o.wait, err = parseTime(value)
			o.try = o.try || o.wait == 0
			return err
		}, true
	case "--at-least":
		return func(value string) (err error) { o.atLeast, err = parseTime(value); return err }, true
	case "--kill-after":
		return func(value string) (err error) { o.killAfter, err = parseTime(value); return err }, true
	case "-E", "--conflict-exit-code":
		return func(value string) (err error) { o.heldCode, err = parseNumber(value, math.MaxUint8); return err }, true
	case "--port":
		return func(value string) (err error) { o.port, err = parseNumber(value, math.MaxUint16); return err }, true
	}
	return nil, false
}

const (
	day = 24 * time.Hour
	// maxTime keeps the cooldown, which is a little longer than --kill-after, within its bound.
	maxTime = wire.MaxTime*time.Millisecond - 2*day
)

// parseTime accepts seconds, as flock(1) does, or a duration with a unit.
func parseTime(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if strings.Trim(text, "0123456789.") == "" {
		d, err = time.ParseDuration(text + "s")
	}
	if err != nil || d < 0 || d > maxTime {
		return 0, fmt.Errorf("must be a duration from 0 to %d days, such as 2.5 (seconds) or 10m", maxTime/day)
	}
	return d, nil
}

func parseNumber(text string, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > most {
		return 0, fmt.Errorf("must be a number from 0 to %d", most)
	}
	return n, nil
}

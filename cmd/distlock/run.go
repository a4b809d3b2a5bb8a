package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
)

// familyPoll is how often run looks for the end of the command's processes. The next holder waits
// meanwhile, so it is about the time of a handover.
const familyPoll = 5 * time.Millisecond

const runUsage = `usage:
  distlock run [OPTION...] KEY -- COMMAND [ARG...]

Joins a cluster as a client, locks KEY, runs COMMAND without a shell, and unlocks KEY.
COMMAND gets the key in DISTLOCK_KEY and the fencing token in DISTLOCK_FENCE. It inherits the
entire environment, including DISTLOCK_SECRET.

Options:
  -n, --nonblock                 fail if KEY is held
  -w, --timeout SECONDS          maximum time to wait, such as 2.5 or 10m; 0 means -n
  -s, --shared                   acquire a shared lock
  -x, --exclusive                acquire an exclusive lock (default)
  -E, --conflict-exit-code CODE  exit code when -n or -w gives up (default 1)
  --at-least SECONDS             hold KEY this long after COMMAND starts, even if it exits sooner
  --kill-after SECONDS           delay between SIGTERM and SIGKILL (default SessionTTL/10)
  --port PORT                    TCP and UDP port to listen on (default any free port)
  --verbose                      log when joining, waiting and giving up

Combine -n and --at-least to run COMMAND once when several machines share a crontab entry. Pick a
duration longer than their clock skew and several seconds shorter than the interval, because KEY
may stay locked for an extra SessionTTL/5, or an extra 2*SessionTTL if distlock is killed.
A takeover while COMMAND runs can keep KEY locked for up to a minute longer.
After an outage, the next run may be skipped, because KEY can then stay locked past its time: a lock
on disk doesn't age while the cluster is stopped.
--at-least needs a cluster with a witness or a data directory, and so does a --kill-after of over
90% of SessionTTL. Other clusters refuse them with exit code 78, and a full witness with 75.

SIGTERM, SIGINT and SIGQUIT are forwarded to COMMAND and its children, and the lock is held until
they all exit. SIGHUP, SIGUSR1, SIGUSR2 and SIGWINCH go only to COMMAND. A signal that also hits
distlock's supervisor process, as systemd's do, is assumed to have reached every process and is not
forwarded. Under systemd, stop the unit with systemctl and set SuccessExitStatus=143.

If the lock is lost, or distlock is killed or paused, COMMAND and its children get SIGTERM followed
by SIGKILL, as do any processes that COMMAND leaves behind. Ctrl-Z does not suspend COMMAND.

Configuration comes from ConfigFromEnv. DISTLOCK_PEERS is required, and so is the cluster's
secret in DISTLOCK_SECRET or DISTLOCK_SECRET_FILE, or else DISTLOCK_INSECURE=true. The service needs
the same setting, even on loopback. Most clusters also need DISTLOCK_GROUP. You can reuse your
service's environment: the CLI picks its own name and port, never votes and has no data directory.
DISTLOCK_JOIN_TIMEOUT limits the time to join. It defaults to -w (minimum 5 s), or else 30 s.

The CLI cannot read a witness. If your cluster relies on one for discovery, set DISTLOCK_PEERS just
for the CLI, using the members' DNS name and port or a few addresses from "distlock members".

Exits with COMMAND's status, 128+N if it was killed by signal N, or:
   1  KEY is held (see -E)       74  the lock was lost
  64  invalid arguments          75  no quorum, grace period or cluster full
  69  COMMAND cannot start       78  invalid configuration
`

// supervisorCommand is the first argument with which run starts its second process.
const supervisorCommand = "supervise-run"

// maxSignals is how many signals may wait until a process handles them.
const maxSignals = 16

// A task is a command and the lock under which it runs.
type task struct {
	path      string
	args, env []string
	in        io.Reader
	out       io.Writer
	signals   <-chan os.Signal

	lock      *distlock.Lock
	member    *member
	keeper    *keeper // nil without --at-least
	killAfter time.Duration
	started   time.Time // zero until the command runs
}

// An outcome says how a task has ended. No process of the task runs any more.
type outcome struct {
	Code      int
	Problem   string // why the command could not start
	Lost      bool   // the command was stopped, because the lock was not safe any more
	Leftovers bool   // processes have outlived the command, and were stopped
	Typed     bool   // the command owned the terminal, and Ctrl-C has ended it
}

// runLocked implements the command run.
func runLocked(args []string, in io.Reader, out io.Writer) error {
	o, err := parseRun(args)
	if err != nil {
		return err
	}
	if o.help {
		_, err := io.WriteString(out, runUsage)
		return err
	}
	t := &task{args: o.command, in: in, out: out}
	if t.path, err = findProgram(o.command[0]); err != nil {
		return &exitError{exitCannotRun, err}
	}
	signals := make(chan os.Signal, maxSignals)
	keepIgnored()
	catch(signals, slices.Concat(endingSignals, otherSignals))
	t.signals = signals
	result, err := t.lockAndExecute(o)
	signal.Stop(signals)
	if err != nil {
		return err
	}
	passOnInterrupt(result)
	if result.Problem != "" {
		return &exitError{result.Code, errors.New(result.Problem)}
	}
	if result.Code != 0 {
		return &exitError{code: result.Code}
	}
	return nil
}

// catch leaves ignored signals alone, so that the command inherits the effect of nohup.
func catch(c chan<- os.Signal, signals []os.Signal) {
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

func (t *task) lockAndExecute(o runOptions) (_ outcome, err error) {
	t.env = append(os.Environ(), "DISTLOCK_KEY="+o.key)
	launcher, err := t.newLauncher()
	if err != nil {
		return outcome{}, fail(exitCannotRun, "cannot start the command's supervisor: %w", err)
	}
	defer launcher.close()
	if t.member, err = startMember(o); err != nil {
		return outcome{}, err
	}
	defer t.member.leave()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	caught := make(chan os.Signal, 1)
	go func() { // ends with ctx
		defer close(caught)
		for ctx.Err() == nil {
			select {
			case s := <-t.signals:
				if slices.Contains(endingSignals, s) {
					caught <- s
					cancel()
				}
			case <-ctx.Done():
			}
		}
	}()
	err = t.acquire(session.WithReserve(ctx), o)
	if err == nil && o.atLeast > 0 {
		err = t.keep(ctx, o.atLeast)
	}
	cancel()
	defer t.release(ctx) // ctx has ended, so leave waits for the release
	if s, ok := (<-caught).(syscall.Signal); ok {
		return outcome{Code: exitSignal + int(s)}, nil
	}
	if err != nil {
		return outcome{}, err
	}
	result, err := t.execute(launcher)
	switch {
	case result.Lost:
		return outcome{}, fail(exitLost, "the command was stopped because the lock %q was lost: %w", o.key,
			cmp.Or(t.lock.Err(), err, errors.New("its lease was not renewed in time")))
	case result.Leftovers:
		say("the command left processes behind; they were stopped before releasing the lock")
	}
	return result, err
}

// fenceVariable gives the command the result of task.fence.
const fenceVariable = "DISTLOCK_FENCE"

// fence returns the lock's fencing token in decimal.
func (t *task) fence() string { return strconv.FormatUint(uint64(t.lock.Fence()), 10) }

// keep starts the keeper of the lock.
func (t *task) keep(ctx context.Context, atLeast time.Duration) error {
	k := &keeper{
		lock: t.lock, atLeast: atLeast, leastLimit: t.member.leastLimit(), killAfter: t.killAfter, cooldown: t.cooldown(),
		clock: base.BootClock(),
	}
	if err := k.start(ctx); err != nil {
		return lockFailure(err)
	}
	t.keeper = k
	return nil
}

// release unlocks the key, unless --at-least keeps it.
func (t *task) release(ctx context.Context) {
	kept := t.keeper != nil && t.keeper.finish(t.started, t.signals)
	switch {
	case kept:
		// Leave would warn that the key stays locked, and cron would mail that after every run.
		t.member.logLevel.Set(slog.LevelError)
	case t.lock != nil:
		t.lock.Unlock(ctx)
	}
}

// cooldown covers the time to stop the command, because a forced lock passes on at once.
func (t *task) cooldown() time.Duration { return t.killAfter + t.member.margin() }

// acquire waits for the cluster and then for the key. It tries the key once even if joining has
// used up the time of -w, because flock never fails for a free lock.
func (t *task) acquire(ctx context.Context, o runOptions) (err error) {
	began := time.Now()
	cluster := t.member.cluster
	joining, cancel := context.WithTimeout(ctx, t.member.joinTimeout)
	defer cancel()
	if err := t.member.awaitCluster(joining); err != nil {
		return err
	}
	t.killAfter = o.killAfter
	if t.killAfter < 0 {
		// The default fits before the session ends, so it is safe in a cluster that stores nothing.
		t.killAfter = t.member.margin()
	}
	opts := []distlock.LockOption{distlock.Cooldown(t.cooldown())}
	if o.atLeast > 0 {
		// Ask for the whole time now, so that a witness without room refuses this first call.
		opts = append(opts, distlock.Detached(max(t.member.leastLimit(), o.atLeast)))
	}
	if o.shared {
		opts = append(opts, distlock.Shared())
	}
	trying := joining
	if !o.try && o.wait == 0 { // even a try waits for the witness to record the lock
		trying = ctx
	}
	t.lock, err = cluster.TryLock(trying, o.key, opts...)
	held := errors.Is(err, distlock.ErrHeld)
	if left := o.wait - time.Since(began); held && !o.try && (o.wait == 0 || left > 0) {
		if o.verbose {
			say("waiting: %v", err)
		}
		if o.wait > 0 {
			opts = append(opts, distlock.Wait(left))
		}
		t.lock, err = cluster.Lock(ctx, o.key, opts...)
		held = isStillHeld(err, left)
	}
	switch {
	case held && o.verbose:
		return &exitError{o.heldCode, err}
	case held: // as silent as flock, because cron mails all output
		return &exitError{code: o.heldCode}
	case err != nil:
		return t.explain(o, err)
	case o.verbose:
		say("locked %q with fence %d after %v", o.key, t.lock.Fence(), time.Since(began).Round(time.Millisecond))
	}
	return nil
}

// explain is lockFailure for a call that has failed to acquire the key. parseRun has checked the
// arguments, so a long lock can only be invalid because the cluster has nowhere to store it.
func (t *task) explain(o runOptions, err error) error {
	_, ttl := t.member.sessions.TimeLeft()
	if !errors.Is(err, distlock.ErrInvalid) || o.atLeast == 0 && t.cooldown() <= ttl {
		return lockFailure(err)
	}
	option := "--at-least"
	if o.atLeast == 0 {
		option = "--kill-after above " + (ttl - t.member.margin()).String()
	}
	return fail(exitSettings, "%s needs a cluster with a Witness or a DataDir: %w", option, err)
}

// isStillHeld reports whether a wait for a key that was held has ended with err because of others.
// A deadline alone does not say so: a new cluster, in which the key is free, may be in its grace
// period. But a short wait can end before the leader answers, and the try's answer then counts.
func isStillHeld(err error, wait time.Duration) bool {
	timedOut := errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, distlock.ErrNoQuorum)
	return errors.Is(err, distlock.ErrBusy) || timedOut && wait < base.ProbeTimeout
}

// lockFailure gives err an exit code. That is never 1, which a script reads as "the key is held".
func lockFailure(err error) error {
	switch {
	case errors.Is(err, distlock.ErrClosed):
		return &exitError{exitSettings, err}
	case errors.Is(err, distlock.ErrInvalid):
		return &exitError{exitUsage, err}
	}
	return &exitError{exitNoMajority, err}
}

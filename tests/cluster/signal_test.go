//go:build unix

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

func init() { children["signal"] = signalChild }

const signalCase = "DISTLOCK_TEST_CASE"

// signalChild sends signals to its own process. TestLeaveOnSignal checks how the process ends.
func signalChild() error {
	ctx, cancel := context.WithTimeout(context.Background(), hangLimit)
	defer cancel()
	c, err := distlock.Join(patient(distlock.Config{Bind: "127.0.0.1:0", Expect: 1}))
	if err != nil {
		return err
	}
	self := func(sig syscall.Signal) error { return syscall.Kill(os.Getpid(), sig) }
	what := os.Getenv(signalCase)
	if what == "nobody listens" { // Join installs no signal handler
		return errors.Join(self(syscall.SIGTERM), wait(ctx))
	}
	l, err := c.Lock(ctx, "k")
	if err != nil {
		return err
	}
	timeout, holds := hangLimit, false
	var sigs []os.Signal
	send := syscall.SIGTERM
	switch what {
	case "SIGTERM":
	case "SIGINT":
		send = syscall.SIGINT
	case "SIGUSR1":
		send, sigs = syscall.SIGUSR1, []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2}
	case "held too long":
		timeout, holds = 300*time.Millisecond, true
	case "twice":
		holds = true
	default:
		return fmt.Errorf("no case %q", what)
	}
	left := make(chan error, 1)
	go func() { left <- distlock.LeaveOnSignal(ctx, c, timeout, sigs...) }()
	if err := listening(ctx, true); err != nil {
		return err
	}
	if err := self(send); err != nil {
		return err
	}
	<-testhook.Inspect(c).Leaving.Done()
	switch {
	case what == "twice":
		if err := listening(ctx, false); err != nil {
			return err
		}
		return errors.Join(self(send), wait(ctx))
	case !holds:
		if err := l.Unlock(ctx); err != nil {
			return err
		}
	}
	if err := <-left; holds != (err != nil) || holds && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("LeaveOnSignal: %w", err)
	}
	if holds { // LeaveOnSignal keeps its timeout, even if a stall has delayed the shutdown
		<-c.Done()
	}
	if !errors.Is(c.Err(), distlock.ErrClosed) || l.Err() == nil {
		return fmt.Errorf("the Cluster says %w, its lock %w", c.Err(), l.Err())
	}
	if what == "SIGTERM" { // the default handler is restored
		return errors.Join(self(send), wait(ctx))
	}
	return nil
}

// wait waits for a signal that ends the process.
func wait(ctx context.Context) error {
	<-ctx.Done()
	return errors.New("the signal did not end the process")
}

// listening waits until the signal handler is installed or removed, as want says. The only visible
// sign is the goroutine that signal.NotifyContext starts after installing it.
func listening(ctx context.Context, want bool) error {
	for ctx.Err() == nil {
		var b bytes.Buffer
		if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
			return err
		}
		if strings.Contains(b.String(), "signal.NotifyContext.func1") == want {
			return nil
		}
		waitABit(ctx)
	}
	return ctx.Err()
}

func TestLeaveOnSignal(t *testing.T) {
	for what, dies := range map[string]syscall.Signal{
		"nobody listens": syscall.SIGTERM, "SIGTERM": syscall.SIGTERM, "twice": syscall.SIGTERM,
		"SIGINT": 0, "SIGUSR1": 0, "held too long": 0,
	} {
		t.Run(what, func(t *testing.T) {
			cmd := child(t, "signal", signalCase+"="+what)
			out, err := cmd.CombinedOutput()
			status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus)
			if dies != 0 {
				if !status.Signaled() || status.Signal() != dies {
					t.Errorf("ended by %v, not %v\n%s", cmd.ProcessState, dies, out)
				}
			} else if err != nil {
				t.Errorf("child process: got %v, want success\n%s", err, out)
			}
		})
	}
}

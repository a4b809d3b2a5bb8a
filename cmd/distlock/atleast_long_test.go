//go:build long && linux

package main

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/godistlock/distlock"
)

// checkKept waits for the key, which must become free between least and most after began.
func (m *machine) checkKept(began time.Time, least, most time.Duration) {
	m.Helper()
	l := m.lock()
	if took := time.Since(began); took < least || took > most {
		m.Errorf("the key was kept for %v, want %v to %v", took, least, most)
	}
	must(m.T, l.Unlock(m.Context()))
}

func TestLongOneCrontabLineRunsOnce(t *testing.T) {
	m := newMachine(t)
	m.run("-n", "--at-least", "1h", "k", "sh", "-c", "echo ran; exit 3").ends(3, "ran")
	m.run("-n", "--at-least", "1h", "k", "echo", "ran again").ends(1, "")
	must(t, m.service.ForceUnlock(t.Context(), "k"))
	m.run("k", "echo", "forced").ends(0, "forced")
}

// Cron mails all output, and the key is left locked on purpose.
func TestLongAtLeastIsSilent(t *testing.T) {
	newMachine(t).run("-n", "--at-least", "1h", "k", "true").ends(0, "")
}

func TestLongAtLeastCountsFromTheStart(t *testing.T) {
	const slack = 3 * time.Second
	for name, c := range map[string]struct {
		args []string
		kept time.Duration
	}{
		"a short command":     {[]string{"--at-least", "8", "k", "sh", "-c", "echo ready; sleep 4"}, 8 * time.Second},
		"a long --kill-after": {[]string{"--at-least", "2", "--kill-after", "30", "k", "echo", "ready"}, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			before := time.Now()
			p := m.run(c.args...).says("ready")
			m.checkKept(before, c.kept, time.Since(before)+c.kept+slack)
			p.ends(0, "ready")
		})
	}
}

// The command outlasts the first time limit of its lock.
func TestLongAtLeastDoesNotLimitTheCommand(t *testing.T) {
	m := newMachine(t)
	m.run("--at-least", "1", "k", "sh", "-c", "sleep 12; echo done").ends(0, "done")
	m.checkFree()
}

func TestLongAtLeastSurvivesTheEndOfRun(t *testing.T) {
	m := newMachine(t)
	p := m.run("--at-least", "1h", "k", "sh", "-c", "echo ready; exec sleep 100").says("ready")
	p.Process.Signal(unix.SIGKILL)
	m.await("the end of its session", func() bool {
		stats, err := m.service.Stats(t.Context())
		return err == nil && stats.Sessions == 1
	})
	if holders, err := m.service.Holders(t.Context(), "k"); len(holders) != 1 {
		t.Errorf("the holders are %v, %v", holders, err)
	}
	if _, err := m.service.TryLock(t.Context(), "k"); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("TryLock: %v", err)
	}
}

func TestLongAtLeastStopsTheCommandOfAPausedRun(t *testing.T) {
	m := newMachine(t)
	p := m.run("--at-least", "1", "k", "sh", "-c", stubborn).says("ready")
	p.Process.Signal(unix.SIGSTOP)
	if m.lock(); alive(m.pids("pids")[0]) {
		t.Error("the command runs beside the next holder")
	}
	p.Process.Signal(unix.SIGCONT)
	p.ends(exitLost, "terminated")
}

// Another machine may be able to start it.
func TestLongAtLeastFreesTheKeyOfACommandThatCannotStart(t *testing.T) {
	m := newMachine(t)
	m.command("sh", "-c", "echo true >script; chmod +x script").start().ends(0, "")
	m.run("--at-least", "1h", "k", "./script").ends(exitCannotRun, "#!/bin/sh")
	m.checkFree()
}

// fill takes locks until the service refuses them.
func (m *machine) fill(prefix string, opts ...distlock.LockOption) {
	for i := 0; ; i++ {
		_, err := m.service.Lock(m.Context(), prefix+strconv.Itoa(i), opts...)
		if errors.Is(err, distlock.ErrLimit) {
			return
		}
		must(m.T, err)
	}
}

func TestLongRunUsesTheReserveOfAFullState(t *testing.T) {
	m := newMachineWithMaxState(t, 1<<20)
	m.fill("mail/", distlock.Detached(time.Hour))
	m.run("-n", "--at-least", "1h", "k", "echo", "ran").ends(0, "ran")
	m.fill("order/")
	m.run("other", "echo", "ran").ends(exitNoMajority, "MaxState")
}

//go:build unix

package main

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A family is the command and all processes that it has started: its process group, and where the
// system can tell them, the descendants that have left the group.
type family struct {
	group     int              // also the process ID of the command; 0 if it is unknown
	status    *unix.WaitStatus // of the command, once it has ended
	childless bool             // this process has no children
}

// A descendant is a process of a family. Programs such as timeout, setsid and interactive shells
// start groups of their own.
type descendant struct {
	pid, parent, group int
	ignored            uint64 // one bit for each signal, from 1
}

func (p descendant) ignores(sig syscall.Signal) bool { return p.ignored>>(sig-1)&1 == 1 }

// reap collects the children that have ended. It returns the signal that has stopped the command
// since the last call, or 0.
func (f *family) reap() (stopped syscall.Signal) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WUNTRACED, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case pid <= 0:
			f.childless = errors.Is(err, unix.ECHILD)
			return stopped
		case pid != f.group:
		case status.Exited() || status.Signaled():
			f.status = &status
		default:
			stopped = status.StopSignal()
		}
	}
}

// gone reports whether all processes had ended at the last reap.
func (f *family) gone() bool { return f.childless && !groupExists(f.group) }

func groupExists(group int) bool {
	return group > 0 && !errors.Is(unix.Kill(-group, 0), unix.ESRCH)
}

func (f *family) signalGroup(sig syscall.Signal) {
	if f.group > 1 { // 0 and 1 would mean this process's group, and all processes
		_ = unix.Kill(-f.group, sig) // the processes may have ended
	}
}

func (f *family) signalAll(sig syscall.Signal) {
	f.signalGroup(sig)
	for _, p := range descendants() {
		if p.group != f.group {
			_ = unix.Kill(p.pid, sig) // the process may have ended
		}
	}
}

// signalCommand signals the command alone, unless its process ID may belong to another process.
func (f *family) signalCommand(sig syscall.Signal) {
	if f.status == nil {
		_ = unix.Kill(f.group, sig) // the process may have ended
	}
}

// A stopRequest is a signal with which somebody has asked the family to end.
type stopRequest struct {
	signal syscall.Signal
	toAll  bool         // the signal went to all processes, not only to the command's group
	passed map[int]bool // the targets of passOn, as arguments of kill
}

// passOn sends SIGTERM, once, to the orphans that stop has not reached. They are in another group,
// or ignore the signal, as a script's background processes ignore SIGINT. A process with a parent
// is left to that parent, which may stop its children in a certain order.
func (f *family) passOn(stop *stopRequest) {
	for _, p := range descendants() {
		reached := (stop.toAll || p.group == f.group) && !p.ignores(stop.signal)
		target := -p.group
		if p.group == f.group {
			target = p.pid
		}
		isOrphan := p.parent == os.Getpid() && p.group > 1
		if isOrphan && !reached && !stop.passed[target] {
			stop.passed[target] = true
			_ = unix.Kill(target, unix.SIGTERM) // the target may have ended
			_ = unix.Kill(target, unix.SIGCONT)
		}
	}
}

// signalTime is how long a signal takes at most to end a process, also on a busy machine.
const signalTime = time.Second

// stop sends SIGTERM, and kills the processes that remain after grace.
func (f *family) stop(grace time.Duration) {
	deadline := time.Now().Add(grace)
	f.signalAll(unix.SIGTERM)
	f.signalAll(unix.SIGCONT)
	for f.reap(); !f.gone() && time.Now().Before(deadline); f.reap() {
		<-time.After(familyPoll)
	}
	f.kill()
}

// kill returns when all processes have ended. It repeats the signal, because they may start others.
func (f *family) kill() {
	for pause := familyPoll; ; pause = min(2*pause, signalTime) {
		if f.reap(); f.gone() {
			return
		}
		f.signalAll(unix.SIGKILL)
		if pause < signalTime && 2*pause >= signalTime {
			say("waiting for child processes that survived SIGKILL; they may belong to another user")
		}
		<-time.After(pause)
	}
}

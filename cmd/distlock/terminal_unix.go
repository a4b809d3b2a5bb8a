//go:build unix

package main

import (
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

// A terminal lets only one process group read, and the command has a group of its own. So the
// command gets the terminal: at once if a user has typed just this command, and otherwise when it
// first needs it. Until then, a script or a pipeline around run keeps its input and its Ctrl-C.
type terminal struct {
	fd    int // negative if the process has no terminal, as under cron
	owner int // the process group of the holder
}

func openTerminal(owner int) terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		fd = -1
	}
	return terminal{fd, owner}
}

// foreground returns the process group that has the terminal, or -1.
func (t terminal) foreground() int {
	group, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return group
}

// interactive reports whether this process is a whole job of a shell, and in the foreground.
func interactive() bool {
	return terminal{fd: 0}.foreground() == os.Getpid() && terminal{fd: 1}.foreground() == os.Getpid()
}

func (t terminal) give(group int) {
	signal.Ignore(unix.SIGTTOU) // the next call would stop a process in the background
	// The call fails only if the terminal or the group is gone.
	_ = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group)
}

// giveBack returns the terminal to its owner, if the group that has it has ended.
func (t terminal) giveBack() {
	if group := t.foreground(); group > 0 && !groupExists(group) {
		t.give(t.owner)
	}
}

// passOnInterrupt ends this process with SIGINT after Ctrl-C. A shell continues its script or loop
// after a mere exit code, and also if it has not received the signal itself.
func passOnInterrupt(result outcome) {
	if result.Code != exitSignal+int(unix.SIGINT) || os.Getpid() == 1 || openTerminal(0).foreground() != unix.Getpgrp() {
		return
	}
	target := os.Getpid()
	if result.Typed {
		target = 0 // the process group, which would have had the terminal
	}
	if !signal.Ignored(unix.SIGINT) && unix.Kill(target, unix.SIGINT) == nil {
		<-time.After(signalTime) // another thread may handle the signal
	}
}

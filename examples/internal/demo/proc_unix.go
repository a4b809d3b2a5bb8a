//go:build unix

package demo

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// ignoreSignals keeps a shop alive until its input ends, which shows that the parent is gone.
// SIGPIPE or a terminal signal must not kill the shop before it has removed the demo's folder.
func ignoreSignals() { signal.Ignore(syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE) }

// columns returns the width of the terminal f, or 0 if f is not a terminal.
func columns(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

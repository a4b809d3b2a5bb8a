//go:build unix

package mux

import (
	"errors"

	"golang.org/x/sys/unix"
)

// lacksInput reports whether the socket fd has neither input nor an error. It does not block.
func lacksInput(fd uintptr) bool {
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return errors.Is(err, unix.EINTR) || err == nil && ready == 0
}

package process

import (
	"errors"

	"golang.org/x/sys/unix"
)

// awaitStopped waits until all threads of a child have stopped. One thread receives SIGSTOP, and
// the others keep running until the kernel schedules that thread. On a busy machine, that takes
// hundreds of milliseconds. awaitStopped does not reap the child.
func awaitStopped(pid int) error {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

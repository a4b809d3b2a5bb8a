package subprocess

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownGroup also makes the kernel resume a paused child when its parent dies, so that the child sees
// the end of its input. Linux does not do that by itself if a process of the same session adopts
// the child, as process 1 of a container does.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGCONT}
}

// awaitStopped waits until all threads of a child have stopped. One thread receives SIGSTOP, and
// the others keep running until the kernel schedules that thread. On a busy machine, that takes
// hundreds of milliseconds. awaitStopped does not reap the child.
func awaitStopped(pid int) error {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

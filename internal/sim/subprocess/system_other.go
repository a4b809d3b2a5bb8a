//go:build unix && !linux

package subprocess

import "syscall"

// ownGroup relies on the rule for orphaned groups: when the parent dies, the kernel sends SIGHUP
// and SIGCONT to a paused child.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitStopped returns at once. On this system, waiting could take the exit status from Wait.
func awaitStopped(int) error { return nil }

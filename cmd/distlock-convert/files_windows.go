package main

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockShared locks f until it is closed. It returns errInUse if a process holds the lock.
func lockShared(f *os.File) error {
	lockedByte := &windows.Overlapped{OffsetHigh: 1 << 30} // the byte that the library locks
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, lockedByte)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return errInUse
	}
	return os.NewSyscallError("LockFileEx", err)
}

// syncDir does nothing. If a power loss undoes the rename of the output, the converter runs again.
func syncDir(string) error { return nil }

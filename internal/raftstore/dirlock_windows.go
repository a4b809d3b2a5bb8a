package raftstore

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockOffsetHigh places the locked byte far past the end of the file, so that other processes can
// still read the contents.
const lockOffsetHigh = 1 << 30

// tryLockFile locks f exclusively, or returns ErrLocked at once. The system releases the lock when
// f is closed, which includes the death of the process.
func tryLockFile(f *os.File) error {
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0,
		&windows.Overlapped{OffsetHigh: lockOffsetHigh})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return os.NewSyscallError("LockFileEx", err) // nil if err is nil
}

func fileID(os.FileInfo) string { return "" }

// syncDir does nothing: Windows makes a rename durable by itself and can't sync a directory.
func syncDir(string) error { return nil }

func isReadOnly(err error) bool { return errors.Is(err, windows.ERROR_WRITE_PROTECT) }
func isFull(err error) bool     { return errors.Is(err, windows.ERROR_DISK_FULL) }

package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncData makes the data and the size of f durable. Unlike f.Sync it does not wait for the
// modification time, which would cost a write to the file system's journal.
func syncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err) // nil if err is nil
		}
	}
}

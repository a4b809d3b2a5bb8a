package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncData makes f's data and size durable. Unlike f.Sync, it doesn't flush the modification time,
// which would cost a file system journal write.
func syncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err) // nil if err is nil
		}
	}
}

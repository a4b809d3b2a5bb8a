package store

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// rename is like os.Rename, but doesn't return until the change is on disk. os.Rename makes the
// same call without MOVEFILE_WRITE_THROUGH, so a power loss can undo it.
func rename(from, to string) error {
	source, errFrom := windows.UTF16PtrFromString(from)
	target, errTo := windows.UTF16PtrFromString(to)
	err := errors.Join(errFrom, errTo)
	if err == nil {
		err = windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

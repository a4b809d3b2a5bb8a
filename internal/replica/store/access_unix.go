//go:build unix

package store

import (
	"io/fs"
	"syscall"
)

// hasFileModes is true on systems where a file's mode controls access to the file.
const hasFileModes = true

// ownerOf returns the user ID of the file's owner, or -1 if the system does not report it.
func ownerOf(info fs.FileInfo) int {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return -1
	}
	return int(st.Uid)
}

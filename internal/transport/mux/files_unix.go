//go:build unix

package mux

import "syscall"

// openFiles returns this process's limit on open files, or 0 if it is unknown.
func openFiles() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return uint64(limit.Cur) //nolint:unconvert // an int64 on some systems
}

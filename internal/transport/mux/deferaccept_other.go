//go:build !linux

package mux

import "syscall"

// deferAccept is a no-op, because TCP_DEFER_ACCEPT is specific to Linux.
func deferAccept(_, _ string, _ syscall.RawConn) error { return nil }

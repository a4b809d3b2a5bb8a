//go:build !unix

package mux

// openFiles returns 0, because Windows has no per-process limit on open files.
func openFiles() uint64 { return 0 }

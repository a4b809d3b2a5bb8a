//go:build !linux

package store

import "os"

// syncData makes the data and the size of f durable.
func syncData(f *os.File) error { return f.Sync() }

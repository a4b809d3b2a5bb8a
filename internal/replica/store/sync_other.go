//go:build !linux

package store

import "os"

// syncData makes f's data and size durable.
func syncData(f *os.File) error { return f.Sync() }

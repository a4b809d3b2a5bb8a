//go:build !windows

package store

import "os"

// rename is os.Rename. The change isn't durable until syncDir is called.
func rename(from, to string) error { return os.Rename(from, to) }

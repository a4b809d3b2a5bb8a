//go:build !windows

package store

import "os"

// rename replaces the file to by the file from. The change is durable after syncDir.
func rename(from, to string) error { return os.Rename(from, to) }

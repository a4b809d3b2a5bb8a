//go:build !linux

package main

import (
	"os"
	"os/signal"
	"runtime"
)

func thisMachine(string) machine {
	return machine{cpu: "a processor of type " + runtime.GOARCH, system: runtime.GOOS, files: "a file system of unknown type"}
}

// read leaves u zero, which means "not measured".
func (u *usage) read() error { return nil }

// read leaves t zero, which means "not measured".
func (t *traffic) read() error { return nil }

// ignoreInterrupt ignores Ctrl-C, because the parent ends its members.
func ignoreInterrupt() { signal.Ignore(os.Interrupt) }

// syncData syncs f as the library syncs its log.
func syncData(f *os.File) error { return f.Sync() }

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

// ignoreInterrupt ignores Ctrl-C, because the parent ends its members.
func ignoreInterrupt() { signal.Ignore(os.Interrupt) }

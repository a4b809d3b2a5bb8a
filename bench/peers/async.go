//go:build linux && !noasync

package main

import "github.com/godistlock/distlock"

// The script run omits this file for a commit whose library has no AsyncUnlock.
func init() {
	roles["distlock-async-arrivals"] = serveArrivals(distlockHandler(distlock.AsyncUnlock()))
}

//go:build !unix

package mux

// lacksInput cannot look at a socket on this system, so readers always wait for the network.
func lacksInput(uintptr) bool { return false }

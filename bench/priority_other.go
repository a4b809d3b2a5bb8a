//go:build !linux

package main

// lowerPriority does nothing on this system. The results therefore include the processor time that
// this process takes from the other members.
func lowerPriority() error { return nil }

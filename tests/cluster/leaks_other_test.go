//go:build !linux

package cluster_test

import (
	"testing"
)

// Without /proc, only countingNetwork detects leaked sockets. Files are not checked.
func openFiles(testing.TB, string) []string     { return nil }
func openSockets(testing.TB, []string) []string { return nil }
func ownSockets(testing.TB) []ownSocket         { return nil }

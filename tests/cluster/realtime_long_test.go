//go:build long

package cluster_test

import (
	"runtime"
	"testing"
)

// These tests apply time limits on real sockets and disks. The short tier runs the same code in
// virtual time, or without the limit.

func TestLongOneProcessIsQuick(t *testing.T) { testOneProcessIsQuick(t) }

func TestLongRestartProvesDeath(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("this system has no boot ID, so nothing proves that a predecessor has ended")
	}
	inBothModes(t, testRestartProvesDeath)
}

func TestLongCloseLeavesNothing(t *testing.T) { testCloseLeavesNothing(t) }

func TestLongJobPanicKeepsKeyLockedUntilTheSessionExpires(t *testing.T) { testJobPanic(t) }

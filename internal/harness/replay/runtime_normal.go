//go:build !replay

package replay

import "testing"

// Exact reports whether the test was built with the deterministic runtime.
const Exact = false

func seedRuntime(*testing.T, uint64, uint64) {}

func progress() (steps, fingerprint uint64) { return 0, 0 }

func aside(f func()) { f() }

//go:build long

package wal

import "testing"

// Each of these tests has more seeds or larger sizes in the long tier; see package testseed.

func TestLongFlippedBitIsReported(t *testing.T) { TestFlippedBitIsReported(t) }

func TestLongFullDiskAtEveryOffset(t *testing.T) { TestFullDiskAtEveryOffset(t) }

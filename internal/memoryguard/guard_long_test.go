//go:build long

package memoryguard

import "testing"

// The limit is a quarter of distlock.NewGuard's, to save time.
func TestLongMemoryGuardIsBounded(t *testing.T) { checkGuardMemory(t, 16<<20) }

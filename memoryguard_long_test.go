//go:build long

package distlock

import "testing"

// The limit is a quarter of NewGuard's, to save time.
func TestLongMemoryGuardIsBounded(t *testing.T) { checkGuardMemory(t, guardMemory/4) }

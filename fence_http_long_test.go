//go:build long

package distlock

import "testing"

// The long tier starts from another seed, and so pauses the holder after other bytes.
func TestLongRequireFenceRejectsAPausedHolder(t *testing.T) {
	TestRequireFenceRejectsAPausedHolder(t)
}

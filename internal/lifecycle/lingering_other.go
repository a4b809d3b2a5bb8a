//go:build !linux

package lifecycle

import "io"

// Only Linux has proofs of death, so no other system needs the mark.

func (lingering) acquire() []io.Closer { return nil }

func (lingering) isAbsent() bool { return true }

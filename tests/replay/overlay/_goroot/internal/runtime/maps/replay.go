package maps

import (
	"internal/abi"
	"unsafe"
)

// replayHash is implemented in package runtime.
//
//go:linkname replayHash
func replayHash(t *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr

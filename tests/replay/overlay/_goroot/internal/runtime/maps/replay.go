package maps

import (
	"internal/abi"
	"unsafe"
)

// replayHash is implemented in package runtime.
//
//go:linkname replayHash
func replayHash(t *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr

// replayFixHashes selects the portable hash function with constant keys, so that a run does not
// depend on the processor's features.
func replayFixHashes() {
	for i := range hashkey {
		hashkey[i] = uintptr(uint64(i+1) * 0x9e3779b97f4a7c15)
	}
}

// replayHasher offers replayHash with the signatures of the hash functions for small keys.
type replayHasher struct{ typ *abi.MapType }

func (h replayHasher) hash32(key uint32, seed uintptr) uintptr {
	return replayHash(h.typ, abi.NoEscape(unsafe.Pointer(&key)), seed)
}

func (h replayHasher) hash64(key uint64, seed uintptr) uintptr {
	return replayHash(h.typ, abi.NoEscape(unsafe.Pointer(&key)), seed)
}

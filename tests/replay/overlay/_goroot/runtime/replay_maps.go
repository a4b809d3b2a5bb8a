package runtime

// The order of a map follows from the hashes of its keys, and addresses differ from run to run. So
// this file hashes each pointer in a key by a serial number, which it gets at its first use.

import (
	"internal/abi"
	"unsafe"
)

//go:linkname replayHash internal/runtime/maps.replayHash
func replayHash(t *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if !t.Key.Pointers() || t.Key.Kind() == abi.String {
		return t.Hasher(key, seed)
	}
	return replayHashValue(t.Key, key, seed)
}

func replayHashValue(t *abi.Type, value unsafe.Pointer, sum uintptr) uintptr {
	if !t.Pointers() {
		return typehash(t, value, sum)
	}
	switch t.Kind() {
	case abi.Pointer, abi.UnsafePointer, abi.Chan:
		return uintptr(replayScramble(uint64(sum) + replaySerial(*(*uintptr)(value))))
	case abi.Interface:
		return replayHashInterface(t, value, sum)
	case abi.Struct:
		for _, field := range t.StructType().Fields {
			if !field.Name.IsBlank() {
				sum = replayHashValue(field.Typ, add(value, field.Offset), sum)
			}
		}
		return sum
	case abi.Array:
		array := t.ArrayType()
		for i := range array.Len {
			sum = replayHashValue(array.Elem, add(value, i*array.Elem.Size_), sum)
		}
		return sum
	}
	return typehash(t, value, sum)
}

func replayHashInterface(t *abi.Type, value unsafe.Pointer, sum uintptr) uintptr {
	words := (*eface)(value)
	dynamic := words._type
	if dynamic != nil && len(t.InterfaceType().Methods) > 0 {
		dynamic = (*iface)(value).tab.Type
	}
	switch {
	case dynamic == nil || dynamic.Equal == nil:
		return typehash(t, value, sum) // panics if the value cannot be a key
	case dynamic.IsDirectIface():
		return replayHashValue(dynamic, unsafe.Pointer(&words.data), sum)
	}
	return replayHashValue(dynamic, words.data, sum)
}

// replayPointer is an entry of replayPointers.
type replayPointer struct {
	address uintptr // 0 in an empty entry
	serial  uint64
	onHeap  bool
}

// replayPointers is a hash table with linear probing. It keeps no object alive.
var replayPointers struct {
	entries []replayPointer // the length is a power of two
	used    int
	// The bubble counts separately, so that its numbers do not depend on what ran before it.
	inside, outside uint64
}

func replaySerial(address uintptr) uint64 {
	gp := getg()
	// A pointer into the stack can be looked up in a map, but is never stored in one.
	if address == 0 || gp.stack.lo <= address && address < gp.stack.hi {
		return 0
	}
	table := &replayPointers
	mp := acquirem()
	if 2*table.used >= len(table.entries) {
		replayRehash(max(1024, 2*len(table.entries)))
	}
	entry := replayEntry(address)
	if entry.address == 0 {
		counter := &table.inside
		if gp.bubble == nil {
			counter = &table.outside
		}
		*counter++
		*entry = replayPointer{address, *counter, spanOfHeap(address) != nil}
		table.used++
	}
	serial := entry.serial
	releasem(mp)
	return serial
}

// replayEntry returns the entry of address, or the empty one where it belongs.
func replayEntry(address uintptr) *replayPointer {
	entries := replayPointers.entries
	for i := replayScramble(uint64(address)); ; i++ {
		entry := &entries[i&uint64(len(entries)-1)]
		if entry.address == address || entry.address == 0 {
			return entry
		}
	}
}

// replayRehash moves the entries into a new table of the given size.
func replayRehash(size int) {
	table := &replayPointers
	old := table.entries
	table.entries, table.used = make([]replayPointer, size), 0
	for _, entry := range old {
		if entry.address != 0 {
			*replayEntry(entry.address) = entry
			table.used++
		}
	}
}

// replayForgetFreed must follow each collection. Otherwise a new object would inherit the serial
// number of the one that had its address.
func replayForgetFreed() {
	entries := replayPointers.entries
	for i, entry := range entries {
		if entry.onHeap && replayIsFree(entry.address) {
			entries[i] = replayPointer{}
		}
	}
	replayRehash(len(entries))
}

func replayIsFree(address uintptr) bool {
	span := spanOfHeap(address)
	return span == nil || span.isFree(span.objIndex(address))
}

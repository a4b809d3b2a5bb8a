package store

import "github.com/vmihailenco/msgpack/v5/msgpcode"

// isComplete reports whether p begins with a complete msgpack value, meaning that every byte and
// nested value its headers declare is present. This matters because Raft's decoder allocates some
// declared lengths before reading the data, such as a timestamp's, even in an unknown field. Like
// the decoder, isComplete ignores trailing bytes.
func isComplete(p []byte) bool {
	for values := uint64(1); values > 0; values-- { // counts the remaining values at all depths
		if values > uint64(len(p)) { // each value takes at least one byte
			return false
		}
		size, inside, ok := MeasureValue(p)
		if !ok || size > uint64(len(p)) {
			return false
		}
		p = p[size:]
		values += inside
	}
	return true
}

// MeasureValue parses the msgpack header at the start of p. It returns the value's size in bytes,
// excluding nested values, and the number of nested values.
func MeasureValue(p []byte) (size, inside uint64, ok bool) {
	switch c := p[0]; {
	case msgpcode.IsFixedNum(c), c == msgpcode.Nil, c == msgpcode.False, c == msgpcode.True:
		return 1, 0, true
	case c == msgpcode.Float, c == msgpcode.Double:
		return 1 + 4<<(c-msgpcode.Float), 0, true
	case c >= msgpcode.Uint8 && c <= msgpcode.Uint64:
		return 1 + 1<<(c-msgpcode.Uint8), 0, true
	case c >= msgpcode.Int8 && c <= msgpcode.Int64:
		return 1 + 1<<(c-msgpcode.Int8), 0, true
	case msgpcode.IsFixedString(c):
		return 1 + uint64(c&msgpcode.FixedStrMask), 0, true
	case msgpcode.IsFixedArray(c):
		return 1, uint64(c & msgpcode.FixedArrayMask), true
	case msgpcode.IsFixedMap(c):
		return 1, 2 * uint64(c&msgpcode.FixedMapMask), true
	case msgpcode.IsFixedExt(c):
		return 2 + 1<<(c-msgpcode.FixExt1), 0, true
	case msgpcode.IsString(c):
		n, head, ok := length(p, 1<<(c-msgpcode.Str8))
		return head + n, 0, ok
	case msgpcode.IsBin(c):
		n, head, ok := length(p, 1<<(c-msgpcode.Bin8))
		return head + n, 0, ok
	case msgpcode.IsExt(c):
		n, head, ok := length(p, 1<<(c-msgpcode.Ext8))
		return head + 1 + n, 0, ok
	case c == msgpcode.Array16, c == msgpcode.Array32:
		n, head, ok := length(p, 2<<(c-msgpcode.Array16))
		return head, n, ok
	case c == msgpcode.Map16, c == msgpcode.Map32:
		n, head, ok := length(p, 2<<(c-msgpcode.Map16))
		return head, 2 * n, ok
	}
	return 0, 0, false // 0xc1, which msgpack does not use
}

// length decodes the length field of the msgpack header at the start of p, given the field's width
// in bytes. It returns the length and the size of the whole header, or false if p is too short.
func length(p []byte, width int) (n, head uint64, ok bool) {
	if len(p) < 1+width {
		return 0, 0, false
	}
	for _, b := range p[1 : 1+width] {
		n = n<<8 | uint64(b)
	}
	return n, uint64(1 + width), true
}
